// The program that clients/conformance/runner.py tests: node driver.mjs ENDPOINTS TTL_MS TIMEOUT_MS
import { AsyncLocalStorage } from "node:async_hooks";
import { existsSync } from "node:fs";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { codecs, ConclaveError, connect, defineJob, DoNotRetry, Lost, NotAcquired, RetryAfter, Service } from "conclave-client";
import { callFamily, familyBelow, handleFamily } from "./driver-families.mjs";
import { callValue, handleValues } from "./driver-values.mjs";

const HOUR_MS = 3_600_000;

let isThrowing = false;
let executor = new AbortController();
let unlocking = new AbortController();
/** What `drain` ends. */
const workers = [];
const routers = new Map();
/** The service of `serve_prepared`. */
let preparing;

function log(line) {
  if (isThrowing) throw Object.create(null);
  console.error(line);
}

const client = connect({
  endpoints: process.argv[2],
  ttlMs: Number(process.argv[3]),
  timeoutMs: Number(process.argv[4]),
  logger: { info: log, warn: log, error: log },
  injectHeaders: () => isThrowing && log(),
});

const seconds = () => Number(process.hrtime.bigint()) / 1e9;
const tell = (event, name, more) => process.stdout.write(`${JSON.stringify({ event, name, ...more })}\n`);
const queueOf = name => client.queue(name, { codec: codecs.text });
const aborted = signal => new Promise(resolve => (signal.aborted ? resolve() : signal.addEventListener("abort", resolve)));

function report(name, error) {
  if (error instanceof NotAcquired) tell("not_acquired", name, { reason: error.reason });
  else if (error instanceof ConclaveError) tell("failed", name, { reason: error.reason, kind: error.kind, message: error.message });
  else throw error;
}

/** The listener stands for work that sleeps, so `told` is false if the abort only shows to a check. */
async function hold(grant, name, more, isOver) {
  const fields = { token: grant.token, ...more, granted_at: seconds(), believed_until: seconds(), reason: "", told: false };
  grant.signal.addEventListener("abort", () => (fields.told = true));
  tell("granted", name, fields);
  try {
    for (; ; await sleep(1)) {
      const askedAt = seconds();
      // A check would itself send the signal, and so hide a silent clock.
      if (isThrowing && !fields.told && !isOver()) continue;
      grant.check();
      fields.believed_until = askedAt;
      if (isOver()) return;
    }
  } catch (error) {
    fields.reason = error.reason;
    throw error;
  } finally {
    tell("ended", name, fields);
  }
}

async function many({ name, many: count }, call) {
  const results = await Promise.allSettled(Array.from({ length: count }, (_, number) => call(number)));
  const errors = {};
  for (const { reason: error } of results.filter(result => result.status === "rejected"))
    errors[error.reason] = (errors[error.reason] ?? 0) + 1;
  const values = results.filter(result => result.status === "fulfilled").map(result => result.value);
  tell("many", name, { granted: values.length, errors });
  return values;
}

async function store(key, value, options) {
  await client.put(key, value, options);
  tell("stored", key);
}

async function deletePrefix(prefix, options) {
  tell("deleted", prefix, { count: await client.deletePrefix(prefix, options) });
}

const innerLocks = new Set();
const outsideOfTasks = AsyncLocalStorage.snapshot();

async function swallowLoss(lock) {
  const held = await client.lock(lock);
  await hold(held, lock, {}, () => false).catch(() => {});
  await held.release().catch(() => {});
}

async function runTask(task) {
  const { data } = task;
  const [how, lock] = data.split(":");
  if (how === "always_lock" || (["lock", "detached_lock"].includes(how) && !innerLocks.has(lock))) {
    innerLocks.add(lock);
    return how === "detached_lock" ? outsideOfTasks(swallowLoss, lock) : swallowLoss(lock);
  }
  const { signal: unlocked } = unlocking;
  const holding = hold(
    task,
    task.key,
    { attempt: task.attempt, headers: task.headers },
    () => data !== "swallow" && (data !== "hold" || unlocked.aborted),
  );
  await (data === "swallow" ? holding.catch(() => {}) : holding);
  if (data === "exit") process.exit(0);
  if (data === "fail") throw new Error("as told");
  if (data === "later") throw new RetryAfter(HOUR_MS);
  if (data === "never") throw new DoNotRetry();
  if (data === "commit") await client.txn({ delete: task.key, put: { [`${task.queue}.results/${task.name}`]: "" }, guard: task });
  return data.startsWith("result:") ? data.slice("result:".length) : undefined;
}

async function untilReturned(name, runner) {
  workers.push(runner);
  await runner.ended;
  tell("returned", name);
}

const exists = key => client.get(key).then(Boolean, () => false);

async function awaitKey(key, signal) {
  while (key && !(await exists(key))) await sleep(20, undefined, { signal });
}

