// Queues: how their tasks fare, why they fail, and the settings.
import { mayChange, mayRead } from './access.js';
import { actionButton } from './actions.js';
import { addressOfEntry } from './address.js';
import { ApiError, read, readRarely } from './api.js';
import { attemptsPanel } from './charts.js';
import { h } from './dom.js';
import { command, count, duration, exactDuration, sum, toNumber } from './format.js';
import { listPanel } from './listing.js';
import { readNames } from './lists.js';
import { purge, retryAll, setPaused } from './queue_actions.js';
import { table } from './table.js';
import { addressOfTasks, delayed, taskPanel, tasksPanel } from './tasks.js';
import { timelinePanel } from './timeline.js';
import {
	answered, detailPanel, empty, facts, figures, mark, muted, nameColumn, panel, panelWithActions, quietZero, taskLink,
	troubleSection, warnUnlessZero,
} from './widgets.js';

const TOTALLED_STATES = /** @type {const} */ (['waiting', 'running', 'retrying', 'dead']);
const TALLIED_TASKS_MAX = 10000;
const DEFAULT_ATTEMPTS = 10;
const DEFAULT_BACKOFF_MS = 1000;
const DEFAULT_BACKOFF_MAX_MS = 600000;

/** The tasks that are listed until the user chooses others. It is set when a queue is opened, so that a refresh does not switch lists. */
let firstState = 'all';

/** Narrow tables show only the first few. @type {Column<Queue>[]} */
export const queueColumns = [
	['State', queueState, 'short', (queue) => (queue.failing_for_ms ? 0 : 2) + (queue.settings?.paused ? 0 : 1)],
	['Waiting', (queue) => quietZero(queue.waiting), 'number', (queue) => toNumber(queue.waiting)],
	['Retrying', (queue) => quietZero(queue.retrying), 'number', (queue) => toNumber(queue.retrying)],
	['Dead', (queue) => warnUnlessZero(queue.dead), 'number', (queue) => toNumber(queue.dead)],
	['Workers', workers, 'number', (queue) => toNumber(queue.workers)],
	['Oldest', oldest, 'number', (queue) => toNumber(queue.oldest_ms)],
	['Running', (queue) => quietZero(queue.running), 'number', (queue) => toNumber(queue.running)],
	['Delayed', (queue) => quietZero(delayed(queue)), 'number', delayed],
	['Blocked', (queue) => queue.blocked && count(queue.blocked), 'number', (queue) => toNumber(queue.blocked)],
];

/** A queue and a task each take the whole page, because values and errors need the width. @type {Page} */
export async function queuesPage(query, before) {
	const { name, after, open } = query;
	if (name && open) {
		const content = await Promise.all([taskPanel(name, open, query), timelinePanel('Attempts', { name: `${name}/${open}`, kind: 'task' })]);
		return { command: command('queue show', name, open), content };
	}
	const isNew = before?.page !== 'queues' || before.query.name !== name || Boolean(before.query.open);
	const content = name ? await queueDetail(name, query, isNew) : listPanel('All queues', await readNames('queues', { after }), {
		noun: 'queue',
		key: 'name',
		totals: (rows) => TOTALLED_STATES.map((state) => `${count(sum(rows, (row) => row[state]))} ${state}`),
		columns: [nameColumn(), ...queueColumns],
	});
	return { command: command('queues', name), content };
}

