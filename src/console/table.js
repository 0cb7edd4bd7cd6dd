// Tables. A name gets the width that it needs, and other text gets one line of what is left.
import { h, textOf } from './dom.js';

const UNBROKEN_LENGTH_MAX = 16;

/** A name that is too long for its line wraps after a separator or before a number, and not inside the number. @param {string} name */
export function breakable(name) {
	if (name.length <= UNBROKEN_LENGTH_MAX) return name;
	return name.split(/(?<=[/:_-])|(?<=\p{L}{12})(?=\d)/u).map((part, index) => [index > 0 && h('wbr'), part]);
}

/**
 * A column without any content is left out, such as that of the actions in a read-only console.
 * @template Row
 * @param {Row[] | undefined} rows @param {keyof Row} key @param {Column<Row>[]} columns
 * @param {Content} [otherwise] What to show if there are no rows.
 * @param {(column: Column<Row>) => {content: Content, order?: string} | undefined} [sortingHead]
 */
export function table(rows, key, columns, otherwise, sortingHead) {
	if (!rows?.length) return otherwise;
	const filled = columns.map((column) => {
		const [title, cell, style = 'text'] = column;
		const cells = rows.map(typeof cell === 'function' ? cell : (row) => String(row[cell] ?? ''));
		return { title, style, cells, sorting: sortingHead?.(column) };
	}).filter(({ cells }) => cells.some(Boolean));
	const head = filled.map(({ title, style, sorting }) =>
		h(`th.${style}`, { key: title, scope: 'col', 'aria-sort': sorting?.order }, sorting?.content ?? h('span', title)));
	const body = rows.map((row, index) => h('tr', { key: String(row[key]) },
		filled.map(({ title, style, cells }) => dataCell(title, style, cells[index]))));
	return h(sortingHead ? 'table.sortable' : 'table', h('thead', h('tr', head)), h('tbody', body));
}

/** What may be cut off is shown in full on hover. @param {string} title @param {string} style @param {Content} content */
function dataCell(title, style, content) {
	const attributes = { key: title, 'data-title': title, title: (style === 'text' || style === 'name') && textOf(content) };
	return h(`td.${style}`, attributes, style === 'name' ? h('div', typeof content === 'string' ? breakable(content) : content) : content);
}
