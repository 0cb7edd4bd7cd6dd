// The newest lines of the log of the server that is asked.
import { ApiError, read, settings } from './api.js';
import { h } from './dom.js';
import { time, toNumber } from './format.js';
import { answered, choices, empty, filterField, mark, muted, panel, table } from './widgets.js';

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
export async function logPage({ text = '', level }) {
	const answer = await readLog();
	/** @param {LogLine} line */
	function matches(line) {
		const words = [line.event, line.text, ...(line.fields ?? []).map(({ name, value = '' }) => `${name}=${value}`)];
		return (!level || line.level !== 'info') && words.join(' ').toLowerCase().includes(text.toLowerCase());
	}
	const tools = [filterField('Contains', 'text'), choices('level', { All: '', Warnings: 'warning' })];
	const content = panel(`Newest lines of ${settings.server}`, tools, answered(answer, (all) =>
		table(all.filter(matches).reverse(), 'number', [
			['Time', (line) => muted(time(line.time_ms)), 'short'],
			['Level', (line) => mark(SEVERITIES[line.level], line.level), 'short'],
			['Event', (line) => h('code', line.event), 'short'],
			['Message', (line) => [line.text, fieldsOfLine(line)]],
		], empty('No line matches.', 'Each server keeps only its own newest 1,000 lines.'))));
	return { content };
}
