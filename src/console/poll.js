// Decides when the page is refreshed. The pause starts with the answer, so a slow server is asked less often.
import { ApiError, cancelReads } from './api.js';
import { forgetAnswers } from './cache.js';

export const PAUSE_MS = 2000;
const PAUSE_MAX_MS = 30000;
const LATE_MS = 2000;

/** @type {{load: () => Promise<() => void>, fail: (error: unknown, pauseMs: number) => void, late: () => void} | undefined} */
let listener;
let timer = 0;
let round = 0;
let failures = 0;
let notBefore = 0;

/**
 * @param {() => Promise<() => void>} load Reads the data and returns a function that shows it.
 * @param {(error: unknown, pauseMs: number) => void} fail
 * @param {() => void} late Called if the answer takes long, well before the call times out.
 */
export function startPolling(load, fail, late) {
	listener = { load, fail, late };
	refresh();
}

export function stopPolling() {
	listener = undefined;
	refresh();
}

/** Abandons the current round and starts another, unless the tab is hidden or the server has asked us to wait. */
export async function refresh() {
	const thisRound = ++round;
	clearTimeout(timer);
	cancelReads();
	if (!listener || document.hidden) return;
	const { load, fail, late } = listener;
	let pauseMs = notBefore - performance.now();
	if (pauseMs <= 0) {
		timer = setTimeout(late, LATE_MS);
		try {
			const show = await load();
			if (thisRound !== round) return;
			show();
			failures = 0;
			pauseMs = PAUSE_MS;
		} catch (error) {
			if (thisRound !== round) return;
			const retryAfterMs = error instanceof ApiError ? error.retryAfterMs : 0;
			notBefore = performance.now() + retryAfterMs;
			pauseMs = Math.max(retryAfterMs, Math.min(PAUSE_MS * 2 ** failures++, PAUSE_MAX_MS));
			fail(error, pauseMs);
		}
	}
	if (thisRound !== round) return;
	clearTimeout(timer);
	timer = setTimeout(refresh, pauseMs);
}

/** Also reads what would otherwise be kept a little longer. */
export function refreshAll() {
	forgetAnswers();
	refresh();
}

document.addEventListener('visibilitychange', refresh);
