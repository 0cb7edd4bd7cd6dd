// Keys, shown as folders that end at each slash. The console never changes them.
import { addressOf } from './address.js';
import { ApiError, read } from './api.js';
import { decodeUtf8, escapeBytes, hexDump, prefixEnd, unescapeBytes } from './bytes.js';
import { h } from './dom.js';
import { command, count, hex, size } from './format.js';
import {
	answered, choices, detailPanel, empty, entryLink, facts, filterField, listAndDetail, PAGE_SIZE, pager, panel,
	sessionLink, subheading, table,
} from './widgets.js';

const RANGES_MAX = 10;
const SHOWN_BYTES_MAX = 65536;

/** @param {Query} query */
export async function keysPage({ prefix = '', after = '', name, format }) {
	const [answer, detail] = await Promise.all([
		readFolder(unescapeBytes(prefix), unescapeBytes(after)),
		name && keyDetail(name, format),
	]);
	const folderLength = unescapeBytes(prefix).lastIndexOf('/') + 1;
	/** @param {Entry} entry */
	function entryName({ path, key }) {
		const text = escapeBytes(path.slice(folderLength) || path);
		return key ? entryLink(escapeBytes(path), text) : h('a.folder', { href: addressOf('keys', { prefix: escapeBytes(path) }) }, text);
	}
	const up = prefix && h('a.button', { href: addressOf('keys', { prefix: prefix.replace(/[^/]*\/?$/, '') }) }, 'Up');
	const list = panel('Folders and keys', [up, filterField('Prefix')], answered(answer, ({ entries, next }) => [
		table(entries, 'path', [
			['Name', entryName],
			['Keys', ({ key, keys, hasMore }) => !key && `${count(keys)}${hasMore ? '+' : ''}`, 'number'],
			['Revision', ({ key }) => key?.mod_revision, 'number'],
		], empty('There are no keys here.')),
		pager(next && escapeBytes(next)),
	]));
	return { command: commandFor(name ? 'kv get' : 'kv ls', name ?? prefix), content: listAndDetail(list, detail) };
}

/** The command line takes no escapes, so there is no command for a binary key. @param {string} verb @param {string} key */
function commandFor(verb, key) {
	return key.includes('\\x') ? undefined : command(verb, key);
}

/**
 * Reads a page of keys without values. If it ends inside a folder, the next range starts behind that folder, so a
 * folder of a million keys costs one call.
 * @param {string} prefix @param {string} start
 */
async function readFolder(prefix, start) {
	/** @type {Entry[]} */
	const entries = [];
	let next = start > prefix ? start : prefix || '\0';
	const end = btoa(prefixEnd(prefix));
	for (let ranges = 0; next && ranges < RANGES_MAX && entries.length < PAGE_SIZE; ++ranges) {
		const page = await read('/v3/kv/range', { key: btoa(next), range_end: end, limit: PAGE_SIZE, keys_only: true });
		if (page instanceof ApiError) return page;
		for (const key of page.kvs ?? []) {
			const bytes = atob(key.key);
			const slash = bytes.indexOf('/', prefix.length);
			const path = slash < 0 ? bytes : bytes.slice(0, slash + 1);
			if (entries.at(-1)?.path === path) entries[entries.length - 1].keys += 1;
			else entries.push({ path, keys: 1, key: slash < 0 ? key : undefined });
		}
		const last = entries.at(-1);
		if (!page.more || !last) return { entries, next: '' };
		last.hasMore = true;
		next = last.key ? `${last.path}\0` : prefixEnd(last.path);
	}
	return { entries, next };
}

/** @param {string} name @param {string} [format] */
async function keyDetail(name, format) {
	const answer = await read('/v3/kv/range', { key: btoa(unescapeBytes(name)) });
	return detailPanel(name, answered(answer, ({ kvs }) => {
		const key = kvs?.[0];
		if (!key) return empty('There is no such key.');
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
function formatValue(bytes, format) {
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