async function prepare(command, { key, name, signal }) {
  tell("preparing", key);
  if (command.fails || (command.fails_until && !(await exists(command.fails_until)))) throw new Error("as told");
  await awaitKey(command.gate, signal).catch(error => {
    tell("cancelled", key);
    throw error;
  });
  tell("prepared", key);
  return name;
}

function addends({ a, b = 1 }) {
  for (const [field, value] of Object.entries({ a, b }))
    if (!Number.isInteger(value)) throw new TypeError(`the field ${field} is no integer`);
  return { a, b };
}

const addOn = queue => defineJob(queue, { keepResultMs: HOUR_MS, schema: addends });
const leaderFields = leader => ({ token: leader?.token ?? 0, value: leader?.value.toString() ?? "" });
const unixSeconds = date => (date ? Math.floor(date.getTime() / 1000) : 0);

const commands = {
  async lock(command, unlocked) {
    const { name, times, then_put: key, then_delete_prefix: prefix } = command;
    const options = { waitMs: command.wait_ms, shared: command.shared, atOnce: command.at_once };
    if (command.many) {
      const all = await many(command, number => client.lock(`${name}/${number}`, { ...options, signal: unlocked }));
      await aborted(unlocked);
      await Promise.allSettled(all.map(held => held.release()));
      return tell("released", name);
    }
    const work = held =>
      hold(held, name, {}, () => times > 0 || unlocked.aborted).finally(async () => {
        if (prefix) await deletePrefix(prefix, { guard: held }).catch(error => report(prefix, error));
        if (key) await store(key, "", { guard: held }).catch(error => report(key, error));
      });
    for (let turn = 0; turn < (times ?? 1); turn++) {
      await client.lock(name, options, work).catch(error => error instanceof Lost || Promise.reject(error));
    }
  },

  async elect({ name, value, priority }, unlocked) {
    const candidate = client.elect(name, { value, priority }, async term => {
      await hold(term, name, {}, () => unlocked.aborted);
      void candidate.stop();
    });
    await candidate.ended;
  },

  leader: async ({ name }) => tell("leader", name, leaderFields(await client.leader(name))),

  async observe({ name }) {
    for await (const leader of client.observe(name)) tell("leader", name, leaderFields(leader));
  },

  async join({ name, member, value }, unlocked) {
    const membership = await client.join(name, member, { value });
    tell("joined", name);
    await aborted(unlocked);
    await membership.leave();
    tell("left", name);
  },

  async watch({ name }) {
    for await (const { members } of client.watchGroup(name)) {
      tell("view", name, { members: Object.fromEntries(members.map(member => [member.name, member.value.toString()])) });
    }
  },

  serve: ({ name, worker }) => {
    return untilReturned(
      name,
      client.pool(name).serve({ name: worker, signal: executor.signal }, item => hold(item, item.key, {}, () => false)),
    );
  },

  serve_prepared(command) {
    const { name, worker, address } = command;
    const options = { name: worker, address, prepare: offer => prepare(command, offer), discard: item => tell("freed", `${name}/${item}`) };
    const handler = item => hold(item, item.key, { prepared: item.prepared }, () => false).finally(() => awaitKey(command.stop_gate));
    const stopping = new AbortController();
    preparing = new Service(client).serve(name, options, handler);
    return untilReturned(name, { ended: preparing.run({ signal: stopping.signal }), drain: async () => stopping.abort() });
  },

  ready: ({ name }) => tell("ready", name, { is_ready: preparing.isReady }),

  async route({ name, item, shard, wait_ms: waitMs = 0, after }) {
    if (!routers.has(name)) routers.set(name, client.route(name));
    const { worker = "", address = "", token = 0 } = (await routers.get(name).owner(item ?? shard, { waitMs, after })) ?? {};
    tell("owner", name, { worker, address: address.toString(), token });
  },

  work: ({ name, at_once: atOnce }) => untilReturned(name, queueOf(name).work({ atOnce, signal: executor.signal }, runTask)),

  async enqueue(command) {
    const { name, task, value = "", headers, together, if_absent: ifAbsent } = command;
    if (command.many) return many(command, number => queueOf(name).enqueue(value, { name: task + number, ifAbsent }));
    const tasks = Array.from({ length: together ?? 1 }, (_, number) => ({ name: task + (number || ""), data: value, headers }));
    tell("enqueued", name, { result: (await queueOf(name).enqueueMany(tasks, { ifAbsent }))[0].status });
  },

  async outcome({ name, task, wait_ms: waitMs = 0 }) {
    const fields = await queueOf(name)
      .task(task)
      .result({ waitMs })
      .then(
        result => ({ reason: "", result }),
        error => ({ reason: error.reason, error: error.error, stack_trace: error.stackTrace }),
      );
    tell("outcome", name, { task, ...fields });
  },

  work_add({ name }) {
    const stopping = new AbortController();
    const ended = new Service(client).handle(addOn(name), ({ a, b }) => ({ sum: a + b })).run({ signal: stopping.signal });
    return untilReturned(name, { ended, drain: async () => stopping.abort() });
  },

  async call_add({ name, a, b }) {
    const task = await addOn(name).enqueue(client, { a, b });
    tell("sum", name, await task.result({ waitMs: 60_000 }));
  },

  work_values({ name }) {
    const stopping = new AbortController();
    const ended = handleValues(new Service(client), name).run({ signal: stopping.signal });
    return untilReturned(name, { ended, drain: async () => stopping.abort() });
  },

  async call_value({ name, queue, how, value }) {
    try {
      tell("value", name, { text: await callValue(client, queue, how, value) });
    } catch (error) {
      tell("value", name, { error: String(error) });
    }
  },

  work_family({ name, only }) {
    const stopping = new AbortController();
    const ended = handleFamily(client, name, only).run({ signal: stopping.signal });
    return untilReturned(name, { ended, drain: async () => stopping.abort() });
  },

  async call_family(command) {
    await callFamily(client, command);
    tell("enqueued", command.name, { result: "ENQUEUED" });
  },

  async call_job({ name, job, task, delay_ms: delayMs }) {
    tell("enqueued", name, { result: (await familyBelow(name)[job].enqueue(client, {}, { name: task, delayMs })).status });
  },

  async create_schedule({ name, expression, queue, value = "", replace, ...more }) {
    const options = {
      timeZone: more.time_zone,
      lateMaxMs: more.late_max_ms,
      startWithinMs: more.start_within_ms,
      allowOverlap: more.allow_overlap,
    };
    tell("schedule", name, { is_new: await queueOf(queue).schedule(name, expression, value, { ...options, replace }) });
  },

  async describe_schedule({ name }) {
    const { expression, queue, paused, runs, skipped, ...more } = await client.schedule(name).describe();
    tell("schedule", name, {
      expression,
      queue,
      paused,
      runs,
      skipped,
      time_zone: more.timeZone,
      value: more.value.toString(),
      late_max_ms: more.lateMaxMs,
      allow_overlap: more.allowOverlap,
      next: more.next.map(unixSeconds),
      last: unixSeconds(more.last),
    });
  },

  async list_schedules({ name }) {
    const found = [];
    for await (const each of client.schedules(name)) found.push(`${each.name} ${each.startWithinMs} ${each.lastState}`);
    tell("schedule", name, { found });
  },

  run_schedule: async ({ name }) => tell("schedule", name, { task: await client.schedule(name).run() }),
  pause_schedule: async ({ name }) => tell("schedule", name, await client.schedule(name).pause()),
  resume_schedule: async ({ name }) => tell("schedule", name, await client.schedule(name).resume()),
  delete_schedule: async ({ name }) => tell("schedule", name, await client.schedule(name).delete()),

  put: ({ name, value = "", timeout_ms: limit }) => store(name, value, { signal: limit && AbortSignal.timeout(limit) }),
  delete_prefix: ({ name }) => deletePrefix(name),

  async get_prefix({ name }) {
    const { keys, revision } = await client.getPrefix(name);
    tell("keys", name, { revision, keys: Object.fromEntries(keys.map(({ key, value }) => [key, value.toString()])) });
  },

  async watch_keys({ name, prefix, after }) {
    const changes = await (prefix ? client.watchPrefix(name, { after }) : client.watch(name, { after }));
    tell("watching", name);
    for await (const { key, value, isDeleted, revision } of changes)
      tell("change", name, { key, value: value.toString(), deleted: isDeleted, revision });
  },

  sicken({ name, how, until }) {
    if (!["throwing", "executor", "loop"].includes(how)) return tell("not_applicable", name);
    isThrowing ||= how === "throwing";
    if (how === "executor") {
      executor.abort();
      executor = new AbortController();
    }
    tell("sick", name);
    while (how === "loop" && !existsSync(until)) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10);
  },

  heal({ name }) {
    isThrowing = false;
    tell("healed", name);
  },

  unlock() {
    unlocking.abort();
    unlocking = new AbortController();
  },

  drain() {
    for (const worker of workers.splice(0)) worker.drain().catch(() => {}); // Its own command reports how it has ended.
  },
};

const running = [];
/** The locks of `many` are held without checks, so they end only with `unlock`, or with the input. */
const ending = new AbortController();
for await (const line of createInterface({ input: process.stdin })) {
  const command = JSON.parse(line);
  const unlocked = command.many ? AbortSignal.any([unlocking.signal, ending.signal]) : unlocking.signal;
  running.push((async () => commands[command.do](command, unlocked))().catch(error => report(command.name, error)));
}
isThrowing = false;
ending.abort();
await client.close();
unlocking.abort();
await Promise.all(running);
