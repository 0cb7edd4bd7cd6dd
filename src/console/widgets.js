// The parts that the pages are built from.
import { addressOf, addressWith, currentAddress } from './address.js';
import { ApiError } from './api.js';
import { h } from './dom.js';
import { count, hex, toNumber } from './format.js';

export const PAGE_SIZE = 100;
const TYPING_PAUSE_MS = 200;
let typingTimer = 0;

/** Each severity has its own shape and colour. @param {'good' | 'note' | 'warning' | 'critical'} severity @param {Content} text */
export function mark(severity, text) {
	return h(`span.mark.${severity}`, text);
}

/** @param {Content} text */
export function muted(text) {
	return h('span.muted', text);
}

/** Shows a count, and a zero so that it does not catch the eye. @param {Amount} amount */
export function quietZero(amount) {
	return toNumber(amount) ? count(amount) : muted('0');
}

/** Like quietZero(), but anything else is a warning. @param {Amount} amount */
export function warnUnlessZero(amount) {
	return toNumber(amount) ? mark('warning', count(amount)) : muted('0');
}

/** @param {string} href @param {Content} text */
export function link(href, text) {
	return h('a', { href }, text);
}

/** Opens an entry of a list beside it. @param {string} name @param {Content} [text] */
export function entryLink(name, text = name) {
	const { page, query } = currentAddress();
	const href = addressOf(page, { prefix: query.prefix, after: query.after, waited: query.waited, name });
	return h('a', { href, 'aria-current': query.name === name }, text);
}

/** @param {string | undefined} id @param {string} [description] */
export function sessionLink(id, description) {
	return h('a.quiet', { href: addressOf('sessions', { name: hex(id) }) }, description || `session ${hex(id)}`);
}

/**
 * The table of a page's entries, each of which opens its detail.
 * @template {Named} Row
 * @param {string} noun @param {Row[] | undefined} rows @param {boolean | undefined} more @param {Column<Row>[]} columns
 */
export function entryTable(noun, rows, more, columns) {
	const { prefix, after, waited } = currentAddress().query;
	const nothing = empty(prefix || after || waited ? `No ${noun} match.` : `There are no ${noun}.`);
	return [table(rows, 'name', [['Name', (row) => entryLink(row.name)], ...columns], nothing), pager(more && rows?.at(-1)?.name)];
}

/** @param {string} title @param {Content} tools @param {Content[]} content */
export function panel(title, tools, ...content) {
	return h('section.panel', { key: title }, h('header', h('h2', title), h('div.tools', tools)), content);
}

/** The panel about the entry that the address names. @param {string} title @param {Content[]} content */
export function detailPanel(title, ...content) {
	const close = h('a.button', { id: 'close', href: addressWith({ name: '', item: '', from: '' }) }, 'Close');
	const heading = h('h2', { id: 'detail-title', tabindex: '-1' }, title);
	return h('section.panel.detail', { key: title }, h('header', heading, close), content);
}

/** @param {Content} list @param {Content} detail @param {'even' | 'wide-detail'} [shape] */
export function listAndDetail(list, detail, shape = 'even') {
	return h('div.split', { 'data-shape': detail ? shape : undefined }, list, detail);
}

/** @param {string} title @param {Content} [tools] */
export function subheading(title, tools) {
	return h('div.subheading', { key: title }, h('h3', title), h('div.tools', tools));
}

/** @param {Content} title @param {Content} [hint] */
export function empty(title, hint) {
	return h('div.empty', h('p', title), hint && h('p.muted', hint));
}

/** Shows an answer, or why the server refused it. @template T @param {T | ApiError} answer @param {(value: T) => Content} show */
export function answered(answer, show) {
	return answer instanceof ApiError ? empty(mark('warning', answer.message)) : show(answer);
}

/**
 * A column without any content is left out, such as that of the actions in a read-only console.
 * @template Row
 * @param {Row[] | undefined} rows @param {keyof Row} key @param {Column<Row>[]} columns
 * @param {Content} [otherwise] What to show if there are no rows.
 */
export function table(rows, key, columns, otherwise) {
	if (!rows?.length) return otherwise;
	const filled = columns.map(([title, cell, style = 'text']) => {
		const cells = rows.map(typeof cell === 'function' ? cell : (row) => String(row[cell] ?? ''));
		return { title, style, cells };
	}).filter(({ cells }) => cells.some(Boolean));
	const head = filled.map(({ title, style }) => h(`th.${style}`, { key: title, scope: 'col' }, h('span', title)));
	const body = rows.map((row, index) => h('tr', { key: String(row[key]) },
		filled.map(({ title, style, cells }) => h(`td.${style}`, { key: title, 'data-title': title }, cells[index]))));
	return h('table', h('thead', h('tr', head)), h('tbody', body));
}

/** Entries without a value are left out. @param {Record<string, Content>} values */
export function facts(values, selector = 'dl.facts') {
	const filled = Object.entries(values).filter(([, value]) => value);
	return h(selector, filled.map(([name, value]) => h('div', { key: name }, h('dt', name), h('dd', value))));
}

/** @param {Record<string, Content>} values */
export function figures(values) {
	return facts(values, 'dl.figures');
}

/** @param {(string | false | undefined)[]} lines */
export function commands(...lines) {
	return h('div.commands', lines.map((line) => line && h('code', line)));
}

/** @param {number} shown @param {Amount} total */
export function remainder(shown, total) {
	return toNumber(total) > shown && h('p.footnote', `Showing the first ${count(shown)} of ${count(total)}.`);
}

/**
 * Lists are paged by name, so there are no page numbers. The browser's Back button returns to the previous page.
 * @param {string | false | undefined} next Where the next page starts, if there is one.
 */
export function pager(next, parameter = 'after') {
	/** @param {Event} event */
	const onclick = (event) => /** @type {Element} */ (event.currentTarget).previousElementSibling?.scrollIntoView();
	const isLater = Boolean(currentAddress().query[parameter]);
	return (isLater || next) && h('div.pager', { onclick },
		isLater && h('a.button', { key: 'first', href: addressWith({ [parameter]: '' }) }, 'First page'),
		next && h('a.button', { key: 'next', href: addressWith({ [parameter]: next }) }, 'Next page'));
}

/** A field that filters a list while the user types. @param {string} label */
export function filterField(label, parameter = 'prefix', pageParameter = 'after') {
	const { page, query } = currentAddress();
	/** @param {Event} event */
	function oninput(event) {
		const { value } = /** @type {HTMLInputElement} */ (event.target);
		clearTimeout(typingTimer);
		typingTimer = setTimeout(() => {
			if (currentAddress().page === page) location.replace(addressWith({ [parameter]: value, [pageParameter]: '' }));
		}, TYPING_PAUSE_MS);
	}
	const attributes = { type: 'text', spellcheck: 'false', autocapitalize: 'off', value: query[parameter], oninput };
	return h('label.filter', label, h('input', attributes));
}

/** Links that choose one value of a parameter. @param {string} parameter @param {Record<string, string>} values */
export function choices(parameter, values, alsoChange = {}) {
	const chosen = currentAddress().query[parameter] ?? '';
	return h('div.choices', Object.entries(values).map(([label, value]) => {
		const href = addressWith({ ...alsoChange, [parameter]: value });
		return h('a', { href, 'aria-current': value === chosen }, label);
	}));
}
