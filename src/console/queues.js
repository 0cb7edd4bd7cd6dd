// Queues: their settings, and which tasks are waiting, running or dead.
import { mayChange } from './access.js';
import { actionButton } from './actions.js';
import { ApiError, read } from './api.js';
import { h } from './dom.js';
import { command, count, duration, exactDuration, size, sum, toNumber } from './format.js';
import { formatValue } from './keys.js';
import { listPanel, listSection } from './listing.js';
import { readList, readNames } from './lists.js';
import { cancel, purge, retry, setPaused } from './queue_actions.js';
import { timelinePanel } from './timeline.js';
import {
	answered, detailPanel, empty, facts, figures, listAndDetail, mark, muted, nameColumn, panel, quietZero, sessionLink, subheading,
	taskLink, troubleSection, warnUnlessZero,
} from './widgets.js';

const TOTALLED_STATES = /** @type {const} */ (['waiting', 'running', 'dead']);
const NOT_FOUND = 5;
const DEFAULT_ATTEMPTS = 10;
const DEFAULT_BACKOFF_MS = 1000;
const DEFAULT_BACKOFF_MAX_MS = 600000;

/** Narrow tables show only the first few. @type {Column<Queue>[]} */
export const queueColumns = [
	['Waiting', (queue) => quietZero(queue.waiting), 'number', (queue) => toNumber(queue.waiting)],
	['Dead', (queue) => warnUnlessZero(queue.dead), 'number', (queue) => toNumber(queue.dead)],
	['Workers', workers, 'number', (queue) => toNumber(queue.workers)],
	['State', ({ settings }) => settings?.paused && mark('warning', 'paused'), 'short', ({ settings }) => (settings?.paused ? 0 : 1)],
	['Oldest', oldest, 'number', (queue) => toNumber(queue.oldest_ms)],
	['Running', (queue) => quietZero(queue.running), 'number', (queue) => toNumber(queue.running)],
	['Delayed', (queue) => quietZero(queue.later), 'number', (queue) => toNumber(queue.later)],
];

/** @param {Query} query */
export async function queuesPage(query) {
	const { name, after, open } = query;
	const [queues, detail] = await Promise.all([readNames('queues', { after }), name && queueDetail(name, query)]);
	const list = listPanel('All queues', queues, {
		noun: 'queue',
		key: 'name',
		totals: (rows) => TOTALLED_STATES.map((state) => `${count(sum(rows, (row) => row[state]))} ${state}`),
		columns: [nameColumn(), ...(name ? queueColumns.slice(0, 2) : queueColumns)],
	});
	const lists = listAndDetail(list, detail, 'wide-detail');
	// The open task comes first, because its queue may fill several screens.
	const content = name && open
		? [await taskPanel(name, open), await timelinePanel('Attempts', { name: `${name}/${open}`, kind: 'task' }), lists]
		: [lists, name && await timelinePanel('History', { name, kind: 'task' }, taskLink)];
	return { command: command('queues', name), content };
}

/** @param {string} queue @param {string} name */
async function taskPanel(queue, name) {
	const found = await read('/v1/queue/task', { queue, task: name });
	const isGone = found instanceof ApiError && found.code === NOT_FOUND;
	return panel(`Task ${name}`, null, isGone ? empty(`It is no longer in ${queue}.`) : answered(found, (task) => [
		facts({ State: taskState(task), 'Last error': task.error, Value: task.values_hidden ? '(hidden)' : size(task.payload_bytes) }),
		task.payload && h('pre', formatValue(atob(task.payload))),
	]));
}

/** @param {Queue} queue */
function oldest(queue) {
	return queue.waiting ? duration(queue.oldest_ms) : muted('–');
}

/** @param {Queue} queue */
function workers(queue) {
	if (queue.set_aside) return mark('warning', count(queue.workers));
	return queue.waiting && !queue.workers ? mark('warning', '0') : quietZero(queue.workers);
}

