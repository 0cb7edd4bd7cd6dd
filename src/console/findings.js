// What is wrong, worst first, each with its remedy. The texts are the server's, and the same as those of `conclave doctor`.
import { seesAll } from './access.js';
import { addressOf } from './address.js';
import { ApiError } from './api.js';
import { h } from './dom.js';
import { capitalize, plural } from './format.js';
import { limitingNamespace } from './pace.js';
import { inScope, scopeName } from './scope.js';
import { mark, muted, panel } from './widgets.js';

const UNFOLDED_MAX = 4;
const SEVERITIES = /** @type {const} */ (['critical', 'warning', 'note']);

/** @param {ClusterStatus | ApiError} cluster @param {Diagnosis | ApiError} diagnosis */
export function findingsPanel(cluster, diagnosis) {
	const ofServers = cluster instanceof ApiError
		? [notChecked('servers', cluster)]
		: (cluster.findings ?? []).map((finding) => ({ finding }));
	const ofWork = diagnosis instanceof ApiError ? [notChecked('namespaces, locks, pools and queues', diagnosis)] : problemsOf(diagnosis);
	const problems = worstFirst([...ofServers, ...ofWork]);
	const isWell = !(cluster instanceof ApiError) && !ofWork.length && ofServers.every(({ finding }) => finding.severity === 'note');
	const folded = problems.slice(UNFOLDED_MAX);
	return [
		isWell && allClear(cluster),
		problems.length > 0 && panel('Findings', tally(problems),
			h('ul.findings', problems.slice(0, UNFOLDED_MAX).map(entry)),
			folded.length > 0 && h('details', h('summary', plural(folded.length, 'more finding')), h('ul.findings', folded.map(entry)))),
	];
}

/** @param {string} what @param {ApiError} error @returns {Problem} */
function notChecked(what, error) {
	const limited = error.isTimeout && limitingNamespace();
	const remedy = `${error.message}${limited ? ` The read rate of namespace ${limited.name} may be too low for this check.` : ''}`;
	return { finding: { name: 'not_checked', severity: 'warning', text: `${what} could not be checked`, what_to_do: remedy } };
}

/** @param {Diagnosis} diagnosis @returns {Problem[]} */
function problemsOf({ problems = [], more }) {
	const chosen = problems.filter(({ kind, name = '' }) => {
		if (!kind || !scopeName()) return true;
		return kind === 'namespace' ? name === scopeName() : inScope([{ name }]).length > 0;
	});
	if (!more) return chosen;
	const text = 'there may be more findings than are listed';
	const remedy = 'Select a namespace, or run `conclave doctor`.';
	return [...chosen, { finding: { name: 'incomplete', severity: 'warning', text, what_to_do: remedy } }];
}

/** Within a severity the kinds of findings take turns, so that a hundred of one kind do not hide another. @param {Problem[]} problems */
function worstFirst(problems) {
	const counts = new Map();
	return problems.map((problem) => {
		const { name, severity } = problem.finding;
		counts.set(name, (counts.get(name) ?? 0) + 1);
		return { problem, rank: SEVERITIES.indexOf(severity), turn: counts.get(name) };
	}).sort((a, b) => a.rank - b.rank || a.turn - b.turn).map(({ problem }) => problem);
}

/** @param {ClusterStatus} cluster */
function allClear({ failures_tolerated: spare = 0 }) {
	const where = scopeName() ? ` in namespace ${scopeName()}` : !seesAll() && ' in what you may see';
	const margin = spare ? `The cluster tolerates ${plural(spare, 'server failure')}.` : 'The cluster tolerates no server failure.';
	return h('div.banner.good', h('p', mark('good', h('strong', 'No problems found', where, '.')), ` ${margin}`));
}

/** @param {Problem[]} problems */
function tally(problems) {
	return SEVERITIES.map((severity) => {
		const total = problems.filter(({ finding }) => finding.severity === severity).length;
		return total > 0 && mark(severity, severity === 'critical' ? `${total} critical` : plural(total, severity));
	});
}

/** A text may start with a name, so it is not capitalized. @param {Problem} problem */
function entry({ finding: { name: id, severity, text, what_to_do: remedy = '' }, kind, name }) {
	return h(`li.${severity}`, { key: `${id} ${name}`, 'data-finding': id },
		mark(severity, capitalize(severity)),
		h('div',
			h('p', h('strong', text)),
			h('p', muted(remedy.split('`').map((part, index) => (index % 2 ? h('code', part) : part))))),
		kind && h('a', { href: addressOf(`${kind}s`, { name }), 'aria-label': `View ${kind} ${name}` }, `View ${kind}`));
}
