// Queues: what waits, what runs, and what has failed.
import { actionButton, ask } from './actions.js';
import { ApiError, call, read } from './api.js';
import { h } from './dom.js';
import { command, count, duration, plural } from './format.js';
import {
	answered, detailPanel, empty, entryTable, figures, listAndDetail, mark, muted, PAGE_SIZE, pager, panel, quietZero,
	sessionLink, subheading, table, warnUnlessZero,
} from './widgets.js';

const DEAD_PAGE_SIZE = 20;

/** @type {Column<Queue>[]} */
export const queueColumns = [
	['Waiting', (queue) => quietZero(queue.waiting), 'number'],
	['Dead', (queue) => warnUnlessZero(queue.dead), 'number'],
	['Oldest', oldest, 'number'],
	['Running', (queue) => quietZero(queue.running), 'number'],
	['Workers', workers, 'number'],
];

/** @param {Query} query */
export async function queuesPage(query) {
	const { name, after } = query;
	const [answer, detail] = await Promise.all([read('/v1/queue/list', { after, count: PAGE_SIZE }), name && queueDetail(name, query)]);
	const columns = name ? queueColumns.slice(0, 2) : queueColumns;
	const list = panel('All queues', null, answered(answer, ({ queues, more }) => entryTable('queues', queues, more, columns)));
	return { command: command('queues', name), content: listAndDetail(list, detail, 'wide-detail') };
}

/** @param {Queue} queue */
function oldest(queue) {
	return queue.waiting ? duration(queue.oldest_ms) : muted('–');
}

/** @param {Queue} queue */
function workers(queue) {
	return queue.waiting && !queue.workers ? mark('warning', '0') : quietZero(queue.workers);
}

/** @param {string} name @param {Query} query */
async function queueDetail(name, { from, dead_from: deadFrom }) {
	const queue = await read('/v1/queue/describe', { name });
	if (queue instanceof ApiError) return detailPanel(name, answered(queue, () => null));
	const [live, dead] = await Promise.all([
		read('/v1/queue/tasks', { queue: name, after: from, count: PAGE_SIZE }),
		queue.dead && read('/v1/queue/tasks', { queue: `${name}.dead`, after: deadFrom, count: DEAD_PAGE_SIZE }),
	]);
	const retryAll = (queue.dead || queue.later) && actionButton('Retry all…', name, () => retry(queue));
	return detailPanel(name,
		figures({
			Waiting: quietZero(queue.waiting),
			Oldest: oldest(queue),
			Running: quietZero(queue.running),
			'Not due yet': quietZero(queue.later),
			Dead: warnUnlessZero(queue.dead),
			Workers: workers(queue),
		}),
		dead && [subheading('Dead tasks', retryAll), answered(dead, (list) => taskTable(queue, list, true))],
		subheading('Tasks', !dead && retryAll),
		answered(live, (list) => taskTable(queue, list, false)));
}

/** @param {Queue} queue @param {Task} task */
function taskState(queue, task) {
	if (task.state === 'RUNNING') {
		return mark('good', ['running on ', sessionLink(task.session, task.worker), ` for ${duration(task.for_ms)}`]);
	}
	if (task.state === 'LATER') return task.attempts ? mark('warning', 'failed, will be retried') : mark('note', 'delayed');
	return queue.workers ? mark('note', 'waiting for a free worker') : mark('warning', 'waiting, the queue has no worker');
}

/** @param {Queue} queue @param {TaskList} list @param {boolean} areDead */
function taskTable(queue, { tasks, more }, areDead) {
	return [
		table(tasks, 'task', [
			['Task', 'task'],
			['State', (task) => !areDead && taskState(queue, task)],
			['Last error', 'error'],
			['Failures', (task) => !areDead && quietZero(task.attempts), 'number'],
			['Actions', (task) => (areDead || (task.state === 'LATER' && Boolean(task.attempts)))
				&& actionButton('Retry…', task.task, () => retry(queue, task.task)), 'actions'],
		], empty('There are no tasks.')),
		pager(more && tasks?.at(-1)?.task, areDead ? 'dead_from' : 'from'),
	];
}

/** @param {Queue} queue @param {string} [task] Without one, all dead and failed tasks are retried. */
function retry({ name, dead, later }, task) {
	const touched = task ? h('strong', '1 task') : [
		h('strong', plural(dead, 'dead task')), later && ` and those of the ${count(later)} not yet due that have failed`,
	];
	ask({
		title: task ? `Retry ${name}/${task}` : `Retry all of ${name}`,
		content: h('p', 'This retries ', touched, '. A retried task is ready at once, and its failures count from zero again.'),
		verb: 'Retry',
		command: () => command(task ? 'queue retry' : 'queue retry --all', name, task),
		async run(_, signal) {
			const { tasks } = await call('/v1/queue/retry', { queue: name, task }, signal);
			return `Retrying ${plural(tasks, 'task')} of ${name}.`;
		},
	});
}
