// The Node.js worker of tests/libraries/under_faults/languages_test.py, which describes it: fleet-worker.mjs ENDPOINTS RESOURCE ID TTL_SECONDS
import { writeSync } from "node:fs";
import { createConnection } from "node:net";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { codecs, ConclaveError, connect } from "../dist/index.js";

const [endpoints, resource, id, ttlSeconds] = process.argv.slice(2);
const STEP_MS = 50;
const BURST = 1300;
const BLOCK_MS = 7000;
const sicknesses = new Set();
/** What the next tasks do instead of their work. */
const nextTasks = [];

function log(message) {
  if (sicknesses.has("throwing")) throw new Error("the logger is sick");
  console.error(`${id}: ${message}`);
}

const client = connect({ endpoints, ttlMs: ttlSeconds * 1000, logger: { info() {}, warn: log, error: log } });

/** Any other error is a fault of the library or of this program, and ends the process. */
function expectConclaveError(error) {
  if (!(error instanceof ConclaveError)) throw error;
}

/** Returns whether all steps went through. */
async function visit(subject, grant, steps) {
  const [host, port] = resource.split(":");
  const socket = createConnection({ host, port, noDelay: true });
  const answers = createInterface({ input: socket })[Symbol.asyncIterator]();
  const ask = async what => {
    socket.write(`${what} ${grant.token} ${id} ${subject}\n`);
    return (await answers.next()).value === "ok";
  };
  let goesOn = await ask("enter");
  for (let step = 0; goesOn && step < steps; step++) {
    await sleep(STEP_MS);
    goesOn = !grant.signal.aborted && (await ask("write"));
  }
  await ask("leave");
  socket.destroy();
  return goesOn;
}

async function runTask(task) {
  const instead = nextTasks.pop();
  if (instead === "exit") process.exit(0);
  if (instead) throw new Error("as told");
  if (await visit(`task/${task.name}`, task, 4)) {
    await client.txn({ delete: task.key, put: { [`fleet-results/${task.name}/${task.token}`]: id }, guard: task });
  } else if (!task.signal.aborted) {
    throw new Error("the resource has refused the token");
  }
}

async function burst() {
  const locks = await Promise.all(
    Array.from({ length: BURST }, (_, number) => client.lock(`fleet-burst/${id}/${number}`).catch(expectConclaveError)),
  );
  const granted = locks.filter(Boolean);
  await Promise.all(granted.map(held => held.release().catch(expectConclaveError)));
  return granted.length;
}

async function flood(number) {
  while (sicknesses.has("flood")) {
    await client
      .queue("fleet-flood")
      .enqueue(null, { name: String(number) })
      .catch(expectConclaveError);
    await sleep(STEP_MS);
  }
}

async function obey() {
  for await (const word of createInterface({ input: process.stdin })) {
    sicknesses.add(word);
    if (word === "heal") sicknesses.clear();
    if (word === "flood") for (let number = 0; number < 70; number++) flood(number);
    if (word === "hold") client.lock(`fleet-held/${id}`, held => visit(`held/${id}`, held, Infinity));
    // The answer must be out before the process ends or blocks.
    writeSync(1, `${word} ${word === "burst" ? await burst() : ""}\n`);
    if (word === "throwing" || word === "exit") nextTasks.push(word);
    if (word === "loop") Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, BLOCK_MS);
  }
}

obey();
client.pool("fleet-pool").serve(item => visit(`item/${item.name}`, item, Infinity));
client.queue("fleet-queue", { codec: codecs.bytes }).work({ atOnce: 2 }, runTask);
for (;;) {
  await client
    .lock("fleet-lock", async held => {
      await visit("lock", held, 4);
      await client.put(`fleet-terms/${held.token}`, id, { guard: held });
    })
    .catch(expectConclaveError);
  await sleep(STEP_MS);
}
