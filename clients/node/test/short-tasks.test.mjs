// The parts that make short tasks cheap.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { BusyMap, ENQUEUES, Timeouts } from "../build/internals.js";
import { gate, sharedCluster } from "./support.mjs";

const shared = sharedCluster();

test("a busy map keeps its entries and their order through its renewals", async () => {
  const [busy, plain] = [new BusyMap(), new Map()];
  for (let number = 0; number < 20_000; number++) {
    for (const map of [busy, plain]) {
      map.set(number, -number);
      if (number % 100 !== 0) map.delete(number - 7);
    }
    if (number % 500 === 0) await nextTurn();
  }
  assert.deepEqual([...busy], [...plain]);
});

test("an iteration of a busy map sees the changes that follow many additions", () => {
  const [map, seen] = [new BusyMap(), []];
  for (const key of ["first", "deleted"]) map.set(key, 0);
  for (const key of map.keys()) {
    seen.push(key);
    if (key !== "first") continue;
    for (let number = 0; number < 5000; number++) {
      map.set(number, 0);
      map.delete(number);
    }
    map.delete("deleted");
    map.set("added", 0);
  }
  assert.deepEqual(seen, ["first", "added"]);
});

test("shared timeouts end once and in their order, unless they are cancelled", async () => {
  const [timeouts, ended, last] = [new Timeouts(5), [], gate()];
  const added = Array.from({ length: 1000 }, (_, number) => {
    const timeout = timeouts.add(() => ended.push(number));
    if (number % 250 !== 0) timeout.cancel();
    return timeout;
  });
  added[250].cancel();
  timeouts.add(() => {
    follower.cancel();
    timeouts.add(last.open);
  });
  const follower = timeouts.add(() => ended.push("follower"));
  await last.opened;
  assert.deepEqual(ended, [0, 500, 750]);
});

test("a wall clock that jumps forward ends no shared timeout early", async () => {
  const { stdout } = await shared.run(`
    const wallClock = Date.now;
    let jump = 0;
    Date.now = () => wallClock() + jump;
    const { Timeouts } = await import("./build/internals.js");
    const timeouts = new Timeouts(50);
    timeouts.add(() => {});
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 60);
    // The timer of the first is due, and finds this one in the line.
    const addedAt = performance.now();
    timeouts.add(() => console.log(performance.now() - addedAt >= 49));
    jump = 3_600_000;`);
  assert.equal(stdout, "true\n");
});

test("enqueues are merged only if their names ascend in UTF-8", () => {
  const names = ["", "a", "a0", "b", "é", "\uffff", "😀", "😁"];
  const mayFollow = (earlier, later) => ENQUEUES.mayFollow({ tasks: [{ task: earlier }] }, { tasks: [{ task: later }] });
  for (const [place, earlier] of names.entries())
    assert.deepEqual(
      names.filter(later => mayFollow(earlier, later)),
      names.slice(place),
    );
});

test("a task that may be merged keeps its options and the injected headers", async t => {
  const client = shared.connect(t, { injectHeaders: headers => (headers.trace = "injected") });
  const queue = client.queue("independent");
  await queue.create({ keepResultMs: 3_600_000 });
  const [now, delayed] = await Promise.all([
    queue.enqueue(1, { prefix: "acme:", headers: { own: "given" } }),
    queue.enqueue(2, { delayMs: 3_600_000 }),
  ]);
  queue.work({ atOnce: 2 }, task => [task.name, task.headers]);
  assert.match(now.name, /^acme:/);
  assert.deepEqual(await now.result(), [now.name, { trace: "injected", own: "given" }]);
  assert.equal((await shared.ask("queue/task", { queue: "independent", task: delayed.name })).state, "LATER");
});
