// Pools: which worker owns each item, and why an item has no owner.
import { actionButton, ask, selectField } from './actions.js';
import { ApiError, call, read } from './api.js';
import { h } from './dom.js';
import { age, command, count, duration, plural, toNumber } from './format.js';
import { cellsOf, ITEM_CELLS_MAX, itemsPerCell, legend } from './shard_map.js';
import {
	answered, detailPanel, empty, entryTable, figures, filterField, listAndDetail, mark, muted, PAGE_SIZE, pager, panel,
	quietZero, remainder, sessionLink, subheading, table, warnUnlessZero,
} from './widgets.js';

const UNSETTLED_ROWS_MAX = 10;

/** @type {Record<string, string>} */
const WHY_UNSERVED = {
	NO_WORKERS: 'nobody serves the pool',
	NO_ROOM: 'no worker has room',
	BEING_PLACED: 'an owner is being assigned',
	DELAYED: 'the pool’s delay is running',
	KEPT: 'reserved for its previous worker',
	HELD_BACK: 'three workers in a row died with it',
	NOT_SERVABLE: 'an invalid name, or too many items',
	BEING_LOOKED_AT: 'this server is still loading the pool',
};

/** @type {Column<Pool>[]} */
export const poolColumns = [['State', poolState], ['Items', (pool) => count(pool.items), 'number']];

/** @param {Query} query */
export async function poolsPage(query) {
	const { name, after } = query;
	const [answer, detail] = await Promise.all([read('/v1/pool/list', { after, count: PAGE_SIZE }), name && poolDetail(name, query)]);
	const list = panel('All pools', null, answered(answer, ({ pools, more }) =>
		entryTable('pools', pools, more, name ? poolColumns.slice(1) : poolColumns)));
	return { command: command('pools', name), content: listAndDetail(list, detail, 'wide-detail') };
}

/** @param {Pool} pool */
function unowned({ unserved = [] }) {
	return unserved.reduce((sum, { items }) => sum + toNumber(items), 0);
}

/** @param {Pool} pool */
function poolState(pool) {
	if (pool.settings?.ends) return mark('note', 'being deleted');
	if (!pool.items) return mark('note', 'no items');
	const moving = pool.asked_back && `, ${count(pool.asked_back)} moving`;
	return unowned(pool) ? mark('warning', [`${count(unowned(pool))} without an owner`, moving]) : mark('good', ['all served', moving]);
}

/** Reads every item of a pool that is small enough to have a cell for each. @param {string} pool */
async function readAllItems(pool) {
	/** @type {Item[]} */
	const items = [];
	while (items.length < ITEM_CELLS_MAX) {
		const page = await read('/v1/pool/items', { pool, after: items.at(-1)?.item });
		if (page instanceof ApiError) return undefined;
		items.push(...(page.items ?? []));
		if (!page.more) break;
	}
	return items;
}

/** The call takes no prefix, so this starts just before the prefix and cuts off the rest. @param {string} pool @param {Query} query */
async function readItemPage(pool, { item: prefix = '', from }) {
	const start = prefix.replace(/.$/su, (last) => `${String.fromCodePoint((last.codePointAt(0) || 1) - 1)}\u{10ffff}`);
	const page = await read('/v1/pool/items', { pool, after: from ?? start, count: PAGE_SIZE });
	if (page instanceof ApiError) return page;
	const items = (page.items ?? []).filter(({ item }) => item.startsWith(prefix));
	return { items, more: page.more && items.at(-1) === page.items?.at(-1) };
}

