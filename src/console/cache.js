// Keeps the answers that cost the server too much to ask for them at every refresh.

/** @type {Map<string, {value: unknown, until: number}>} */
const entries = new Map();

/**
 * Returns the kept value, or loads it. Nothing is kept if loading throws.
 * @template T
 * @param {unknown[]} key @param {() => Promise<T>} load @param {(value: T, tookMs: number) => number} keptMs
 * @returns {Promise<T>}
 */
export async function remember(key, load, keptMs) {
	for (const [name, { until }] of entries) {
		if (until <= Date.now()) entries.delete(name);
	}
	const name = JSON.stringify(key);
	const entry = entries.get(name);
	if (entry) return /** @type {T} */ (entry.value);
	const start = Date.now();
	const value = await load();
	entries.set(name, { value, until: Date.now() + keptMs(value, Date.now() - start) });
	return value;
}

export function forgetAnswers() {
	entries.clear();
}
