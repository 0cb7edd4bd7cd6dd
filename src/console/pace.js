// How much the console reads, and how often. An open page must not load the server, or use up the read rate that a team's
// programs need.
import { homeNamespace, isRoot } from './access.js';
import { toNumber } from './format.js';
import { scopeNamespace } from './scope.js';

const ROWS_MAX = 10000;
const ROWS_MIN = 50;
const ROWS_PER_SECOND = 250;
/** What a listed lock counts against a read rate, rounded up. */
const BYTES_PER_ROW = 6 * 1024;
/** Reads beyond a read rate are delayed, and a list must arrive well before it times out. */
const SECONDS_PER_LIST_MAX = 3;
const SHARE_OF_READ_RATE = 0.1;

/** Returns the namespace that pays for the user's reads, if it has a read rate. Root is never limited. */
export function limitingNamespace() {
	const payer = isRoot() ? undefined : homeNamespace() ?? scopeNamespace();
	return toNumber(payer?.limits?.read_bytes_per_second) ? payer : undefined;
}

function allowedRowsPerSecond() {
	return toNumber(limitingNamespace()?.limits?.read_bytes_per_second) / BYTES_PER_ROW || Infinity;
}

/** The number of rows at which a list is cut. */
export function rowsMax() {
	return Math.max(ROWS_MIN, Math.min(ROWS_MAX, Math.floor(SECONDS_PER_LIST_MAX * allowedRowsPerSecond())));
}

/**
 * How long to keep an answer. Some calls look at many more names than they return. Under a read rate, their time shows that.
 * @param {{rows?: number, tookMs: number, keptMsMin?: number}} cost
 */
export function keptMsFor({ rows = 0, tookMs, keptMsMin = 0 }) {
	const rowsPerSecond = Math.min(ROWS_PER_SECOND, SHARE_OF_READ_RATE * allowedRowsPerSecond());
	return Math.max(keptMsMin, 1000 * rows / rowsPerSecond, limitingNamespace() ? tookMs / SHARE_OF_READ_RATE : 0);
}
