// Handlers start in microtasks, and each start reads further tasks from the library's thread. With a backlog, the event loop would thus
// never turn, and the application's timers, requests and signals would wait. All workers of a process share the loop, and so this state.
import { now, setImmediate } from "../time";

/** Short tasks start in a row for this long, so that they rarely pay for a turn. */
const STARTS_MAX_MS = 5;

let row: { begunAt: number; nextTurn: Promise<void> } | undefined;

/** Returns the next turn of the event loop if a handler must wait for that before it starts. */
export function dueTurn(): Promise<void> | undefined {
  row ??= { begunAt: now(), nextTurn: new Promise(resolve => setImmediate(() => resolve((row = undefined)))) };
  return now() - row.begunAt < STARTS_MAX_MS ? undefined : row.nextTurn;
}
