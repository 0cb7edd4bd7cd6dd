// Keys, shown as folders that end at each slash. The console never changes them.
import { readableRanges } from './access.js';
import { addressOf } from './address.js';
import { ApiError, read } from './api.js';
import { decodeUtf8, escapeBytes, hexDump, prefixEnd, unescapeBytes } from './bytes.js';
import { h } from './dom.js';
import { command, count, hex, plural, size, sum, toNumber } from './format.js';
import { listPanel } from './listing.js';
import { rememberList } from './lists.js';
import { rowsMax } from './pace.js';
import { keyScope, scopeNamespace } from './scope.js';
import { breakable } from './table.js';
import { answered, choices, detailPanel, empty, entryLink, facts, filterField, listAndDetail, sessionLink, subheading } from './widgets.js';

const CALLS_MAX = 30;
const KEYS_PER_CALL = 1000;
/** A folder's keys are read only to count them, so few are enough. */
const KEYS_PER_CALL_AMONG_FOLDERS = 100;
const SHOWN_BYTES_MAX = 65536;

/** @param {Query} query */
export async function keysPage(query) {
	const top = escapeBytes(atob(scopeNamespace()?.prefix ?? ''));
	const { prefix = top, after = '', name, format } = query;
	const [folder, detail] = await Promise.all([
		rememberList(['keys', prefix, after], () => readFolder(unescapeBytes(prefix), unescapeBytes(after))),
		name && keyDetail(name, format),
	]);
	const folderLength = unescapeBytes(prefix).lastIndexOf('/') + 1;
	/** @param {Entry} entry */
	const label = ({ path }) => escapeBytes(path.slice(folderLength) || path);
	/** @param {Entry} entry */
	function entryName(entry) {
		const [path, text] = [escapeBytes(entry.path), breakable(label(entry))];
		return entry.key ? entryLink(path, text) : h('a.folder', { href: addressOf('keys', { prefix: path }) }, text);
	}
	const isInScope = keyScope();
	const entries = folder instanceof ApiError ? folder : { ...folder, rows: folder.rows.filter(({ path }) => isInScope(path)) };
	const list = listPanel('Folders and keys', entries, {
		noun: 'name',
		key: 'path',
		words: (entry) => [label(entry)],
		totals: (rows) => [`${rows.some(({ hasMore }) => hasMore) ? 'at least ' : ''}${plural(sum(rows, ({ keys }) => keys), 'key')}`],
		tools: [
			filterField('Prefix', 'prefix', { after: '', page: '' }, top),
			prefix !== top && h('a.button', { href: addressOf('keys', { prefix: prefix.replace(/[^/]*\/?$/, '') }) }, 'Up'),
		],
		columns: [
			['Name', entryName, 'name', ({ path }) => path],
			['Keys', ({ key, keys, hasMore }) => !key && `${count(keys)}${hasMore ? '+' : ''}`, 'number', ({ keys }) => keys],
			['Revision', ({ key }) => key?.mod_revision, 'number', ({ key }) => toNumber(key?.mod_revision)],
		],
	});
	return { command: commandFor(name ? 'kv get' : 'kv ls', name ?? prefix), content: listAndDetail(list, detail) };
}

/** The command line takes no escapes, so there is no command for a binary key. @param {string} verb @param {string} key */
function commandFor(verb, key) {
	return key.includes('\\x') ? undefined : command(verb, key);
}

/**
 * Reads the keys that the user may read, without values. If a call ends inside a folder, the next one starts behind that
 * folder, so a folder of a million keys costs one call.
 * @param {string} prefix @param {string} start
 * @returns {Promise<[List<Entry>, number] | ApiError>}
 */
async function readFolder(prefix, start) {
	/** @type {Entry[]} */
	const rows = [];
	let [calls, cost, next] = [0, 0, start];
	for (const { begin, end } of readableRanges(prefix)) {
		if (next < begin) next = begin;
		while (end === '\0' || next < end) {
			if (++calls > CALLS_MAX || cost >= rowsMax()) return [{ rows, next: escapeBytes(next) }, cost];
			const limit = Math.min(rowsMax(), rows.at(-1)?.key ? KEYS_PER_CALL : KEYS_PER_CALL_AMONG_FOLDERS);
			const page = await read('/v3/kv/range', { key: btoa(next), range_end: btoa(end), limit, keys_only: true });
			if (page instanceof ApiError) return page;
			for (const key of page.kvs ?? []) addKey(rows, prefix, key);
			cost += page.kvs?.length ?? 0;
			const last = rows.at(-1);
			if (!page.more || !last) break;
			last.hasMore = !last.key;
			next = last.key ? `${last.path}\0` : prefixEnd(last.path);
		}
	}
	return [{ rows }, cost];
}

/** @param {Entry[]} rows @param {string} prefix @param {KeyValue} key */
function addKey(rows, prefix, key) {
	const bytes = atob(key.key);
	const slash = bytes.indexOf('/', prefix.length);
	const path = slash < 0 ? bytes : bytes.slice(0, slash + 1);
	const last = rows.at(-1);
	if (last?.path === path) last.keys += 1;
	else rows.push({ path, keys: 1, key: slash < 0 ? key : undefined });
}

/** @param {string} name @param {string} [format] */
async function keyDetail(name, format) {
	const answer = await read('/v3/kv/range', { key: btoa(unescapeBytes(name)) });
	return detailPanel(name, answered(answer, ({ kvs }) => {
		const key = kvs?.[0];
		if (!key) return empty('Key not found.');
		const bytes = atob(key.value ?? '');
		return [
			facts({
				Size: size(bytes.length),
				Revision: `${key.mod_revision}, created at ${key.create_revision}`,
				Version: key.version,
				Lease: key.lease && sessionLink(key.lease, hex(key.lease)),
			}),
			subheading('Value', choices('format', { Formatted: '', Text: 'text', Hex: 'hex' })),
			bytes ? h('pre', formatValue(bytes, format)) : empty('The value is empty.'),
			bytes.length > SHOWN_BYTES_MAX && h('p.footnote', `Showing only the start of ${size(bytes.length)}.`),
		];
	}));
}

/** @param {string} bytes @param {string} [format] */
export function formatValue(bytes, format) {
	const text = format === 'hex' ? undefined : decodeUtf8(bytes)?.slice(0, SHOWN_BYTES_MAX);
	const start = bytes.slice(0, SHOWN_BYTES_MAX);
	if (format === 'text') return text ?? escapeBytes(start);
	return text === undefined ? hexDump(start) : indentJson(text);
}

/** Indents JSON token by token, because printing the parsed value would round large numbers. @param {string} text */
function indentJson(text) {
	try {
		JSON.parse(text);
	} catch {
		return text;
	}
	let depth = 0;
	const newLine = () => `\n${'  '.repeat(Math.min(depth, 20))}`;
	return text.replace(/"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g, (token) => {
		if (token === '{' || token === '[') depth += 1;
		if (token === '}' || token === ']') {
			depth -= 1;
			return newLine() + token;
		}
		if (token === '{' || token === '[' || token === ',') return token + newLine();
		return token === ':' ? ': ' : token.trim();
	});
}
