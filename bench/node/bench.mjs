// Puts one load on Conclave's library or on a peer's, and prints its rate and the CPU time of one operation as JSON.
// tools/compare_libraries.py runs it. The loads are those of bench/go, and each library has its defaults.
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";

const { values: options } = parseArgs({
  options: {
    load: { type: "string", default: "locks" }, // or tasks
    library: { type: "string", default: "conclave" }, // or etcd3 for locks, or bullmq for tasks
    packages: { type: "string", default: "." }, // the folder in which the library is installed
    endpoints: { type: "string", default: "127.0.0.1:2379" },
    pids: { type: "string", default: "" }, // the servers' processes on this Linux machine, whose CPU time is then reported
    seconds: { type: "string", default: "3" },
    // These three are for tasks. If only one may wait, the rate is the inverse of a lone task's trip.
    "handler-ms": { type: "string", default: "0" },
    "value-bytes": { type: "string", default: "64" },
    "waiting-max": { type: "string", default: "4096" },
  },
});
const require = createRequire(resolve(options.packages, "package.json"));

const HOLDERS = 64;
const PRODUCERS = 64;
const HANDLERS = 64;
const HANDLER_MS = Number(options["handler-ms"]);
const WAITING_MAX = Number(options["waiting-max"]);
// V8 needs this long to compile the hot code.
const WARM_UP_MS = 3000;
const DATA = { value: "v".repeat(options["value-bytes"]) };
const QUEUE = `bench-${Date.now()}`;

/** The pairs of lock and release, or the tasks that were handled. */
let operations = 0;

function read() {
  // These fields after the program's name are the user and system time, in hundredths of a second.
  const ticks = options.pids
    .split(",")
    .filter(Boolean)
    .flatMap(pid => readFileSync(`/proc/${pid}/stat`, "utf8").split(") ").at(-1).split(" ").slice(11, 13));
  const { user, system } = process.cpuUsage(); // of all threads
  return { operations, ms: performance.now(), programUs: user + system, serversUs: ticks.reduce((sum, each) => sum + each * 10_000, 0) };
}

/** Runs the step in several loops at once, each of which passes its number. */
async function measure(loops, step) {
  let isOver = false;
  const running = Promise.all(
    Array.from({ length: loops }, async (_, number) => {
      while (!isOver) await step(number);
    }),
  );
  await sleep(WARM_UP_MS);
  const before = read();
  await sleep(options.seconds * 1000);
  const after = read();
  isOver = true;
  await running;
  const count = after.operations - before.operations;
  console.log(
    JSON.stringify({
      per_second: (count * 1000) / (after.ms - before.ms),
      program_us: (after.programUs - before.programUs) / count,
      servers_us: (after.serversUs - before.serversUs) / count,
    }),
  );
}

function measureLocks(withLock) {
  return measure(HOLDERS, async holder => {
    await withLock(`bench/${options.library}/${holder}`, () => {});
    operations++;
  });
}

let enqueued = 0;
const pausedProducers = [];

async function onTask() {
  if (HANDLER_MS) await sleep(HANDLER_MS);
  operations++;
  pausedProducers.shift()?.();
}

/** Each producer waits for the acknowledgement of its task before it adds the next, and pauses while too many tasks wait. */
function measureTasks(enqueue) {
  return measure(PRODUCERS, async () => {
    if (++enqueued - operations > WAITING_MAX) await new Promise(resume => pausedProducers.push(resume));
    await enqueue();
  });
}

const LOADS = {
  async "locks conclave"() {
    const client = require("conclave-client").connect({ endpoints: options.endpoints });
    await measureLocks((name, work) => client.lock(name, work));
    await client.close();
  },

  async "locks etcd3"() {
    const client = new (require("etcd3").Etcd3)({ hosts: options.endpoints.split(",") });
    await measureLocks((name, work) => client.lock(name).do(work));
    client.close();
  },

  async "tasks conclave"() {
    const client = require("conclave-client").connect({ endpoints: options.endpoints });
    const queue = client.queue(QUEUE);
    const worker = queue.work({ atOnce: HANDLERS }, onTask);
    await measureTasks(() => queue.enqueue(DATA));
    await worker.drain();
    await queue.purge();
    await queue.delete();
    await client.close();
  },

  async "tasks bullmq"() {
    const { Queue, Worker } = require("bullmq");
    const [host, port] = options.endpoints.split(":");
    const connection = { host, port: Number(port) };
    const queue = new Queue(QUEUE, { connection });
    const worker = new Worker(QUEUE, onTask, { connection, concurrency: HANDLERS });
    await measureTasks(() => queue.add("task", DATA));
    await worker.close();
    await queue.obliterate();
    await queue.close();
  },
};

const load = LOADS[`${options.load} ${options.library}`];
if (!load) throw new Error(`the library "${options.library}" has no load "${options.load}"`);
await load();
