// Pools: which worker owns each item, and why an item has no owner.
import { mayChange } from './access.js';
import { actionButton, ask, selectField } from './actions.js';
import { ApiError, call, read, unlessRefused } from './api.js';
import { h } from './dom.js';
import { age, command, count, duration, plural, sum, toNumber } from './format.js';
import { listPanel, listSection } from './listing.js';
import { readList, readNames, rememberList } from './lists.js';
import { cellsOf, itemsPerCell, legend } from './shard_map.js';
import { table } from './table.js';
import { timelinePanel } from './timeline.js';
import {
	answered, badges, detailPanel, figures, listAndDetail, mark, muted, nameColumn, quietZero, remainder, sessionLink, subheading,
	troubleSection, warnUnlessZero,
} from './widgets.js';

const UNSETTLED_ROWS_MAX = 10;

/** @type {Record<string, string>} */
const WHY_UNSERVED = {
	NO_WORKERS: 'the pool has no workers',
	NO_ROOM: 'all workers are full, drained, disconnected or resting',
	BEING_PLACED: 'an owner is being assigned',
	DELAYED: 'waiting for the pool’s delay',
	KEPT: 'reserved for its previous worker',
	HELD_BACK: 'held back after three failures in a row',
	NOT_SERVABLE: 'invalid name, or too many items',
	BEING_LOOKED_AT: 'this server is still loading the pool',
	OWNER_AWAY: 'its owner is away',
	START_WAIT: 'waiting for more workers',
};

/** @type {Column<Pool>[]} */
export const poolColumns = [
	['State', poolState, 'text', (pool) => -unserved(pool)],
	['Items', (pool) => count(pool.items), 'number', (pool) => toNumber(pool.items)],
];

/** @param {Query} query */
export async function poolsPage(query) {
	const { name, after } = query;
	const [pools, detail] = await Promise.all([readNames('pools', { after }), name && poolDetail(name, query)]);
	const list = listPanel('All pools', pools, {
		noun: 'pool',
		key: 'name',
		totals: (rows) => [plural(sum(rows, (pool) => pool.items), 'item'), `${count(sum(rows, unserved))} unserved`],
		columns: [nameColumn(), ...(name ? poolColumns.slice(1) : poolColumns)],
	});
	const past = name && await timelinePanel('History', { name, kind: 'item' }, (item) => item.slice(name.length + 1));
	return { command: command('pools', name), content: [listAndDetail(list, detail, 'wide-detail'), past] };
}

/** @param {Pool} pool */
export function unserved(pool) {
	return sum(pool.unserved ?? [], ({ items }) => items);
}

/** @param {Pool} pool */
function unowned(pool) {
	return unserved(pool) - toNumber(pool.unserved?.find(({ why }) => why === 'OWNER_AWAY')?.items);
}

/** @param {Pool} pool */
function poolState(pool) {
	if (pool.settings?.ends) return mark('note', 'being deleted');
	if (!pool.items) return mark('note', 'no items');
	return mark(unserved(pool) || pool.set_aside || pool.late ? 'warning' : 'good', [
		unserved(pool) ? `${count(unserved(pool))} unserved` : 'all served', pool.asked_back && `, ${count(pool.asked_back)} moving`,
		pool.set_aside && ', workers set aside', pool.late && ', workers late',
	]);
}

/** The server looks at every item to find these, so they cost as much as the whole list. @param {string} name @param {Pool} pool */
function readFailedItems(name, pool) {
	return rememberList(['failed items', name], async () => {
		const answer = await read('/v1/pool/items', { pool: name, failed: true, count: UNSETTLED_ROWS_MAX });
		return answer instanceof ApiError ? answer : [{ rows: answer.items ?? [] }, toNumber(pool.items)];
	});
}

/** @param {string} name @param {Query} query */
async function poolDetail(name, query) {
	const pool = await read('/v1/pool/describe', { name });
	if (pool instanceof ApiError) return detailPanel(name, answered(pool, () => null));
	const unsettledCount = unserved(pool) + toNumber(pool.asked_back) + toNumber(pool.offered);
	const [items, unsettled, failed] = await Promise.all([
		readList('items', { pool: name }, { prefix: query.item, after: query.items_after }),
		unsettledCount > 0 && read('/v1/pool/items', { pool: name, unsettled: true, count: UNSETTLED_ROWS_MAX }),
		readFailedItems(name, pool),
	]);
	const isNarrowed = query.item || query.items_after;
	const all = itemsPerCell(pool) > 1 ? undefined : unlessRefused(isNarrowed ? await readList('items', { pool: name }) : items);
	return detailPanel(name,
		figures({
			Items: count(pool.items),
			Workers: count(pool.workers?.length),
			Moving: quietZero(pool.asked_back),
			Preparing: pool.offered && count(pool.offered),
			Unserved: warnUnlessZero(unserved(pool)),
			Pace: pool.moves_per_minute ? `${plural(pool.moves_per_minute, 'move')}/min` : undefined,
		}),
		troubleSection('Workers set aside', pool.set_aside, 'Items failed in a row', 'Last item'),
		troubleSection('Late workers', pool.late, 'Items not given back', 'Last item'),
		h('div.map', shardMap(pool, all?.next ? undefined : all?.rows)),
		unsettled && answered(unsettled, ({ items: rows = [] }) => [
			subheading('Moving or unserved'), table(rows, 'item', itemColumns(pool)), remainder(rows.length, unsettledCount),
		]),
		answered(failed, ({ rows }) => rows.length > 0 && [subheading('Recent errors'), table(rows, 'item', itemColumns(pool))]),
		listSection('Items', items, {
			id: 'items', noun: 'item', key: 'item', prefix: 'item', columns: itemColumns(pool),
			words: ({ item, worker, error }) => [item, worker, error],
		}));
}

