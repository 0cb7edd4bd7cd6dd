// The form that is shown instead of a page while the server does not know who is calling.
import { account, forgetAccount, updateAccount } from './account.js';
import { fieldsOf, messageOf } from './actions.js';
import { ApiError, call } from './api.js';
import { byId, h, patch } from './dom.js';
import { mark } from './widgets.js';

const UNAVAILABLE = 14;

/** @param {() => void} onLoggedIn */
export function showLogin(onLoggedIn) {
	const hint = account.user ? 'Your login has expired. Log in again.' : 'Access control is enabled on this cluster.';
	forgetAccount();

	/** @param {Event} event */
	async function onsubmit(event) {
		event.preventDefault();
		const { name, password } = fieldsOf(/** @type {HTMLFormElement} */ (event.target));
		try {
			const { token } = await call('/v3/auth/authenticate', { name, password });
			updateAccount({ user: name, token });
			onLoggedIn();
		} catch (error) {
			const needsQuorum = error instanceof ApiError && error.code === UNAVAILABLE;
			patch(byId('login-failure'), mark('critical', [messageOf(error), needsQuorum && ' Logging in needs a quorum.']));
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
