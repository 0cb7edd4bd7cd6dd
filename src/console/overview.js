// The first page: whether the cluster is well, and what is waiting for something.
import { act, actionButton } from './actions.js';
import { addressOf } from './address.js';
import { ApiError, call, read, settings, unlessRefused } from './api.js';
import { h } from './dom.js';
import { capitalize, command, count, duration, plural, size, time, toNumber } from './format.js';
import { lockColumns } from './locks.js';
import { fieldsOfLine, readLog } from './log.js';
import { poolColumns } from './pools.js';
import { queueColumns } from './queues.js';
import { answered, empty, figures, link, mark, muted, PAGE_SIZE, panel, quietZero, table } from './widgets.js';

const ROWS_MAX = 6;
const CERTIFICATE_WARNING_MS = 30 * 86400 * 1000;
const NOTABLE_INFO_EVENTS = ['leader_changed', 'member_back', 'owner_expired'];

export async function overviewPage() {
	const [status, log] = await Promise.all([read('/v1/cluster/status'), readLog()]);
	// Lists need a quorum. Without one they would fail the refresh just when the status matters most.
	const noQuorum = new ApiError('This cannot be read without a quorum');
	const [locks, pools, queues] = unlessRefused(status)?.has_quorum
		? await Promise.all([
			read('/v1/lock/list', { only_waited_for: true, count: PAGE_SIZE }).catch(keepStatusVisible),
			read('/v1/pool/list').catch(keepStatusVisible),
			read('/v1/queue/list').catch(keepStatusVisible),
		])
		: [noQuorum, noQuorum, noQuorum];
	const content = answered(status, (cluster) => [
		findings(cluster),
		usage(cluster, unlessRefused(locks)),
		servers(cluster),
		h('div.columns',
			panel('Locks with waiters', link(addressOf('locks', { waited: 'yes' }), 'Show all'), answered(locks, (list) =>
				excerpt('locks', list.locks, lockColumns, (lock) => toNumber(lock.owner?.age_ms)))),
			panel('Lately', link(addressOf('log'), 'Show the log'), answered(log, lately)),
			panel('Pools', link(addressOf('pools'), 'Show all'), answered(pools, (list) =>
				excerpt('pools', list.pools, poolColumns, (pool) => pool.unserved?.length ?? 0))),
			panel('Queues', link(addressOf('queues'), 'Show all'), answered(queues, (list) =>
				excerpt('queues', list.queues, queueColumns, (queue) => toNumber(queue.waiting) + toNumber(queue.dead))))),
	]);
	return { command: command('status'), content };
}

/** The quorum can be lost between two calls. Overload and the need to log in still fail the refresh. @param {unknown} error */
function keepStatusVisible(error) {
	if (error instanceof ApiError && !error.needsLogin && !error.retryAfterMs) return error;
	throw error;
}

/** @param {ClusterStatus} cluster */
function findings({ findings = [], failures_tolerated: spare = 0 }) {
	const isWell = findings.every(({ severity }) => severity === 'note');
	const margin = spare ? `${plural(spare, 'server')} may fail.` : 'No server may fail.';
	return h('div.findings',
		isWell && h('div.banner.good', h('p', mark('good', h('strong', 'All is well.')), ` ${margin}`)),
		findings.map(({ severity, text, what_to_do: advice = '' }) => h(`div.banner.${severity}`,
			h('p', mark(severity, h('strong', `${capitalize(severity)}: ${text}.`))),
			h('p', advice.split('`').map((part, index) => (index % 2 ? h('code', part) : part))))));
}

/** @param {ClusterStatus} cluster @param {LockList} [waited] */
function usage({ servers = [], usage = {} }, waited) {
	const waiters = (waited?.locks ?? []).reduce((sum, lock) => sum + toNumber(lock.waiting), 0);
	const quota = usage.quota_bytes;
	return h('div.panel', figures({
		'Servers up': [count(servers.filter((server) => !server.is_down).length), h('small.muted', ` of ${servers.length}`)],
		Memory: [size(usage.memory_bytes), quota && h('small.muted', ` of ${size(quota)}`)],
		Sessions: count(usage.sessions),
		'Waiting for locks': waited ? `${count(waiters)}${waited.more ? '+' : ''}` : muted('unknown'),
	}));
}