/** @param {Pool} pool @param {Item[]} [items] */
function shardMap(pool, items) {
	/** An extra row, without a name, has the items without an owner. @type {PoolWorker} */
	const nobody = { name: '', session: '', items: String(unowned(pool)), has_left: true };
	const mayDrain = mayChange(pool.name);
	return listSection('Shard map', { rows: pool.workers ?? [] }, {
		id: 'workers',
		noun: 'worker',
		key: 'session',
		words: ({ name }) => [name],
		tools: legend(pool),
		lastRow: unowned(pool) ? nobody : undefined,
		columns: [
			['Worker', (worker) => (worker.name ? workerName(worker) : mark('warning', 'unassigned')), 'name', ({ name }) => name],
			['Owns', (worker) => [count(worker.items), worker.name && muted(` of ${count(worker.capacity)}`)], 'number',
				(worker) => toNumber(worker.items)],
			['Load', (worker) => pool.weighted_items && worker.name && count(worker.load), 'number', (worker) => toNumber(worker.load)],
			['Items', (worker) => [cellsOf(pool, worker, items), !worker.name && reasons(pool)], 'wrap'],
			['Actions', (worker) => mayDrain && !worker.has_left
				&& actionButton(worker.is_drained ? 'Undo drain…' : 'Drain…', worker.name, () => drain(pool, worker)), 'actions'],
		],
	});
}

/** @param {PoolWorker} worker */
function workerName({ name, session, weight = 1, ...worker }) {
	return [
		sessionLink(session, name),
		badges(weight > 1 && `weight ${weight}`, worker.is_away && 'away', worker.probation_ms && 'on probation',
			worker.is_drained && 'drained', worker.has_left && 'left', worker.lacks_permission && 'no permission'),
	];
}

/** @param {Pool} pool */
function reasons(pool) {
	const counts = pool.unserved?.filter(({ why }) => why !== 'OWNER_AWAY');
	return counts?.map(({ why, items }) => h('div.muted', `${plural(items, 'item')}: ${WHY_UNSERVED[why] ?? why}`));
}

/** @param {Item} item */
function itemState({ next, late, why, for_ms: waitMs, offered_to: offeredTo }) {
	if (why) return mark('warning', [WHY_UNSERVED[why] ?? why, waitMs && ` (${duration(waitMs)} left)`]);
	if (!next) return offeredTo ? mark('note', `being prepared by ${offeredTo}`) : muted('assigned');
	const text = next === '-' ? 'being recalled' : `moving to ${next}`;
	return late ? mark('warning', `${text}, not released for over a minute`) : mark('note', text);
}

/** @param {Pool} pool @returns {Column<Item>[]} */
function itemColumns(pool) {
	const workers = (mayChange(pool.name) && pool.workers || []).filter((worker) => !worker.has_left && !worker.is_drained);
	/** @param {Item} item */
	function moveButton(item) {
		const targets = workers.filter(({ name }) => name !== item.worker);
		return item.worker && targets.length > 0 && actionButton('Move…', item.item, () => move(pool, item, targets));
	}
	return [
		['Item', 'item', 'name'],
		['Owner', 'worker'],
		['State', itemState, 'wrap', ({ why, next }) => why ?? (next ? 'moving' : 'served')],
		['Last error', ({ error, error_age_ms: ageMs }) => error && [error, muted(` (${duration(ageMs)} ago)`)], 'error',
			({ error }) => error ?? ''],
		['Weight', ({ weight = 1 }) => pool.weighted_items && count(weight), 'number', ({ weight = 1 }) => weight],
		['Age', (item) => item.worker && age(item), 'number', (item) => toNumber(item.age_ms)],
		['Token', 'token', 'number'],
		['Actions', moveButton, 'actions'],
	];
}

/** @param {Pool} pool @param {Item} item @param {PoolWorker[]} targets */
function move({ name: pool }, { item, worker }, targets) {
	ask({
		title: `Move ${pool}/${item}`,
		content: [
			h('p', 'This moves ', h('strong', '1 item'), `. The new owner gets it once ${worker} has given it back.`),
			selectField('to', 'New owner', targets.map(({ name, items, capacity }) =>
				[name, `${name}, which owns ${count(items)} of ${count(capacity)}`])),
		],
		verb: 'Move',
		command: ({ to }) => command('pool move', pool, item, to),
		async run({ to }, signal) {
			await call('/v1/pool/move', { pool, item, to }, signal);
			return `Moving ${pool}/${item} to ${to}.`;
		},
	});
}

/** @param {Pool} pool @param {PoolWorker} worker */
function drain({ name: pool }, { name: worker, items, is_drained: undo }) {
	ask({
		title: undo ? `Undo the drain of ${worker}` : `Drain ${worker}`,
		content: undo
			? h('p', `${worker} gets items of ${pool} again. Its share is recalled from the other workers.`)
			: h('p', 'This recalls ', h('strong', plural(items, 'item')), ` from ${worker} and assigns it no new ones. `,
				'An item stays unassigned if no other worker has room for it.'),
		verb: undo ? 'Undo drain' : 'Drain',
		command: () => command(undo ? 'pool drain --undo' : 'pool drain', pool, worker),
		async run(_, signal) {
			await call('/v1/pool/drain', { pool, worker, undo }, signal);
			return undo ? `Stopped draining ${worker}.` : `Draining ${worker}.`;
		},
	});
}
