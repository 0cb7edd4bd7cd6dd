// Elections: who leads each, and who would be next.
import { actionButton, ask, selectField, textField } from './actions.js';
import { call, read } from './api.js';
import { preview } from './bytes.js';
import { h } from './dom.js';
import { age, command, count, hex, plural, since } from './format.js';
import {
	answered, detailPanel, empty, entryTable, facts, filterField, listAndDetail, mark, muted, PAGE_SIZE, panel, quietZero,
	remainder, sessionLink, subheading, table,
} from './widgets.js';

/** @param {Query} query */
export async function electionsPage({ prefix, after, name }) {
	const [answer, described] = await Promise.all([
		read('/v1/election/list', { prefix, after, count: PAGE_SIZE }),
		name && read('/v1/election/describe', { name }),
	]);
	const list = panel('Current elections', filterField('Prefix'), answered(answer, ({ elections, more }) =>
		entryTable('elections with a leader or a candidate', elections, more, [
			['Leader', leaderOf],
			['For', (election) => election.leader?.token && age(election), 'number'],
			['Candidates', (election) => quietZero(election.waiting), 'number'],
			['Token', ({ leader }) => leader?.token, 'number'],
		])));
	const detail = name && described && detailPanel(name, answered(described, electionDetail));
	return { command: command('elections', name), content: listAndDetail(list, detail) };
}

/** @param {Election} election */
export function leaderOf({ leader, leader_description: description }) {
	if (!leader?.token) return mark('warning', 'nobody');
	return description ? sessionLink(leader.lease, description) : `lease ${hex(leader.lease)}`;
}

/** @param {Election} election */
function electionDetail(election) {
	const { name, leader, candidates = [], waiting, claims_waiting: queued } = election;
	if (!leader?.token && !candidates.length) {
		return empty(mark('warning', 'Nobody leads, and there is no candidate.'), 'Check that its programs are running.');
	}
	return [
		facts({
			Leader: leaderOf(election),
			For: leader?.token && since(election),
			Token: leader?.token,
			Value: leader?.value && h('code', preview(leader.value)),
			Queued: queued && `${plural(queued, 'claim')} behind the leader`,
		}),
		h('div.buttons', leader?.token && candidates.length > 0 && actionButton('Hand over…', name, () => handOver(election))),
		subheading(`Candidates (${count(waiting)})`),
		table(candidates, 'session', [
			['Client', ({ session, description }, index) => [muted(`${index + 1}. `), sessionLink(session, description)]],
			['Value', ({ value }) => value && h('code', preview(value))],
			['Priority', ({ priority }) => quietZero(priority), 'number'],
		], empty('There is no other candidate.')),
		remainder(candidates.length, waiting),
	];
}

/** @param {Election} election */
function handOver({ name, leader, leader_description: description, candidates = [] }) {
	const names = new Map(candidates.map((candidate) => [candidate.session, candidate.description || hex(candidate.session)]));
	ask({
		title: `Hand over ${name}`,
		content: [
			h('p', h('strong', description || 'The leader'), ' is told that its term has ended, but is not waited for. ',
				'Only the token protects what it writes.'),
			selectField('to', 'New leader', [...names]),
			textField('reason', 'Reason, for the leader and the log'),
		],
		verb: 'Hand over',
		command: ({ to }) => command(`elections transfer --to ${hex(to)}`, name),
		async run({ to, reason }, signal) {
			const { held } = await call('/v1/election/hand_over', { name, token: leader?.token, to, reason }, signal);
			return held ? `${names.get(to)} now leads ${name}.` : `Nothing was changed: that term of ${name} had already ended.`;
		},
	});
}
