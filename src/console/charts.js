// Charts of the last hour: the server's samples, and a queue's attempts.
import { settings } from './api.js';
import { h } from './dom.js';
import { count, rounded, sum, time, toNumber } from './format.js';
import { answered, empty, muted, panel } from './widgets.js';

const WIDTH = 360;
const HEIGHT = 44;
/** Hovering shows the value of one of this many slices of the time. */
const SLICES = 60;
const MINUTES = 60;

/** @type {Chart[]} */
const CHARTS = [
	{ title: 'Requests', unit: '/s', measure: (sample) => toNumber(sample.requests_per_second) },
	{ title: 'Mean latency', unit: ' ms', measure: (sample) => sample.latency_ms },
	{ title: 'Tasks waiting', unit: '', measure: (sample) => toNumber(sample.tasks_waiting) },
	{ title: 'Leader changes', unit: '', measure: (sample) => toNumber(sample.leader_changes), countsEvents: true },
];

/** @param {ServerHistory | import('./api.js').ApiError} history */
export function chartsPanel(history) {
	return panel('Last hour', muted(`measured by ${settings.server}`), answered(history, ({ samples, interval_ms: intervalMs }) =>
		(samples ? h('div.charts', CHARTS.map((chart) => figure(chart, samples, intervalMs))) : empty('No samples yet.'))));
}

/**
 * A server that started less than an hour ago has fewer samples, which get the whole width.
 * @param {Chart} chart @param {Sample[]} samples @param {number} intervalMs
 */
function figure(chart, samples, intervalMs) {
	const { title, unit, countsEvents } = chart;
	const start = toNumber(samples[0].time_ms) - intervalMs;
	const end = toNumber(samples[samples.length - 1].time_ms);
	const values = samples.map(chart.measure);
	const peak = Math.max(0, ...values.map(toNumber));
	/** @param {number} ms */
	const x = (ms) => (WIDTH * (ms - start) / (end - start)).toFixed(1);
	/** @param {number} value */
	const y = (value) => (HEIGHT - 1 - (HEIGHT - 3) * value / (peak || 1)).toFixed(1);

	// Each sample is a step over its interval. The line has a gap where there is no value.
	let line = '';
	let outages = '';
	samples.forEach((sample, index) => {
		const [value, to] = [values[index], toNumber(sample.time_ms)];
		const from = to - intervalMs;
		const isJoined = values[index - 1] !== undefined && from - toNumber(samples[index - 1].time_ms) < intervalMs;
		if (sample.no_leader) outages += `M${x(from)} 0H${x(to)}V${HEIGHT}H${x(from)}Z`;
		if (value === undefined) return;
		if (countsEvents) line += value ? `M${x(to - intervalMs / 2)} ${HEIGHT}V${y(value)}` : '';
		else line += `${isJoined ? 'V' : `M${x(from)} `}${y(value)}H${x(to)}`;
	});

	const latest = values.at(-1);
	const headline = countsEvents ? count(combine(chart, values)) : (latest === undefined ? '–' : rounded(latest) + unit);
	const remark = countsEvents ? outages && 'shaded: no leader' : `peak ${rounded(peak)}${unit}`;
	return h('figure', { key: title },
		h('figcaption', muted(title), h('strong', headline), h('small.muted', remark)),
		h('svg', { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: 'none', role: 'img', 'aria-label': `${title} since ${time(start)}` },
			h('path.outage', { d: outages }),
			h(countsEvents ? 'path.events' : 'path.line', { d: line }),
			slices(chart, samples, (ms) => Number(x(ms)), intervalMs)),
		h('p.axis', h('span', time(start).slice(0, -3)), h('span', time(end).slice(0, -3))));
}

/** Events add up, and of other values the highest counts. @param {Chart} chart @param {(number | undefined)[]} values */
function combine({ countsEvents }, values) {
	return values.map(toNumber).reduce((a, b) => (countsEvents ? a + b : Math.max(a, b)), 0);
}

/** @param {Chart} chart @param {Sample[]} samples @param {(ms: number) => number} x @param {number} intervalMs */
function slices(chart, samples, x, intervalMs) {
	const size = Math.ceil(samples.length / SLICES);
	return Array.from({ length: Math.ceil(samples.length / size) }, (_, index) => {
		const part = samples.slice(index * size, (index + 1) * size);
		const values = part.map(chart.measure).filter((value) => value !== undefined);
		const [from, to] = [toNumber(part[0].time_ms) - intervalMs, toNumber(part[part.length - 1].time_ms)];
		const text = values.length ? rounded(combine(chart, values)) + chart.unit : 'no data';
		return h('rect', { x: String(x(from)), width: Math.max(0, x(to) - x(from)).toFixed(1), height: String(HEIGHT) },
			h('title', `${time(from)} to ${time(to)}: ${text}`));
	});
}

/** Each minute is a bar, with its failed attempts on top of the others. @param {AttemptCounts[]} minutes The last is the current one. */
export function attemptsPanel(minutes) {
	const peak = Math.max(0, ...minutes.map(({ done = 0, failed = 0 }) => done + failed));
	/** A single failure stays visible beside thousands of successes. @param {number} amount */
	const heightOf = (amount) => (amount ? Math.max(1.5, 98 * amount / peak) : 0);
	// A server that has restarted knows nothing of the earlier minutes, which must not look like idle ones.
	/** @type {typeof minutes} */
	const hour = [...Array(Math.max(0, MINUTES - minutes.length)).fill({ unknown: true }), ...minutes];
	const bars = hour.map(({ done = 0, failed = 0, unknown }, x) => {
		const ago = MINUTES - 1 - x;
		const counts = `${count(done)} done, ${count(failed)} failed`;
		const text = !unknown ? counts : done + failed ? `at least ${counts}` : 'not seen by this server';
		return {
			unknown: unknown ? `M${x} 0h1V100h-1Z` : '',
			done: `M${x + 0.1} 100v${-heightOf(done)}h.8V100Z`,
			failed: `M${x + 0.1} ${100 - heightOf(done)}v${-heightOf(failed)}h.8v${heightOf(failed)}Z`,
			hover: h('rect', { x: String(x), width: '1', height: '100' },
				h('title', `${ago ? `${ago} min ago` : 'This minute'}: ${text}`)),
		};
	});
	const outcomes = /** @type {const} */ (['done', 'failed']);
	return panel('Last hour', muted(`seen by ${settings.server}`), h('figure.attempts',
		h('figcaption',
			outcomes.map((outcome) =>
				h('span', h(`span.cell.${outcome}`), h('strong', count(sum(minutes, (each) => each[outcome]))), ` ${outcome}`)),
			hour.some(({ unknown }) => unknown) && h('span.muted', h('span.cell.unknown'), 'not seen'),
			h('small.muted', `peak ${count(peak)}/min`)),
		h('svg', { viewBox: `0 0 ${MINUTES} 100`, preserveAspectRatio: 'none', role: 'img', 'aria-label': 'Attempts by minute' },
			h('path.unknown', { d: bars.map((bar) => bar.unknown).join('') }),
			outcomes.map((outcome) => h(`path.${outcome}`, { d: bars.map((bar) => bar[outcome]).join('') })),
			bars.map(({ hover }) => hover)),
		h('p.axis', h('span', '60 min ago'), h('span', '30 min ago'), h('span', 'now'))));
}
