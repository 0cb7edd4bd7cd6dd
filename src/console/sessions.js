// Sessions: the live clients, and everything that ends with each.
import { actionButton, ask, textField } from './actions.js';
import { addressOf } from './address.js';
import { ApiError, call, read, settings, unlessRefused } from './api.js';
import { escapeBytes } from './bytes.js';
import { h } from './dom.js';
import { command, count, duration, hex, parseHex, } from './format.js';
import {
	answered, commands, detailPanel, empty, entryLink, facts, link, listAndDetail, muted, PAGE_SIZE, pager, panel,
	remainder, subheading, table,
} from './widgets.js';

const NOT_FOUND = 5;
const OWNED_PREFIX = '/.conclave/owned/';

/** @param {Query} query */
export async function sessionsPage({ after = '', name }) {
	const [answer, detail] = await Promise.all([
		read('/v1/session/list', { after: parseHex(after), count: PAGE_SIZE, details: true }),
		name && sessionDetail(name),
	]);
	const list = panel('Open sessions', null, answered(answer, ({ sessions, more }) => [
		table(sessions, 'session', [
			['Client', ({ session, description }) => entryLink(hex(session), description || hex(session))],
			['Locks and elections', summary],
			['Address', ({ address }) => !name && address && muted(address)],
			['TTL', (session) => duration(session.ttl_ms), 'number'],
			['Left', (session) => duration(session.remaining_ms), 'number'],
		], empty('No client has a session.')),
		pager(more && hex(sessions?.at(-1)?.session)),
	]));
	return { command: command('sessions', name), content: listAndDetail(list, detail) };
}

/** @param {Claim} claim */
function verbOf({ kind, granted }) {
	if (kind === 'ELECTION') return granted ? 'leads' : 'campaigns for';
	return granted ? 'holds' : 'waits for';
}

/** @param {Session} session */
function summary({ claims = [] }) {
	const parts = ['holds', 'leads', 'waits for', 'campaigns for'].flatMap((verb) => {
		const total = claims.filter((claim) => verbOf(claim) === verb).length;
		return total ? `${verb} ${count(total)}` : [];
	});
	return parts.join(', ') || muted('none');
}

/**
 * Memberships, pool items and tasks are not claims, but they are keys on the session's lease.
 * @param {Session} session @param {string[]} leaseKeys @returns {Holding[]}
 */
function holdingsOf({ session, claims = [] }, leaseKeys) {
	const claimKeys = new Set(claims.map(({ name }) => `${name}/${hex(session)}`));
	const keys = leaseKeys.map((key) => escapeBytes(atob(key))).filter((key) => !claimKeys.has(key));
	return [
		...claims.map((claim) =>
			({ verb: verbOf(claim), name: claim.name, token: claim.token, page: claim.kind === 'ELECTION' ? 'elections' : 'locks' })),
		...keys.map((key) => (key.startsWith(OWNED_PREFIX)
			? { verb: 'works on', name: key.slice(OWNED_PREFIX.length), page: 'keys' }
			: { verb: 'has the key', name: key, page: 'keys' })),
	];
}

/** @param {string} name */
async function sessionDetail(name) {
	const id = parseHex(name);
	if (!id) return detailPanel(name, empty('This is not a session id.', 'An id has up to 16 hexadecimal digits.'));
	const [session, lease] = await Promise.all([
		read('/v1/session/describe', { session: id }),
		read('/v3/lease/timetolive', { ID: id, keys: true }),
	]);
	if (session instanceof ApiError) {
		const isLease = unlessRefused(lease)?.grantedTTL;
		const missing = empty(isLease ? 'This is the lease of an etcd client, not a session.' : 'This session has ended.');
		return detailPanel(name, session.code === NOT_FOUND ? missing : answered(session, () => null));
	}
	const holdings = holdingsOf(session, unlessRefused(lease)?.keys ?? []);
	const caveat = lease instanceof ApiError && h('p.footnote', 'You may not read its other keys, so they are not listed.');
	return detailPanel(session.description || name,
		facts({
			Id: h('code', hex(id)),
			Address: session.address ?? muted(`not attached to ${settings.server}`),
			TTL: duration(session.ttl_ms),
			'Time left': duration(session.remaining_ms),
		}),
		h('div.buttons', actionButton('End session…', hex(id), () => endSession(session, holdings, caveat))),
		subheading(`Ends with this session (${count(holdings.length)})`),
		table(holdings.slice(0, PAGE_SIZE), 'name', [
			['Name', (holding) => link(addressOf(holding.page, { name: holding.name }), holding.name)],
			['The session', 'verb', 'short'],
			['Token', 'token', 'number'],
		], empty('It holds nothing and waits for nothing.')),
		remainder(PAGE_SIZE, holdings.length),
		caveat,
		commands(command('sessions kill', hex(id))));
}

/** @param {Session} session @param {Holding[]} holdings @param {Content} caveat */
function endSession({ session, description = '' }, holdings, caveat) {
	const client = description || hex(session);
	const items = holdings.map(({ verb, name }) => h('li', muted(`${verb} `), name));
	ask({
		title: 'End this session',
		content: [
			h('p.banner.warning', h('span', h('strong', client), ' may still be writing. Only tokens protect what it holds.')),
			h('p', items.length ? 'All of this ends at once:' : 'It holds nothing.'),
			items.length > 0 && h('ul.holdings', { tabindex: '0', 'aria-label': 'What the session loses' }, items),
			caveat,
			textField('reason', 'Reason, for the log'),
		],
		// Our clients start their description with the name of their host.
		mustType: client.trim().split(/\s/)[0] || hex(session),
		verb: 'End session',
		command: () => command('sessions kill', hex(session)),
		async run({ reason }, signal) {
			await call('/v1/session/kill', { session, reason }, signal);
			return `The session of ${client} has ended.`;
		},
	});
}
