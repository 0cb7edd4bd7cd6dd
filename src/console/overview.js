// The first page: what is wrong, the last hour, the servers, and what is waiting for something.
import { isRoot, seesAll } from './access.js';
import { addressOf } from './address.js';
import { ApiError, RARE_READ_MS, read, readRarely, returnFailure, unlessRefused } from './api.js';
import { remember } from './cache.js';
import { chartsPanel } from './charts.js';
import { h } from './dom.js';
import { findingsPanel } from './findings.js';
import { command, count, size, sum, time, toNumber } from './format.js';
import { readNames } from './lists.js';
import { lockColumns, readContendedLocks } from './locks.js';
import { fieldsOfLine, readLog } from './log.js';
import { keptMsFor } from './pace.js';
import { poolColumns, unserved } from './pools.js';
import { queueColumns } from './queues.js';
import { scopeName, scopePrefix } from './scope.js';
import { serversPanel } from './servers.js';
import { breakable, table } from './table.js';
import { answered, empty, figures, link, muted, panel } from './widgets.js';

const EXCERPT_ROWS_MAX = 5;
const NOTABLE_INFO_EVENTS = ['leader_changed', 'member_back', 'owner_expired'];

export async function overviewPage() {
	const isOfCluster = seesAll() && !scopeName();
	const [status, log, history, spaces] = await Promise.all([
		read('/v1/cluster/status'),
		isOfCluster && isRoot() && readLog(),
		isOfCluster && readRarely('/v1/monitoring/history'),
		scopeName() ? readRarely('/v1/namespace/list', { serializable: true }) : undefined,
	]);
	const team = unlessRefused(spaces)?.namespaces?.find(({ name }) => name === scopeName());
	const cluster = unlessRefused(status);
	// These need a quorum. Without one they would fail the refresh just when the status matters most.
	const unavailable = status instanceof ApiError ? status : new ApiError('Unavailable without a quorum');
	const [diagnosis, locks, pools, queues] = cluster?.has_quorum ? await readWork() : [unavailable, unavailable, unavailable, unavailable];
	const content = [
		findingsPanel(status, diagnosis),
		cluster && usage(isOfCluster ? clusterFigures(cluster) : teamFigures(team), unlessRefused(locks), unlessRefused(queues)),
		history && chartsPanel(history),
		cluster && isOfCluster && serversPanel(cluster),
		h('div.columns',
			excerpt('Locks with waiters', 'locks', locks, lockColumns, (lock) => toNumber(lock.owner?.age_ms), { waited: 'yes', sort: '-age' }),
			excerpt('Queues', 'queues', queues, queueColumns.slice(0, 4), queueUrgency),
			excerpt('Pools', 'pools', pools, poolColumns, unserved),
			log && panel('Recent events', link(addressOf('log'), 'View log'), answered(log, recentEvents))),
	];
	return { command: command('doctor'), content };
}

/** A failing queue comes before any backlog. @param {Queue} queue */
function queueUrgency({ failing_for_ms: failingMs, waiting, retrying, dead }) {
	return failingMs ? Number.MAX_SAFE_INTEGER : toNumber(waiting) + toNumber(retrying) + toNumber(dead);
}

/** The server looks at every lock for this, so it is read rarely, even if it fails. */
function readWork() {
	return remember(['overview', scopeName()], () => Promise.all([
		read('/v1/monitoring/diagnose', { prefix: scopePrefix() }).catch(returnFailure),
		readContendedLocks().catch(returnFailure),
		readNames('pools').catch(returnFailure),
		readNames('queues').catch(returnFailure),
	]), (_, tookMs) => keptMsFor({ tookMs, keptMsMin: RARE_READ_MS }));
}

/** @template Row @param {List<Row> | undefined} list @param {(row: Row) => Amount} amountOf */
function total(list, amountOf) {
	return list ? `${count(sum(list.rows, amountOf))}${list.next ? '+' : ''}` : muted('unknown');
}

/** @param {Amount} amount @param {Amount} most @param {(amount: Amount) => string} format */
function share(amount, most, format) {
	return [format(amount), toNumber(most) > 0 && h('small.muted', ` of ${format(most)}`)];
}

/** @param {ClusterStatus} cluster */
function clusterFigures({ servers = [], usage = {}, has_quorum: hasQuorum }) {
	return {
		// A server without a quorum may be the one that is cut off.
		[hasQuorum ? 'Servers up' : 'Servers in reach']: share(servers.filter((server) => !server.is_down).length, servers.length, count),
		'Cluster data': share(usage.memory_bytes, usage.quota_bytes, size),
		'Cluster sessions': count(usage.sessions),
	};
}

/** A user without a namespace has only the figures of the lists. @param {Namespace} [team] @returns {Record<string, Content>} */
function teamFigures(team) {
	const { usage = {}, limits = {} } = team ?? {};
	return {
		Data: team && share(usage.stored_bytes, limits.stored_bytes, size),
		Sessions: team && share(usage.sessions, limits.sessions, count),
	};
}

/** @param {Record<string, Content>} first @param {List<LockState>} [locks] @param {List<Queue>} [queues] */
function usage(first, locks, queues) {
	return h('div.panel', figures({
		...first,
		'Lock waiters': total(locks, (lock) => lock.waiting),
		'Waiting tasks': total(queues, (queue) => queue.waiting),
		'Retrying tasks': total(queues, (queue) => queue.retrying),
		'Dead tasks': total(queues, (queue) => queue.dead),
	}));
}

/**
 * The few entries of another page that most need a look.
 * @template {Named} Row
 * @param {string} title @param {string} page @param {List<Row> | ApiError} list @param {Column<Row>[]} columns
 * @param {(row: Row) => number} urgency @param {Query} [query] Selects the same entries on that page.
 */
function excerpt(title, page, list, columns, urgency, query) {
	const all = unlessRefused(list);
	const more = all && all.rows.length > EXCERPT_ROWS_MAX && ` ${count(all.rows.length)}${all.next ? '+' : ''}`;
	return panel(title, link(addressOf(page, query), ['View all', more]), answered(list, ({ rows }) =>
		table(rows.toSorted((a, b) => urgency(b) - urgency(a)).slice(0, EXCERPT_ROWS_MAX), 'name',
			[['Name', ({ name }) => link(addressOf(page, { name }), breakable(name)), 'name'], ...columns],
			empty(`No ${title.toLowerCase()}.`))));
}

/** @param {LogLine[]} lines */
function recentEvents(lines) {
	const notable = lines.filter(({ level, event }) => event !== 'audit' && (level !== 'info' || NOTABLE_INFO_EVENTS.includes(event)));
	return table(notable.slice(-EXCERPT_ROWS_MAX).reverse(), 'number', [
		['Time', (line) => muted(time(line.time_ms)), 'short'],
		['Event', (line) => [line.text, fieldsOfLine(line, ['name', 'reason'])]],
	], empty('No recent events on this server.'));
}