/** @param {string} name @param {Query} query */
async function poolDetail(name, query) {
	const pool = await read('/v1/pool/describe', { name });
	if (pool instanceof ApiError) return detailPanel(name, answered(pool, () => null));
	const unsettledCount = unowned(pool) + toNumber(pool.asked_back);
	const [all, unsettled, page] = await Promise.all([
		itemsPerCell(pool) === 1 ? readAllItems(name) : undefined,
		unsettledCount > 0 && read('/v1/pool/items', { pool: name, unsettled: true, count: UNSETTLED_ROWS_MAX }),
		readItemPage(name, query),
	]);
	return detailPanel(name,
		figures({
			Items: count(pool.items),
			Workers: count(pool.workers?.length),
			Moving: quietZero(pool.asked_back),
			'Without an owner': warnUnlessZero(unowned(pool)),
		}),
		subheading('Shard map', legend(pool)),
		workerTable(pool, all),
		unsettled && answered(unsettled, ({ items = [] }) => [
			subheading('Moving or without an owner'), itemTable(pool, items), remainder(items.length, unsettledCount),
		]),
		subheading('Items', filterField('Item prefix', 'item', 'from')),
		answered(page, ({ items, more }) => [
			itemTable(pool, items) ?? empty(query.item ? `No items start with “${query.item}”.` : 'This pool has no items.'),
			pager(more && items.at(-1)?.item, 'from'),
		]));
}

/** @param {Pool} pool @param {Item[]} [items] */
function workerTable(pool, items) {
	/** An extra row, without a name, has the items without an owner. @type {PoolWorker} */
	const nobody = { name: '', session: '', items: String(unowned(pool)), has_left: true };
	return h('div.map', table([...(pool.workers ?? []), ...(unowned(pool) ? [nobody] : [])], 'session', [
		['Worker', (worker) => (worker.name ? workerName(worker) : mark('warning', 'no owner')), 'short'],
		['Owns', (worker) => [count(worker.items), worker.name && muted(` of ${count(worker.capacity)}`)], 'number'],
		['Items', (worker) => [cellsOf(pool, worker, items), !worker.name && reasons(pool)]],
		['Actions', (worker) => !worker.has_left
			&& actionButton(worker.is_drained ? 'Undo drain…' : 'Drain…', worker.name, () => drain(pool, worker)), 'actions'],
	], empty('Nobody serves this pool.')));
}

/** @param {PoolWorker} worker */
function workerName({ name, session, weight = 1, is_drained: isDrained, has_left: hasLeft }) {
	const remarks = [weight > 1 && `weight ${weight}`, isDrained && 'drained', hasLeft && 'has left'];
	return [sessionLink(session, name), remarks.map((remark) => remark && h('span.badge', remark))];
}

/** @param {Pool} pool */
function reasons({ unserved = [] }) {
	return unserved.map(({ why, items }) => h('div.muted', `${plural(items, 'item')}: ${WHY_UNSERVED[why] ?? why}`));
}

/** @param {Item} item */
function itemState({ worker, next, late, why = '', for_ms: waitMs }) {
	if (!worker) return mark('warning', [WHY_UNSERVED[why] ?? why, waitMs && `, next try in ${duration(waitMs)}`]);
	if (!next) return muted('served');
	const text = next === '-' ? 'being recalled' : `moving to ${next}`;
	return late ? mark('warning', `${text}, not given back for over a minute`) : mark('note', text);
}

/** @param {Pool} pool @param {Item[]} items */
function itemTable(pool, items) {
	const workers = (pool.workers ?? []).filter((worker) => !worker.has_left && !worker.is_drained);
	/** @param {Item} item */
	function moveButton(item) {
		const targets = workers.filter(({ name }) => name !== item.worker);
		return item.worker && targets.length > 0 && actionButton('Move…', item.item, () => move(pool, item, targets));
	}
	return table(items, 'item', [
		['Item', 'item'],
		['Owner', 'worker'],
		['State', itemState],
		['For', (item) => item.worker && age(item), 'number'],
		['Token', 'token', 'number'],
		['Actions', moveButton, 'actions'],
	]);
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
			return `${pool}/${item} is moving to ${to}.`;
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
				'An item stays without an owner if no other worker has room for it.'),
		verb: undo ? 'Undo drain' : 'Drain',
		command: () => command(undo ? 'pool drain --undo' : 'pool drain', pool, worker),
		async run(_, signal) {
			await call('/v1/pool/drain', { pool, worker, undo }, signal);
			return undo ? `${worker} gets items again.` : `${worker} is being drained.`;
		},
	});
}
