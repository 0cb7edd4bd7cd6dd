// Schedules: their past, skipped and next runs.
import { mayChange } from './access.js';
import { act, actionButton, ask } from './actions.js';
import { addressOf } from './address.js';
import { ApiError, call, read } from './api.js';
import { h } from './dom.js';
import { command, count, exactDuration, sum, time, toNumber } from './format.js';
import { listPanel } from './listing.js';
import { readNames } from './lists.js';
import { table } from './table.js';
import { timelinePanel } from './timeline.js';
import {
	answered, detailPanel, facts, link, listAndDetail, mark, muted, nameColumn, quietZero, subheading, taskLink, valuePreview,
} from './widgets.js';

/** @type {Record<string, string>} */
const CAUSES = {
	MISSED: 'a later run was due too',
	TOO_LATE: 'too late',
	OVERLAP: 'the run before was not finished',
	RESTORE: 'due before a restore',
	NO_PERMISSION: 'a permission is missing',
	NO_SPACE: 'the quota is used up',
	QUEUE_FULL: 'the queue is full',
	NO_QUEUE: 'the queue cannot be declared',
	NOT_STARTED: 'no worker started it in time',
};

/** @type {Column<Schedule>[]} */
const COLUMNS = [
	['State', stateOf, 'short'],
	['Next run', ({ next }) => runTime(next?.[0]), 'text', ({ next }) => toNumber(next?.[0]?.time_ms)],
	['Last run', ({ last }) => runTime(last), 'text', ({ last }) => toNumber(last?.time_ms)],
	['Outcome', outcomeOf, 'short'],
	['Expression', ({ settings }) => h('code', settings.expression)],
	['Skipped', (schedule) => quietZero(skippedBy(schedule)), 'number', skippedBy],
];

/** @param {Query} query */
export async function schedulesPage({ name, after }) {
	const [schedules, detail] = await Promise.all([readNames('schedules', { after }), name && scheduleDetail(name)]);
	const columns = [nameColumn(), ...(name ? COLUMNS.slice(0, 1) : COLUMNS)];
	const list = listPanel('All schedules', schedules, { noun: 'schedule', key: 'name', columns });
	const runs = name && await timelinePanel('Runs and changes', { name, kind: 'schedule' });
	return { command: command('schedules', name), content: [listAndDetail(list, detail, 'wide-detail'), runs] };
}

/** @param {Schedule} schedule */
function skippedBy({ skipped = [] }) {
	return sum(skipped, (each) => each.count);
}

/** @param {ScheduleTime} [run] */
function runTime(run) {
	return run ? h('span', { title: run.local }, time(run.time_ms), run.note && muted(` (${run.note})`)) : muted('–');
}

/** @param {Schedule} schedule */
function outcomeOf({ last_task: task, last_run: run }) {
	return task && taskLink(task, run?.state?.toLowerCase());
}

/** @param {Schedule} schedule */
function stateOf(schedule) {
	if (schedule.settings.paused) return mark('warning', 'paused');
	if (schedule.is_closed) return mark('note', 'closed');
	if (schedule.ahead_until) return mark('warning', 'ahead');
	if (schedule.obstacle || schedule.fault) return mark('warning', 'blocked');
	if (toNumber(schedule.failed_in_a_row) >= 2) return mark('warning', 'failing');
	if (toNumber(schedule.skipped_in_a_row) >= 3) return mark('warning', 'skipping');
	return schedule.overdue_since ? mark('warning', 'overdue') : 'active';
}

/** @param {string} name */
async function scheduleDetail(name) {
	const schedule = await read('/v1/schedule/describe', { name, next_runs: 5 });
	if (schedule instanceof ApiError) return detailPanel(name, answered(schedule, () => null));
	const { settings, obstacle } = schedule;
	const timeLimit = (ms = '0') => (toNumber(ms) ? exactDuration(ms) : muted('no limit'));
	return detailPanel(name,
		subheading('Settings', mayChange(name) && [
			actionButton(settings.paused ? 'Resume' : 'Pause', name, () => setPaused(name, !settings.paused)),
			actionButton('Run now…', name, () => runNow(schedule)),
		]),
		facts({
			State: stateOf(schedule),
			Problem: schedule.is_suspended
				? `${schedule.queue_setter}, who chose the queue, may not read the value. A user who may read it can take the schedule over.`
				: schedule.fault ?? (obstacle && (CAUSES[obstacle] ?? obstacle)),
			'Waits for': schedule.blocking_task && taskLink(schedule.blocking_task),
			Expression: [h('code', settings.expression), ` in ${settings.time_zone}`],
			Queue: link(addressOf('queues', { name: settings.queue }), settings.queue),
			Value: valuePreview(settings.value, schedule.values_hidden),
			'Put within': timeLimit(settings.late_max_ms),
			'Start within': timeLimit(settings.start_within_ms),
			Overlap: settings.allow_overlap ? 'allowed' : 'skipped',
			Creator: schedule.creator,
			Runs: count(schedule.runs),
			'Last run': runTime(schedule.last_run?.time ?? schedule.last),
			Outcome: outcomeOf(schedule),
			'Next runs': schedule.next?.map((run) => h('div', runTime(run))),
			'Last skip': schedule.last_skipped && runTime(schedule.last_skipped),
		}),
		table(schedule.skipped, 'cause', [
			['Skipped because', ({ cause }) => CAUSES[cause] ?? cause],
			['Runs', (each) => count(each.count), 'number'],
		]));
}

/** @param {string} name @param {boolean} paused */
function setPaused(name, paused) {
	return act(async () => {
		await call('/v1/schedule/update', { name, settings: { paused } });
		return paused ? `Paused ${name}. The runs of the pause will not be made up.` : `Resumed ${name}.`;
	});
}

/** @param {Schedule} schedule */
function runNow({ name, settings }) {
	ask({
		title: `Run ${name} now`,
		content: h('p', 'This puts ', h('strong', '1 task'), ` into ${settings.queue}. The regular runs stay as they are.`),
		verb: 'Run',
		command: () => command('schedule run', name),
		run: async (_, signal) => `Put the task ${(await call('/v1/schedule/run', { name }, signal)).task}.`,
	});
}
