// Groups: their members, and who has joined or left while the page was open.
import { read, unlessRefused } from './api.js';
import { preview } from './bytes.js';
import { h } from './dom.js';
import { age, command, count, hex, time } from './format.js';
import {
	answered, detailPanel, empty, entryTable, facts, filterField, listAndDetail, mark, muted, PAGE_SIZE, pager, panel,
	sessionLink, subheading, table,
} from './widgets.js';

const CHANGES_MAX = 20;

/** @type {Member[] | undefined} */
let previousMembers;
/** @type {{time: string, what: string, name: string}[]} */
let changes = [];

/** @param {Query} query @param {boolean} isFirstLoad */
export async function groupsPage({ prefix, after, name, from }, isFirstLoad) {
	const [answer, view] = await Promise.all([
		read('/v1/group/list', { prefix, after, count: PAGE_SIZE }),
		name ? read('/v1/group/view', { group: name, after: from, ages: true }) : undefined,
	]);
	const members = unlessRefused(view);
	const isWhole = members && !members.more && !from;
	if (isFirstLoad || !isWhole) [previousMembers, changes] = [undefined, []];
	if (isWhole) recordChanges(members.members ?? []);

	const list = panel('All groups', filterField('Prefix'), answered(answer, ({ groups, more }) =>
		entryTable('groups', groups, more, [['Members', (group) => count(group.members), 'number']])));
	const detail = name && view && detailPanel(name, answered(view, groupDetail), isWhole && changeTable());
	return { command: command('groups', name), content: listAndDetail(list, detail) };
}

/** The console opens no streams, so it finds changes by comparing each view with the one before. @param {Member[]} members */
function recordChanges(members) {
	/** @param {string} what @param {Member[]} these @param {Member[]} others */
	function difference(what, these, others) {
		const sessions = new Map(others.map(({ name, session }) => [name, session]));
		return these.filter(({ name, session }) => sessions.get(name) !== session).map(({ name }) => ({ time: time(Date.now()), what, name }));
	}
	const before = previousMembers ?? members;
	changes = [...difference('joined', members, before), ...difference('left', before, members), ...changes].slice(0, CHANGES_MAX);
	previousMembers = members;
}

/** @param {GroupView} view */
function groupDetail({ number, members = [], more }) {
	return [
		facts({ Members: `${count(members.length)}${more ? '+' : ''}`, Revision: number }),
		table(members, 'name', [
			['Member', (member) => h('strong', member.name)],
			['Value', ({ value }) => value && h('code', preview(value))],
			['Session or lease', ({ session }) => sessionLink(session, hex(session))],
			['For', age, 'number'],
		], empty('This group has no members.')),
		pager(more && members.at(-1)?.name, 'from'),
	];
}

function changeTable() {
	return [
		subheading('Changes since you opened this page'),
		table(changes, 'name', [
			['Time', (change) => muted(change.time), 'short'],
			['Change', ({ what }) => mark(what === 'left' ? 'warning' : 'good', what), 'short'],
			['Member', 'name'],
		], empty('Nobody has joined or left.')),
	];
}
