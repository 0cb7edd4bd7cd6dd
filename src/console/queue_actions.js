// Actions on a queue and its tasks.
import { act, ask, askAfter, tickField } from './actions.js';
import { call } from './api.js';
import { h } from './dom.js';
import { command, count, plural, quote, toNumber } from './format.js';

const WHAT_A_RETRY_DOES = 'A retried task is ready at once, and its failures count from zero again.';

/** This asks nothing first, because it loses nothing and is undone with one click. @param {string} name @param {boolean} paused */
export function setPaused(name, paused) {
	return act(async () => {
		await call('/v1/queue/update', { name, settings: { paused } });
		return paused ? `Paused ${name}. Running tasks continue.` : `Resumed ${name}.`;
	});
}

/**
 * Goes through a queue in parts. Only the calls that end in "_some" can spare tasks, and they take every part.
 * @param {'purge' | 'retry' | 'purge_some' | 'retry_some'} verb @param {Record<string, unknown>} request
 * @param {AbortSignal} signal @param {(text: string) => void} [report]
 */
async function runPass(verb, request, signal, report) {
	let tasks = 0, skipped = 0, names = 0;
	/** @type {PassPart | undefined} */
	let part;
	do {
		const method = part && (verb === 'purge' || verb === 'retry') ? /** @type {const} */ (`${verb}_more`) : verb;
		part = await call(`/v1/queue/${method}`, { ...request, in_parts: true, cursor: part?.cursor ?? request.cursor }, signal);
		tasks += toNumber(part.tasks);
		skipped += toNumber(part.skipped);
		names += toNumber(part.forgotten_names);
		report?.(` At least ${count(tasks)} of the tasks are done.`);
	} while (part.cursor);
	return { tasks, skipped, names, countedCursor: part.counted_cursor };
}

/** @param {string} queue @param {{tasks: number, skipped: number}} result */
function retried(queue, { tasks, skipped }) {
	const rest = skipped ? ` Skipped ${count(skipped)} whose name is in use, or has been used again.` : '';
	return `Retrying ${plural(tasks, 'task')} of ${queue}.${rest}`;
}

/** @param {string} queue @param {string} task */
export function retryTask(queue, task) {
	ask({
		title: `Retry ${queue}/${task}`,
		content: h('p', 'This retries ', h('strong', '1 task'), `. ${WHAT_A_RETRY_DOES}`),
		verb: 'Retry',
		command: () => command('queue retry', queue, task),
		run: async (_, signal, report) => retried(queue, await runPass('retry', { queue, task }, signal, report)),
	});
}

/** @param {Queue} queue */
export function retryAll({ name, dead, retrying }) {
	const touched = [dead && plural(dead, 'dead task'), retrying && plural(retrying, 'retrying task')].filter(Boolean).join(' and ');
	ask({
		title: `Retry all failed tasks of ${name}`,
		content: h('p', 'This retries ', h('strong', touched), `. ${WHAT_A_RETRY_DOES} Delayed and postponed tasks keep their time.`),
		verb: 'Retry',
		command: () => command('queue retry --all', name),
		run: async (_, signal, report) => retried(name, await runPass('retry', { queue: name }, signal, report)),
	});
}

/**
 * Counts the dead tasks that have the error, or all of them, and asks about those.
 * @param {string} queue @param {string | undefined} error @param {(total: Content, countedCursor?: string) => Question} questionOf
 */
function askAboutDead(queue, error, questionOf) {
	return askAfter('Counting the dead tasks…', async (signal) => {
		const request = { queue: `${queue}.dead`, error_contains: error, count_only: true };
		const { tasks, countedCursor } = await runPass('purge_some', request, signal);
		if (!tasks) return error ? `No dead task of ${queue} has that error.` : `${queue} has no dead tasks.`;
		return questionOf(h('strong', plural(tasks, 'dead task')), countedCursor);
	});
}

/** @param {string} queue @param {string} error */
export function retryDead(queue, error) {
	return askAboutDead(queue, error, (total) => ({
		title: `Retry dead tasks of ${queue}`,
		content: [
			h('p', 'This retries ', total, ' whose error contains:'), h('pre', error),
			h('p', `It includes any that die of it before you confirm. ${WHAT_A_RETRY_DOES}`),
		],
		verb: 'Retry',
		command: () => command(`queue retry --error ${quote(error)}`, queue),
		run: async (_, signal, report) => retried(queue, await runPass('retry_some', { queue, error_contains: error }, signal, report)),
	}));
}

/** @param {string} queue @param {string} [error] By default, all dead tasks. */
export function deleteDead(queue, error) {
	return askAboutDead(queue, error, (total, cursor) => ({
		title: `Delete ${error ? '' : 'all '}dead tasks of ${queue}`,
		content: [
			h('p', 'This deletes ', total, error ? ' whose error contains:' : '.'), error && h('pre', error),
			h('p', 'It cannot be undone. Tasks that die from now on are kept.'),
		],
		mustType: queue,
		verb: 'Delete',
		command: () => command(`queue purge --dead${error ? ` --error ${quote(error)}` : ''}`, queue),
		async run(_, signal, report) {
			const { tasks } = await runPass('purge_some', { queue: `${queue}.dead`, error_contains: error, cursor }, signal, report);
			return `Deleted ${plural(tasks, 'dead task')} from ${queue}.`;
		},
	}));
}

/**
 * A task and a dead task can have the same name, and the server chooses between them. So this first checks which would go.
 * @param {string} name @param {Task} task @param {boolean} isDead
 */
export function cancel(name, { task, state, worker }, isDead) {
	ask({
		title: `Cancel ${name}/${task}`,
		content: h('p', 'This deletes ', h('strong', isDead ? '1 dead task' : '1 task'), ' and its value. It cannot be undone.',
			state === 'RUNNING' && !isDead && ` The worker ${worker} is told to stop.`),
		verb: 'Cancel task',
		dismissal: 'Keep task',
		destroys: true,
		command: () => command('queue cancel', name, task),
		async run(_, signal) {
			const current = await call('/v1/queue/task', { queue: name, task }, signal);
			if (isDead !== (current.state === 'DEAD')) {
				return `Nothing changed: ${isDead ? `${name} has a newer task named ${task}` : `${name}/${task} is dead by now`}.`;
			}
			await call('/v1/queue/cancel', { queue: name, task }, signal);
			return `Cancelled ${name}/${task}.`;
		},
	});
}

/** @param {Queue} queue */
export function purge({ name, waiting, later }) {
	ask({
		title: `Purge ${name}`,
		content: [
			h('p', 'This deletes ', h('strong', plural(toNumber(waiting) + toNumber(later), 'task')),
				' and any that arrive before you confirm. It cannot be undone. Running and dead tasks are kept.'),
			tickField('forget', 'Also forget the names and results of done tasks, so that they can run again'),
		],
		mustType: name,
		verb: 'Purge',
		command: ({ forget }) => command(forget ? 'queue purge --forget-names' : 'queue purge', name),
		async run({ forget }, signal, report) {
			const request = { queue: name, keep_done: !forget, forget_done: Boolean(forget) };
			const { tasks, names } = await runPass('purge_some', request, signal, report);
			return `Deleted ${plural(tasks, 'task')} from ${name}${names ? `, and forgot ${plural(names, 'name')} of done tasks` : ''}.`;
		},
	});
}
