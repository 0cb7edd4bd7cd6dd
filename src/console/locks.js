// Locks: who holds each, since when, and who waits.
import { actionButton, ask, textField } from './actions.js';
import { call, read, unlessRefused } from './api.js';
import { h } from './dom.js';
import { age, command, count, duration, hex, since, toNumber } from './format.js';
import {
	answered, choices, commands, detailPanel, empty, entryTable, facts, filterField, listAndDetail, mark, muted,
	PAGE_SIZE, panel, quietZero, remainder, sessionLink, subheading, table,
} from './widgets.js';

const SHARED = 4294967295;

/** @type {Column<LockState>[]} */
export const lockColumns = [
	['Held by', holderOf],
	['For', ({ owner }) => owner && age(owner), 'number'],
	['Waiting', (lock) => quietZero(lock.waiting), 'number'],
];

/** @param {Query} query */
export async function locksPage({ prefix, after, name, waited }) {
	const [answer, detail] = await Promise.all([
		read('/v1/lock/list', { prefix, after, count: PAGE_SIZE, only_waited_for: Boolean(waited) }),
		name && lockDetail(name),
	]);
	const tools = [filterField('Prefix'), choices('waited', { All: '', 'With waiters': 'yes' }, { after: '' })];
	const list = panel('Held locks', tools, answered(answer, ({ locks, more }) =>
		entryTable('locks', locks, more, [...lockColumns, ['Token', ({ owner }) => owner?.token, 'number']])));
	return { command: command('locks', name), content: listAndDetail(list, detail) };
}

/** @param {LockClaim} claim */
function clientName(claim) {
	return claim.is_session ? claim.description || `session ${hex(claim.lease)}` : `etcd client, lease ${hex(claim.lease)}`;
}

/** @param {LockClaim} claim */
function client(claim) {
	if (claim.is_delayed) return mark('warning', 'nobody, in its lock delay');
	return claim.is_session ? sessionLink(claim.lease, claim.description) : clientName(claim);
}

/** @param {LockState} lock */
export function holderOf({ owner, holding }) {
	const others = toNumber(holding) - 1;
	return owner ? [client(owner), others > 0 && muted(` and ${count(others)}${others === 99 ? '+' : ''} more`)] : muted('nobody');
}

/** Says how long the claim lasts if nobody renews it. @param {LockClaim} claim */
async function timeLeft(claim) {
	const lease = unlessRefused(await read('/v3/lease/timetolive', { ID: claim.lease }));
	if (!lease?.grantedTTL) return undefined;
	const left = duration(1000 * toNumber(lease.TTL));
	return claim.is_delayed ? `free in ${left}` : `in ${left} unless renewed`;
}

/** @param {string} name */
async function lockDetail(name) {
	const answer = await read('/v1/lock/describe', { name });
	const owner = unlessRefused(answer)?.owner;
	const expiry = owner && await timeLeft(owner);
	return detailPanel(name, answered(answer, ({ holders = [], holding, waiters = [], waiting }) => {
		if (!owner) return empty('This lock is free.', 'Nobody holds it, and nobody is waiting for it.');
		return [
			holders.map((claim, index) => holder(name, claim, index === 0 && expiry)),
			remainder(holders.length, holding),
			subheading(`Waiting (${count(waiting)})`),
			table(waiters, 'token', [
				['Client', (claim, index) => [muted(`${index + 1}. `), client(claim)]],
				['Note', 'note'],
				['For', age, 'number'],
			], empty('Nobody is waiting.')),
			remainder(waiters.length, waiting),
			commands(owner.is_session && command('locks ask', name), command('locks break', name)),
		];
	}));
}

/** @param {string} name @param {LockClaim} claim @param {Content} expiry */
function holder(name, claim, expiry) {
	const { token, at_once: limit, lock_delay_ms: delayMs = 0 } = claim;
	return h('div.holder', { key: token },
		facts({
			'Held by': client(claim),
			For: since(claim),
			Note: claim.note,
			Token: token,
			Shared: limit ? `by ${limit === SHARED ? 'any number of' : `up to ${limit}`} holders` : null,
			Expires: expiry,
			'Lock delay': delayMs > 0 && duration(delayMs),
		}),
		h('div.buttons',
			claim.is_session && !claim.is_delayed && actionButton('Ask to release…', `token ${token}`, () => askToRelease(name, claim)),
			actionButton('Force release…', `token ${token}`, () => forceRelease(name, claim))));
}

/** @param {string} name @param {LockClaim} claim */
function askToRelease(name, claim) {
	ask({
		title: `Ask to release ${name}`,
		content: [
			h('p', h('strong', clientName(claim)), ' gets your note. It may ignore it and keep the lock.'),
			textField('note', 'Note for the holder'),
		],
		verb: 'Ask to release',
		command: () => command(`locks ask --token ${claim.token}`, name),
		async run({ note }, signal) {
			await call('/v1/lock/request_release', { name, token: claim.token, note }, signal);
			return `The holder was asked to release ${name}.`;
		},
	});
}

/** The token ensures that only the holder whom the user saw can lose the lock. @param {string} name @param {LockClaim} claim */
function forceRelease(name, claim) {
	ask({
		title: `Force the release of ${name}`,
		content: [
			h('p.banner.warning', h('span', h('strong', clientName(claim)),
				' may still be writing. Only the token protects what the lock guards.')),
			h('p', 'The holder gets one TTL to release the lock itself. Until then you can cancel.'),
			textField('reason', 'Reason, for the log'),
			h('label.tick', h('input', { name: 'now', type: 'checkbox' }), 'Release it now, without waiting for the holder'),
		],
		mustType: name,
		verb: 'Force release',
		command: ({ now }) => command(`locks break --token ${claim.token}${now ? ' --now' : ''}`, name),
		async run({ reason, now }, signal) {
			const { held } = await call('/v1/lock/force_release', { name, token: claim.token, reason, now: Boolean(now) }, signal);
			return held ? `${name} was released.` : `Nothing was changed: token ${claim.token} no longer holds ${name}.`;
		},
	});
}
