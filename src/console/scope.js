// The namespace that the pages are limited to, and the selector that chooses it.
import { access, homeNamespace } from './access.js';
import { addressOf, currentAddress } from './address.js';
import { decodeUtf8, toBytes } from './bytes.js';
import { h } from './dom.js';

/** No namespace can have this name. */
const ALL = '*';

/** Returns an empty name for all namespaces. A team's user starts in their own. */
export function scopeName() {
	const name = currentAddress().query.ns ?? homeNamespace()?.name ?? ALL;
	return name === ALL ? '' : name;
}

export function scopeNamespace() {
	const wanted = scopeName();
	return access.namespaces.find(({ name }) => name === wanted);
}

/** The prefix that the server can select by. It is empty for "default", which has all that is in no other namespace. */
export function scopePrefix() {
	return decodeUtf8(atob(scopeNamespace()?.prefix ?? '')) ?? '';
}

/** Returns a test of whether a key, as bytes, is in the scope. @returns {(key: string) => boolean} */
export function keyScope() {
	const chosen = scopeNamespace();
	if (!chosen) return () => true;
	const prefixes = (chosen.prefix ? [chosen] : access.namespaces).flatMap(({ prefix }) => (prefix ? atob(prefix) : []));
	return (key) => prefixes.some((prefix) => key.startsWith(prefix)) === Boolean(chosen.prefix);
}

/** A lock, election, group, pool or queue is in the namespace of the keys below its name. @template {Named} Row @param {Row[]} rows */
export function inScope(rows) {
	const has = keyScope();
	return scopeName() ? rows.filter(({ name }) => has(toBytes(`${name}/`))) : rows;
}

export function hasNamespaces() {
	return access.namespaces.some(({ prefix }) => prefix);
}

export function scopeSelector() {
	/** @param {Event} event */
	function onchange(event) {
		const { value } = /** @type {HTMLSelectElement} */ (event.target);
		const { page, query } = currentAddress();
		location.hash = addressOf(page, { ns: value === ALL && !homeNamespace() ? '' : value, text: query.text, sort: query.sort });
	}
	const chosen = scopeName();
	return (hasNamespaces() || chosen) && h('select', { 'aria-label': 'Namespace', value: chosen || ALL, onchange },
		h('option', { value: ALL }, 'All namespaces'),
		access.namespaces.map(({ name }) => h('option', { key: name, value: name }, name)));
}
