// What a session has. Its description lists only locks and elections. Pool items, tasks and memberships are keys on its lease.
import { mayUseSession } from './access.js';
import { RARE_READ_MS, read, readRarely, unlessRefused } from './api.js';
import { decodeUtf8, escapeBytes } from './bytes.js';
import { count, hex, plural, sum, toNumber } from './format.js';
import { readList } from './lists.js';

const OWNED_PREFIX = '/.conclave/owned/';
const WORKERS_SUFFIX = '.workers';
const CLAIMS_LISTED_MAX = 1000;
const POOLS_DESCRIBED_MAX = 50;

/** Tells the items of pools from the tasks of queues. */
export async function readPools() {
	return unlessRefused(await readList('pools', {}, { keptMsMin: RARE_READ_MS }))?.rows ?? [];
}

/** For a monitor, who may not read the keys of leases. Each pool counts the items of its workers. @param {Pool[]} pools */
export async function readWorkers(pools) {
	const described = await Promise.all(pools.slice(0, POOLS_DESCRIBED_MAX).map(({ name }) => readRarely('/v1/pool/describe', { name })));
	return described.flatMap((pool) => unlessRefused(pool) ?? []);
}

/**
 * @param {Session} session With its claims. @param {Pool[]} pools With their workers, if the user may not use the session.
 * @returns {Promise<Holdings>}
 */
export async function readHoldings(session, pools) {
	const { session: id, claims = [] } = session;
	const lease = mayUseSession(session) ? unlessRefused(await read('/v3/lease/timetolive', { ID: id, keys: true })) : undefined;
	const rows = claims.map(holdingOfClaim);
	if (!lease) {
		return { isPartial: true, rows: [...rows, ...pools.flatMap((pool) => holdingsInPool(pool, id))] };
	}
	const poolNames = new Set(pools.map(({ name }) => name));
	const claimed = new Set(claims.map(({ name }) => name));
	const suffix = `/${hex(id)}`;
	for (const bytes of (lease.keys ?? []).map(atob)) {
		const key = decodeUtf8(bytes);
		const lock = key?.endsWith(suffix) && key.slice(0, -suffix.length);
		if (lock && claimed.has(lock)) continue;
		// The description lists only the first claims.
		const isUnlistedClaim = lock && claims.length >= CLAIMS_LISTED_MAX;
		rows.push(isUnlistedClaim ? { kind: 'claim', name: lock, page: 'locks', entry: lock } : holdingOfKey(bytes, poolNames));
	}
	return { isPartial: false, rows };
}

/** @param {Claim} claim @returns {Holding} */
function holdingOfClaim({ kind, name, token, granted }) {
	if (kind === 'ELECTION') return { kind: granted ? 'leadership' : 'campaign', name, token, page: 'elections', entry: name };
	return { kind: granted ? 'lock' : 'awaited lock', name, token, page: 'locks', entry: name };
}

/**
 * Any key with a lease is a member of the group before its last slash.
 * @param {string} bytes @param {Set<string>} pools @returns {Holding}
 */
function holdingOfKey(bytes, pools) {
	const key = decodeUtf8(bytes) ?? '';
	const isOwned = key.startsWith(OWNED_PREFIX);
	const name = isOwned ? key.slice(OWNED_PREFIX.length) : key;
	const parent = name.slice(0, Math.max(0, name.lastIndexOf('/')));
	if (!parent) return { kind: 'key', name: escapeBytes(bytes), page: 'keys', entry: escapeBytes(bytes) };
	if (isOwned) return { name, entry: parent, ...(pools.has(parent) ? { kind: 'item', page: 'pools' } : { kind: 'task', page: 'queues' }) };
	const pool = parent.endsWith(WORKERS_SUFFIX) && parent.slice(0, -WORKERS_SUFFIX.length);
	return { kind: 'membership', name, ...(pool && pools.has(pool) ? { page: 'pools', entry: pool } : { page: 'groups', entry: parent }) };
}

/** @param {Pool} pool @param {string} session @returns {Holding[]} */
function holdingsInPool({ name, workers = [] }, session) {
	return workers.filter((worker) => worker.session === session && worker.items).map(({ items }) =>
		({ kind: 'item', name: `${name} (${count(items)})`, page: 'pools', entry: name, amount: toNumber(items) }));
}

/** Returns texts such as "2 locks" and "51 items". @param {Holding[]} holdings */
export function countByKind(holdings) {
	return [...new Set(holdings.map(({ kind }) => kind))].map((kind) =>
		plural(sum(holdings.filter((holding) => holding.kind === kind), ({ amount = 1 }) => amount), kind));
}
