// Finds things by the start of their name, and sessions by any part of their description.
import { addressOf } from './address.js';
import { read, unlessRefused } from './api.js';
import { h } from './dom.js';
import { hex } from './format.js';
import { empty, link, muted, panel, table } from './widgets.js';

const MATCHES_MAX = 20;

/** @param {string} text @returns {Promise<{kind: string, name: string, label?: string}[]>} */
async function find(text) {
	const request = { prefix: text, count: MATCHES_MAX };
	const [locks, elections, groups, pools, queues, sessions] = await Promise.all([
		read('/v1/lock/list', request).then((list) => unlessRefused(list)?.locks),
		read('/v1/election/list', request).then((list) => unlessRefused(list)?.elections),
		read('/v1/group/list', request).then((list) => unlessRefused(list)?.groups),
		read('/v1/pool/list').then((list) => unlessRefused(list)?.pools),
		read('/v1/queue/list').then((list) => unlessRefused(list)?.queues),
		read('/v1/session/list').then((list) => unlessRefused(list)?.sessions),
	]);
	const clients = sessions?.map(({ session, description }) => ({ name: hex(session), label: description }));
	/** @type {Record<string, {name: string, label?: string}[] | undefined>} */
	const kinds = { lock: locks, election: elections, group: groups, pool: pools, queue: queues, session: clients };
	return Object.entries(kinds).flatMap(([kind, all = []]) => all
		.filter(({ name, label }) => name.startsWith(text) || label?.includes(text))
		.slice(0, MATCHES_MAX)
		.map(({ name, label }) => ({ kind, name, label })));
}

/** @param {Query} query @param {boolean} isFirstLoad */
export async function searchPage({ text = '' }, isFirstLoad) {
	const matches = await find(text);
	const exact = matches.filter(({ name }) => name === text);
	if (isFirstLoad && exact.length === 1) location.replace(addressOf(`${exact[0].kind}s`, { name: text }));
	const content = panel(`Matches for “${text}”`, muted(`up to ${MATCHES_MAX} of each kind`),
		table(matches, 'name', [
			['Kind', ({ kind }) => muted(kind), 'short'],
			['Name', ({ kind, name, label }) => link(addressOf(`${kind}s`, { name }), label || name)],
		], empty('Nothing matches.', 'A free lock, or an election without candidates, is not listed.')),
		h('p.footnote', 'Open it as ', link(addressOf('locks', { name: text }), 'a lock'), ', as ',
			link(addressOf('elections', { name: text }), 'an election'), ' or as ',
			link(addressOf('keys', { prefix: text }), 'a key prefix'), '.'));
	return { content };
}
