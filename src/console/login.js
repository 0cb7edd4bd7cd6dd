// The form that is shown instead of a page while the server does not know who is calling.
import { fieldsOf, messageOf } from './actions.js';
import { account, call } from './api.js';
import { byId, h, patch } from './dom.js';
import { mark } from './widgets.js';

/** @param {() => void} onLoggedIn */
export function showLogin(onLoggedIn) {
	const hint = account.user ? 'Your login has ended. Log in again.' : 'Access control is enabled on this cluster.';
	Object.assign(account, { user: '', token: '' });

	/** @param {Event} event */
	async function onsubmit(event) {
		event.preventDefault();
		const { name, password } = fieldsOf(/** @type {HTMLFormElement} */ (event.target));
		try {
			const { token } = await call('/v3/auth/authenticate', { name, password });
			Object.assign(account, { user: name, token });
			onLoggedIn();
		} catch (error) {
			patch(byId('login-failure'), mark('critical', messageOf(error)));
		}
	}

	document.title = 'Log in · Conclave';
	patch(byId('page'), h('form.panel.login', { onsubmit },
		h('h1', 'Log in'),
		h('p.muted', hint),
		h('label.field', 'User',
			h('input', { id: 'user', name: 'name', type: 'text', autocomplete: 'username', autocapitalize: 'off', required: true })),
		h('label.field', 'Password',
			h('input', { name: 'password', type: 'password', autocomplete: 'current-password', required: true })),
		h('div', { id: 'login-failure', role: 'alert' }),
		h('button.primary', 'Log in')));
	byId('user').focus();
}
