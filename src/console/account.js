// The login. It is kept in sessionStorage, because logging in again after a reload would need a quorum. That storage
// belongs to one tab and one origin. Unlike a cookie, it is never sent by itself, so another page cannot use it.

const STORAGE_KEY = 'conclave-account';

/** @type {Account} */
export const account = { user: '', token: '' };

try {
	Object.assign(account, JSON.parse(sessionStorage.getItem(STORAGE_KEY) ?? '{}'));
} catch {
	// Without usable storage, the user logs in again.
}

/** @param {Partial<Account>} changes */
export function updateAccount(changes) {
	Object.assign(account, changes);
	try {
		if (account.token) sessionStorage.setItem(STORAGE_KEY, JSON.stringify(account));
		else sessionStorage.removeItem(STORAGE_KEY);
	} catch {
		// The login then lasts until the next reload.
	}
}

export function forgetAccount() {
	updateAccount({ user: '', token: '', rights: undefined });
}