/** @param {Queue} queue */
function queueState({ settings, failing_for_ms: failingMs }) {
	return settings?.paused ? mark('warning', 'paused') : failingMs && mark('warning', 'failing');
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

/** @param {string} name @param {Query} query @param {boolean} isNew */
async function queueDetail(name, query, isNew) {
	const queue = await read('/v1/queue/describe', { name, with_history: true });
	if (queue instanceof ApiError) {
		return [detailPanel(name, answered(queue, () => null)), await timelinePanel('History', { name, kind: 'task' }, taskLink)];
	}
	if (isNew) firstState = (queue.retrying && 'retrying') || (queue.dead && 'dead') || 'all';
	const [errors, tasks, past] = await Promise.all([
		errorsPanel(queue), tasksPanel(queue, query.state ?? firstState, query), timelinePanel('History', { name, kind: 'task' }, taskLink),
	]);
	const lastHour = h('div.columns', attemptsPanel(queue.history ?? []), errors);
	return [summary(queue), lastHour, tasks, panel('Settings', null, settingsOf(queue)), past];
}

/** @param {Queue} queue */
function whySuspended({ on_dead_suspension: cause, on_dead_setter: setter }) {
	if (cause === 'OTHER_NAMESPACE') return 'The two queues are now in different namespaces. Set on_dead to one in the same namespace.';
	if (cause !== 'NO_PERMISSION') return 'That queue is gone. Set on_dead again.';
	return `${setter}, who set that, may no longer read this queue or write that one. A user who may do both can set on_dead again.`;
}

/** @param {Queue} queue */
function summary(queue) {
	const { name, failing_for_ms: failingMs } = queue;
	const isPaused = Boolean(queue.settings?.paused);
	const buttons = mayChange(name) && [
		actionButton(isPaused ? 'Resume' : 'Pause', name, () => setPaused(name, !isPaused)),
		(queue.dead || queue.retrying) && actionButton('Retry all…', name, () => retryAll(queue)),
		(queue.waiting || queue.later) && actionButton('Purge…', name, () => purge(queue)),
	];
	return panelWithActions(name, buttons, addressOfEntry(),
		isPaused ? h('p.notice.warning', mark('warning', h('strong', 'The queue is paused.')), ' No task starts until it is resumed.')
			: failingMs && h('p.notice.warning', mark('warning', h('strong', `Nearly all attempts have failed for ${duration(failingMs)}.`)),
				' Pausing the queue saves the tasks’ attempts while the cause is fixed.'),
		queue.on_dead_suspension && h('p.notice.warning',
			mark('warning', h('strong', `Dead tasks are not copied into ${queue.settings?.on_dead}.`)), ` ${whySuspended(queue)}`),
		figures({
			Waiting: quietZero(queue.waiting),
			Oldest: oldest(queue),
			Running: quietZero(queue.running),
			Retrying: failingMs ? warnUnlessZero(queue.retrying) : quietZero(queue.retrying),
			Blocked: queue.blocked && count(queue.blocked),
			Delayed: quietZero(delayed(queue)),
			Dead: warnUnlessZero(queue.dead),
			Workers: workers(queue),
		}),
		!isPaused && queue.wait_message && h('p.footnote', mark('note', `Tasks wait beside free places: ${queue.wait_message}.`)),
		troubleSection('Workers set aside', queue.set_aside, 'Attempts failed in a row', 'Last task'));
}

/** The server looks at many tasks for this, so it is read rarely. @param {Queue} queue */
async function errorsPanel({ name, dead: deadCount, retrying }) {
	if (!mayRead(name)) return panel('Commonest errors', null, empty(muted('Your roles do not allow reading the errors.')));
	const described = await readRarely('/v1/queue/describe', { name, with_errors: true });
	// On a small screen the list that changes is out of sight.
	const onclick = () => document.querySelector('.tasks')?.scrollIntoView();
	/** @param {number | undefined} total @param {string} state @param {string} error */
	const tasksLink = (total, state, error) => (total ? h('a', { href: addressOfTasks(state, error), onclick }, count(total)) : muted('0'));
	const sample = [
		toNumber(deadCount) > TALLIED_TASKS_MAX && `the newest ${count(TALLIED_TASKS_MAX)} dead tasks`,
		toNumber(retrying) > TALLIED_TASKS_MAX && `${count(TALLIED_TASKS_MAX)} of the retrying tasks`,
	].filter(Boolean).join(' and ');
	return panel('Commonest errors', sample && muted(`counts only ${sample}`), answered(described, ({ errors }) => table(errors, 'error', [
		['Error', ({ error, dead }) => h('a.quiet', { href: addressOfTasks(dead ? 'dead' : 'all', error), onclick }, error), 'error'],
		['In queue', ({ error, tasks }) => tasksLink(tasks, 'all', error), 'number'],
		['Dead', ({ error, dead }) => tasksLink(dead, 'dead', error), 'number'],
	], empty(muted('No task has an error.')))));
}

/** @param {Queue} queue */
function settingsOf({ settings = {}, is_open: isOpen }) {
	const backoffMs = toNumber(settings.backoff_ms ?? DEFAULT_BACKOFF_MS);
	const backoffMaxMs = settings.backoff_max_ms ?? Math.max(backoffMs, DEFAULT_BACKOFF_MAX_MS);
	/** @param {number} [most] */
	const limit = (most) => (most ? count(most) : muted('no limit'));
	return facts({
		State: settings.paused ? mark('warning', 'paused') : 'active',
		Attempts: count(settings.attempts ?? DEFAULT_ATTEMPTS),
		Backoff: `${exactDuration(backoffMs)} to ${exactDuration(backoffMaxMs)}`,
		'Unique for': toNumber(settings.unique_for_ms) ? exactDuration(settings.unique_for_ms) : muted('off'),
		'Results kept': toNumber(settings.keep_result_ms) ? exactDuration(settings.keep_result_ms) : muted('off'),
		'On dead': settings.on_dead ?? muted('off'),
		'Plain puts': isOpen ? 'are tasks' : muted('refused'),
		'Max running': limit(settings.running_max),
		'Max per key': limit(settings.running_per_key_max),
		'Starts/s': limit(settings.starts_per_second),
	}, 'dl.facts.settings');
}
