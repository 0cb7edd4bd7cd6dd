// The newest lines of the log of the server that is asked.
import { ApiError, read, settings } from './api.js';
import { h } from './dom.js';
import { time, toNumber } from './format.js';
import { listPanel } from './listing.js';
import { choices, mark, muted } from './widgets.js';

const LINES_MAX = 1000;
const SEVERITIES = /** @type {const} */ ({ info: 'note', warning: 'warning', error: 'critical' });

/** @type {LogLine[]} */
let lines = [];

/**
 * Asks only for new lines, and for the last known one. If that one is not returned, the server has restarted and
 * numbers its lines from 1 again, or we have missed some. Either way the whole log is read.
 * @returns {Promise<LogLine[] | ApiError>}
 */
export async function readLog() {
	const known = lines;
	const last = known.at(-1);
	const answer = await read('/v1/cluster/log', { after: last ? toNumber(last.number) - 1 : 0 });
	if (answer instanceof ApiError) return answer;
	const fresh = answer.lines ?? [];
	if (last && (fresh[0]?.number !== last.number || fresh[0].time_ms !== last.time_ms)) {
		lines = [];
		return readLog();
	}
	lines = [...known.slice(0, -1), ...fresh].slice(-LINES_MAX);
	return lines;
}

/** @param {LogLine} line @param {string[]} [only] The names of the fields to show, if not all. */
export function fieldsOfLine({ fields = [] }, only) {
	const shown = fields.filter(({ name, value }) => value && (!only || only.includes(name)));
	return shown.map(({ name, value }) => [' ', h('span.log-field', muted(`${name}=`), value)]);
}

/** @param {Query} query */
export async function logPage({ level }) {
	const answer = await readLog();
	const list = answer instanceof ApiError ? answer : { rows: answer.filter((line) => !level || line.level !== 'info') };
	const content = listPanel(`Recent log of ${settings.server}`, list, {
		noun: 'line',
		key: 'number',
		sort: '-time',
		words: (line) => [line.event, line.text, ...(line.fields ?? []).map(({ name, value = '' }) => `${name}=${value}`)],
		tools: choices('level', { All: '', Warnings: 'warning' }, { page: '' }),
		columns: [
			['Time', (line) => muted(time(line.time_ms)), 'short', (line) => toNumber(line.number)],
			['Level', (line) => mark(SEVERITIES[line.level], line.level), 'short', (line) => -Object.keys(SEVERITIES).indexOf(line.level)],
			['Event', (line) => h('code', line.event), 'short', (line) => line.event],
			['Message', (line) => [line.text, fieldsOfLine(line)], 'wrap'],
		],
	});
	return { content };
}