/** @param {ClusterStatus} cluster */
function servers(cluster) {
	const unknown = muted('–');
	// Only the leader can pass on its role, and a page can only ask its own server.
	const leader = cluster.servers?.find((server) => server.role === 'leader');
	const isLeader = leader?.name === settings.server;
	const leadersConsole = !isLeader && cluster.has_quorum && leader?.client_urls && h('p.footnote', 'To move the leader, open ',
		link(`${leader.client_urls[0]}/console/`, `the console of ${leader.name}`), ' or run ', h('code', command('leader transfer')), '.');
	return panel('Servers', muted(`as ${cluster.seen_by} sees them`),
		table(cluster.servers, 'name', [
			['Server', (server) => h('strong', server.name ?? server.id)],
			['Role', (server) => role(server, cluster)],
			['Address', (server) => muted((server.client_urls ?? server.peer_urls ?? []).join(' '))],
			['Heard', (server) => (server.name === cluster.seen_by ? unknown : heard(server)), 'number'],
			['Behind', ({ entries_behind: behind }) => (behind === undefined ? unknown : quietZero(behind)), 'number'],
			['Disk', ({ condition, is_down }) => (condition && !is_down ? disk(condition) : unknown), 'number'],
			['Build', ({ condition }) => condition?.build ?? unknown],
			['Certificate', ({ condition }) => condition?.certificates && certificate(condition.certificates), 'number'],
			['Actions', (server) => isLeader && server.role === 'follower' && !server.is_down
				&& actionButton('Make leader', server.name ?? '', () => moveLeader(server)), 'actions'],
		]), leadersConsole);
}

/** @param {Server} server @param {ClusterStatus} cluster */
function role(server, { leader_for_ms: ledMs }) {
	if (server.is_down) return mark('critical', 'down');
	if (server.role === 'leader') return mark('good', ledMs === undefined ? 'leader' : `leader for ${duration(ledMs)}`);
	return mark('note', server.role ?? 'not initialised');
}

/** @param {Server} server */
function heard({ heard_ms: ms, is_down: isDown }) {
	if (ms === undefined) return 'never';
	return ms < 2000 && !isDown ? 'now' : `${duration(ms)} ago`;
}

/** @param {Condition} condition */
function disk({ disk_full: isFull, disk_us: microseconds = 0 }) {
	return isFull ? mark('critical', 'full') : `${(microseconds / 1000).toFixed(1)} ms`;
}

/** @param {{ends: string}[]} certificates */
function certificate(certificates) {
	const leftMs = 1000 * Math.min(...certificates.map(({ ends }) => toNumber(ends))) - Date.now();
	if (leftMs <= 0) return mark('critical', 'expired');
	return leftMs < CERTIFICATE_WARNING_MS ? mark('warning', duration(leftMs)) : duration(leftMs);
}

/** @param {Server} server */
function moveLeader({ id = '', name }) {
	return act(async () => {
		await call('/v3/maintenance/transfer-leadership', { targetID: BigInt(`0x${id}`).toString() });
		return `${name} is now the leader.`;
	});
}

/**
 * The few entries of another page that most need a look.
 * @template {Named} Row
 * @param {string} page @param {Row[] | undefined} rows @param {Column<Row>[]} columns @param {(row: Row) => number} urgency
 */
function excerpt(page, rows, columns, urgency) {
	const first = rows?.toSorted((a, b) => urgency(b) - urgency(a)).slice(0, ROWS_MAX);
	return table(first, 'name', [['Name', ({ name }) => link(addressOf(page, { name }), name)], ...columns], empty('There are none.'));
}

/** @param {LogLine[]} lines */
function lately(lines) {
	const notable = lines.filter(({ level, event }) => event !== 'audit' && (level !== 'info' || NOTABLE_INFO_EVENTS.includes(event)));
	return table(notable.slice(-4).reverse(), 'number', [
		['Time', (line) => muted(time(line.time_ms)), 'short'],
		['Event', (line) => [line.text, fieldsOfLine(line, ['name', 'reason'])]],
	], empty('Nothing notable has happened on this server.'));
}