/** @param {string} name @param {Query} query */
async function queueDetail(name, query) {
	const queue = await read('/v1/queue/describe', { name });
	if (queue instanceof ApiError) return detailPanel(name, answered(queue, () => null));
	const [live, dead] = await Promise.all([
		readList('tasks', { queue: name }, { prefix: query.task, after: query.tasks_after }),
		queue.dead && readList('tasks', { queue: `${name}.dead` }, { prefix: query.dead, after: query.dead_after }),
	]);
	const isPaused = Boolean(queue.settings?.paused);
	return detailPanel(name,
		figures({
			Waiting: quietZero(queue.waiting),
			Oldest: oldest(queue),
			Running: quietZero(queue.running),
			Delayed: quietZero(queue.later),
			Dead: warnUnlessZero(queue.dead),
			Workers: workers(queue),
		}),
		queue.wait_message && h('p', mark('note', `Tasks wait beside free places: ${queue.wait_message}.`)),
		troubleSection('Workers set aside', queue.set_aside, 'Attempts failed in a row', 'Last task'),
		subheading('Settings', mayChange(name) && [
			actionButton(isPaused ? 'Resume' : 'Pause', name, () => setPaused(name, !isPaused)),
			(queue.dead || queue.later) && actionButton('Retry all…', name, () => retry(queue)),
			(queue.waiting || queue.later) && actionButton('Purge…', name, () => purge(queue, false)),
			queue.dead && actionButton('Purge dead tasks…', name, () => purge(queue, true)),
		]),
		settingsOf(queue),
		dead && listSection('Dead tasks', dead, taskListing(queue, true)),
		listSection('Tasks', live, taskListing(queue, false)));
}

/** @param {Queue} queue */
function settingsOf({ settings = {} }) {
	const backoffMs = toNumber(settings.backoff_ms ?? DEFAULT_BACKOFF_MS);
	const backoffMaxMs = settings.backoff_max_ms ?? Math.max(backoffMs, DEFAULT_BACKOFF_MAX_MS);
	/** @param {number} [most] */
	const limit = (most) => (most ? count(most) : muted('no limit'));
	return facts({
		State: settings.paused ? mark('warning', 'paused') : 'active',
		Attempts: count(settings.attempts ?? DEFAULT_ATTEMPTS),
		Backoff: `${exactDuration(backoffMs)} to ${exactDuration(backoffMaxMs)}`,
		'Unique for': toNumber(settings.unique_for_ms) ? exactDuration(settings.unique_for_ms) : muted('off'),
		'Max running': limit(settings.running_max),
		'Max per key': limit(settings.running_per_key_max),
		'Starts/s': limit(settings.starts_per_second),
	}, 'dl.facts.settings');
}

/** @param {Task} task @param {Queue} [queue] */
function taskState(task, queue) {
	if (task.state === 'RUNNING') {
		return mark('good', ['running on ', sessionLink(task.session, task.worker), ` for ${duration(task.for_ms)}`]);
	}
	const due = duration(task.due_in_ms);
	if (task.state === 'LATER') return task.attempts ? mark('warning', `retrying in ${due}`) : mark('note', `due in ${due}`);
	if (!queue) return task.state?.toLowerCase() ?? 'waiting';
	if (queue.settings?.paused) return mark('note', 'waiting (paused)');
	return queue.workers ? mark('note', 'waiting') : mark('warning', 'waiting (no workers)');
}

/** @param {Queue} queue @param {boolean} areDead @returns {Listing<Task>} */
function taskListing(queue, areDead) {
	const mayAct = mayChange(queue.name);
	/** @param {Task} task */
	const buttons = (task) => [
		(areDead || (task.state === 'LATER' && Boolean(task.attempts))) && actionButton('Retry…', task.task, () => retry(queue, task.task)),
		actionButton('Cancel…', task.task, () => cancel(queue, task, areDead)),
	].filter(Boolean);
	return {
		id: areDead ? 'dead' : 'tasks',
		noun: areDead ? 'dead task' : 'task',
		key: 'task',
		prefix: areDead ? 'dead' : 'task',
		words: ({ task, worker, error }) => [task, worker, error],
		columns: [
			['Task', ({ task }) => taskLink(`${queue.name}/${task}`), 'name', ({ task }) => task],
			['State', (task) => !areDead && taskState(task, queue), 'text', ({ state }) => state ?? 'WAITING'],
			['Last error', ({ error, values_hidden: isHidden, attempts }) => (isHidden && (areDead || attempts) ? muted('(hidden)') : error),
				'wrap', ({ error }) => error ?? ''],
			['Failures', (task) => !areDead && quietZero(task.attempts), 'number', (task) => toNumber(task.attempts)],
			['Actions', (task) => mayAct && buttons(task).length > 0 && buttons(task), 'actions'],
		],
	};
}
