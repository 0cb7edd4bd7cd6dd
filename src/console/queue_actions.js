// Actions on a queue and its tasks.
import { act, ask } from './actions.js';
import { call } from './api.js';
import { h } from './dom.js';
import { command, count, plural, toNumber } from './format.js';

/** This asks nothing first, because it loses nothing and is undone with one click. @param {string} name @param {boolean} paused */
export function setPaused(name, paused) {
	return act(async () => {
		await call('/v1/queue/update', { name, settings: { paused } });
		return paused ? `Paused ${name}. Running tasks continue.` : `Resumed ${name}.`;
	});
}

/** @param {'purge' | 'retry'} verb @param {object} request @param {AbortSignal} signal @param {(text: string) => void} report */
async function runPass(verb, request, signal, report) {
	let tasks = 0, skipped = 0, cursor = '';
	do {
		const part = await call(`/v1/queue/${verb}${cursor ? '_more' : ''}`, { ...request, in_parts: true, cursor }, signal);
		tasks += toNumber(part.tasks);
		skipped += toNumber(part.skipped);
		cursor = part.cursor ?? '';
		report(` At least ${count(tasks)} of the tasks are done.`);
	} while (cursor);
	return { tasks, skipped };
}

/** @param {Queue} queue @param {string} [task] By default, all dead and failed ones. */
export function retry({ name, dead, later }, task) {
	const touched = task ? h('strong', '1 task') : [
		h('strong', plural(dead, 'dead task')), later && ` and up to ${plural(later, 'failed task')} not yet due`,
	];
	ask({
		title: task ? `Retry ${name}/${task}` : `Retry all failed tasks of ${name}`,
		content: h('p', 'This retries ', touched, '. A retried task is ready at once, and its failures count from zero again.'),
		verb: 'Retry',
		command: () => command(task ? 'queue retry' : 'queue retry --all', name, task),
		async run(_, signal, report) {
			const { tasks, skipped } = await runPass('retry', { queue: name, task }, signal, report);
			return `Retrying ${plural(tasks, 'task')} of ${name}.${skipped ? ` Skipped ${count(skipped)} in use.` : ''}`;
		},
	});
}

/**
 * A task and a dead task can have the same name, and the server chooses between them. So this first checks which would go.
 * @param {Queue} queue @param {Task} task @param {boolean} isDead
 */
export function cancel({ name }, { task, state, worker }, isDead) {
	ask({
		title: `Cancel ${name}/${task}`,
		content: h('p', 'This deletes ', h('strong', isDead ? '1 dead task' : '1 task'), ' and its payload. It cannot be undone.',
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

/** @param {Queue} queue @param {boolean} areDead */
export function purge({ name, waiting, later, dead }, areDead) {
	const noun = areDead ? 'dead task' : 'task';
	const total = areDead ? dead : toNumber(waiting) + toNumber(later);
	ask({
		title: areDead ? `Purge all dead tasks of ${name}` : `Purge ${name}`,
		content: h('p', 'This deletes ', h('strong', plural(total, noun)), ' and any that arrive before you confirm. It cannot be undone.',
			!areDead && ' Running and dead tasks are kept.'),
		mustType: name,
		verb: 'Purge',
		command: () => command(areDead ? 'queue purge --dead' : 'queue purge', name),
		async run(_, signal, report) {
			const { tasks } = await runPass('purge', { queue: areDead ? `${name}.dead` : name }, signal, report);
			return `Deleted ${plural(tasks, noun)} from ${name}.`;
		},
	});
}
