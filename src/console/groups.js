// Groups: their members, and who has joined or left while the page was open.
import { ApiError } from './api.js';
import { preview } from './bytes.js';
import { age, command, count, hex, plural, sum, time, toNumber } from './format.js';
import { listPanel, listSection } from './listing.js';
import { readList, readNames } from './lists.js';
import { table } from './table.js';
import { detailPanel, empty, facts, listAndDetail, mark, muted, nameColumn, sessionLink, subheading, valuePreview } from './widgets.js';

const CHANGES_MAX = 20;

/** @type {Member[] | undefined} */
let previousMembers;
/** @type {{time: string, what: string, name: string}[]} */
let changes = [];

/** @type {Page} */
export async function groupsPage({ prefix, after, name, member, members_after: membersAfter }, before) {
	const [groups, members] = await Promise.all([
		readNames('groups', { prefix, after }),
		name ? readList('members', { group: name, ages: true }, { prefix: member, after: membersAfter }) : undefined,
	]);
	const isWhole = members && !(members instanceof ApiError) && !members.next && !member && !membersAfter;
	if (before?.page !== 'groups' || before.query.name !== name || !isWhole) [previousMembers, changes] = [undefined, []];
	if (isWhole) recordChanges(members.rows);

	const list = listPanel('All groups', groups, {
		noun: 'group',
		key: 'name',
		prefix: 'prefix',
		totals: (rows) => [plural(sum(rows, (group) => group.members), 'member')],
		columns: [nameColumn(), ['Members', (group) => count(group.members), 'number', (group) => toNumber(group.members)]],
	});
	const detail = name && members && detailPanel(name, groupDetail(members), isWhole && changeTable());
	return { command: command('groups', name), content: listAndDetail(list, detail, 'wide-detail') };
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

/** @param {List<Member> | ApiError} members */
function groupDetail(members) {
	/** @type {GroupView | undefined} */
	const view = members instanceof ApiError ? undefined : members.lastPage;
	return [
		view && facts({ Revision: view.number }),
		listSection('Members', members, {
			id: 'members',
			noun: 'member',
			key: 'name',
			prefix: 'member',
			words: ({ name, value }) => [name, preview(value)],
			columns: [
				['Member', 'name', 'name'],
				['Value', ({ value }) => valuePreview(value, view?.values_hidden), 'text', ({ value }) => preview(value)],
				['Session or lease', ({ session }) => sessionLink(session, hex(session)), 'short', ({ session }) => hex(session)],
				['Age', age, 'number', (member) => toNumber(member.age_ms)],
			],
		}),
	];
}

function changeTable() {
	return [
		subheading('Changes since you opened this page'),
		table(changes, 'name', [
			['Time', (change) => muted(change.time), 'short'],
			['Change', ({ what }) => mark(what === 'left' ? 'warning' : 'good', what), 'short'],
			['Member', 'name'],
		], empty('No changes.')),
	];
}
