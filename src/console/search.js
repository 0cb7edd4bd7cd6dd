// Finds things of every kind by any part of their name, sessions also by their description, and tasks by their whole name.
import { maySee, readableRanges } from './access.js';
import { addressOf } from './address.js';
import { readRarely, unlessRefused } from './api.js';
import { toBytes } from './bytes.js';
import { h } from './dom.js';
import { count, hex } from './format.js';
import { listing } from './listing.js';
import { justBefore, readList, readNames } from './lists.js';
import { rowsMax } from './pace.js';
import { inScope } from './scope.js';
import { breakable } from './table.js';
import { link, mark, panel, taskLink } from './widgets.js';

const KINDS = /** @type {const} */ (['lock', 'election', 'group', 'pool', 'queue', 'schedule']);
const ASKED_QUEUES_MAX = 20;

/** The history covers all queues, but a task can outlast it. @param {string} text TASK or QUEUE/TASK */
async function findTasks(text) {
	const task = text.replace(/.*\//s, '');
	const queues = (unlessRefused(await readNames('queues'))?.rows ?? [])
		.filter((queue) => (queue.waiting || queue.later || queue.dead || queue.running) && `${queue.name}/${task}`.endsWith(text));
	/** @param {string} queue */
	const has = async (queue) =>
		unlessRefused(await readRarely('/v1/queue/tasks', { queue, after: justBefore(task), count: 1 }))?.tasks?.[0].task === task;
	const live = await Promise.all(queues.slice(0, ASKED_QUEUES_MAX).map(async ({ name, dead }) =>
		(await has(name) || (dead && await has(`${name}.dead`)) ? `${name}/${task}` : [])));
	const past = unlessRefused(await readRarely('/v1/timeline/query', { task, name: task !== text && maySee(`${text}/`) ? text : '' }));
	const names = new Set([...live.flat(), ...(past?.records ?? []).map(({ name }) => name)]);
	const isWhole = past && !past.cursor && !(past.gaps && queues.length > ASKED_QUEUES_MAX);
	return { rows: inScope([...names].map((name) => ({ kind: 'task', name }))), isWhole };
}

/** Returns all that can be found, and the kinds whose lists are cut or refused. */
async function readEverything() {
	const [sessions, lists] = await Promise.all([
		readList('sessions', {}).then(unlessRefused),
		Promise.all(KINDS.map((kind) => readNames(`${kind}s`).then(unlessRefused))),
	]);
	/** @type {Match[]} */
	const rows = [
		...KINDS.flatMap((kind, index) => (lists[index]?.rows ?? []).map(({ name }) => ({ kind, name }))),
		...(sessions?.rows ?? []).map(({ session, description }) => ({ kind: 'session', name: hex(session), description })),
	];
	const incomplete = [...lists, sessions].flatMap((list, index) => (list && !list.next ? [] : `${KINDS[index] ?? 'session'}s`));
	return { rows, incomplete };
}

/** @type {Page} */
export async function searchPage({ text = '' }, before) {
	const { rows, incomplete } = await readEverything();
	const exact = rows.filter(({ name }) => name === text);
	const tasks = /[^/]$/.test(text) ? await findTasks(text) : { rows: [], isWhole: true };
	rows.push(...tasks.rows);
	const isNew = before?.page !== 'search' || before.query.text !== text;
	if (isNew && exact.length === 1 && !tasks.rows.length) location.replace(addressOf(`${exact[0].kind}s`, { name: text }));
	const direct = [
		...(maySee(`${text}/`)
			? [link(addressOf('locks', { name: text }), 'a lock'), link(addressOf('elections', { name: text }), 'an election')]
			: []),
		...(readableRanges(toBytes(text)).length ? [link(addressOf('keys', { prefix: text }), 'a key prefix')] : []),
	];
	const content = panel(`Matches for “${text}”`,
		incomplete.length > 0
			&& mark('warning', `Not all ${incomplete.join(' and ')} were searched. The limit is ${count(rowsMax())} of each.`),
		listing({ rows }, {
			noun: 'name',
			key: 'name',
			sort: 'kind',
			words: ({ name, description }) => [name, description],
			columns: [
				['Name', ({ kind, name }) => (kind === 'task' ? taskLink(name, name) : link(addressOf(`${kind}s`, { name }), breakable(name))),
					'name', ({ name }) => name],
				['Kind', 'kind', 'short'],
				['Description', 'description'],
			],
		}),
		!tasks.isWhole && h('p.footnote', 'Not all tasks were searched. Try QUEUE/TASK.'),
		direct.length > 0 && h('p.footnote', 'Free locks, elections without candidates and keys are not listed. Open it as ',
			direct.map((target, index) => [index > 0 && ' or ', target]), '.'));
	return { content };
}
