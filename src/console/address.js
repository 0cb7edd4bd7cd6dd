// Everything that selects a view is in the address, such as #/locks?sort=-age&name=orders/42, so it can be shared.

/** @returns {{page: string, query: Query}} */
export function currentAddress() {
	const [, page = '', query = ''] = location.hash.match(/^#\/?([^?]*)\??(.*)$/) ?? [];
	return { page, query: Object.fromEntries(new URLSearchParams(query)) };
}

/** The chosen namespace is passed on from page to page. @param {string} page @param {Query} [query] */
export function addressOf(page, query = {}) {
	const parameters = new URLSearchParams();
	for (const [name, value] of Object.entries({ ns: currentAddress().query.ns, ...query })) {
		if (value) parameters.set(name, value);
	}
	const text = parameters.toString().replaceAll('%2F', '/');
	return text ? `#/${page}?${text}` : `#/${page}`;
}

/** Returns the current address with some parameters changed. An empty value removes one. @param {Query} changes */
export function addressWith(changes) {
	const { page, query } = currentAddress();
	return addressOf(page, { ...query, ...changes });
}

/** Returns the address of the current list with another detail, or with none. @param {string} [name] */
export function addressOfEntry(name) {
	const { page, query: { prefix, after, waited, text, sort, page: number } } = currentAddress();
	return addressOf(page, { prefix, after, waited, text, sort, page: number, name });
}
