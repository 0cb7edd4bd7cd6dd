import assert from "node:assert/strict";
import { test } from "node:test";
import { codecs, defineJob, makeTask, Postpone, RetryAfter, Service } from "conclave-client";
import { sharedCluster } from "./support.mjs";

const shared = sharedCluster();
const KEEP = { keepResultMs: 3_600_000 };
const DAY_MS = 86_400_000;
const INVALID = { reason: "INVALID_OPTIONS" };

test("a call is a value, and refuses uses that would drop an option", async t => {
  const [client, job, headers] = [shared.connect(t), defineJob("value"), { a: "1" }];
  const call = job.task({ id: 1 }, { name: "n", headers, delayMs: undefined });
  headers.a = "2";
  assert.deepEqual(call, job.task({ id: 1 }, { name: "n", headers: { a: "1" } }));
  assert.notDeepEqual(call, job.task({ id: 1 }, { name: "n", headers }));
  assert.deepEqual([job.task({}, { name: "n" }).key, job.task().value], ["value/n", "{}"]);
  assert.throws(() => call.key, INVALID);
  assert.throws(() => job.task().key, INVALID);
  assert.throws(() => new Service(client).schedule("s", "@daily", call), INVALID);
  await assert.rejects(client.schedule("s").create("@daily", call), INVALID);
  for (const options of [
    { delayMs: 401 * DAY_MS },
    { name: "n", uniqueForMs: 31 * DAY_MS },
    { after: "q/t" },
    { after: ["t"] },
    { delay: 1 },
  ])
    assert.throws(() => job.task({}, options), INVALID);
  assert.deepEqual([new Postpone(500 * DAY_MS).delayMs, new RetryAfter(500 * DAY_MS).delayMs], [400 * DAY_MS, 30 * DAY_MS]);
});

test("a bulk enqueue honours the options of each call", async t => {
  const [client, job] = [shared.connect(t), defineJob("bulk")];
  const large = client.queue("bulk-large", { codec: codecs.bytes });
  const options = [{ name: "n" }, { name: "n" }, { name: "n", ifAbsent: true }, { delayMs: DAY_MS }];
  const calls = [...options.map((each, id) => job.task({ id }, each)), ...Array(40).fill(large.newTask(Buffer.alloc(60_000)))];
  const tasks = await client.enqueueAll(calls);
  assert.deepEqual(
    tasks.slice(0, 3).map(task => task.isNew),
    [true, true, false],
  );
  assert.equal(String((await client.get("bulk/n")).value), '{"id":1}');
  assert.equal((await tasks[3].describe()).state, "LATER");
  assert.equal((await large.describe()).waiting, 40);
});

test("a family with a mistake enqueues nothing", async t => {
  const [client, job] = [shared.connect(t), defineJob("mistaken", KEEP)];
  const family = (more, options) => client.enqueueAll([job.task(), ...more], { then: job.task({}, options) });
  const prefixed = Array.from({ length: 16 }, (_, index) => job.task({}, { prefix: `${index}:` }));
  await assert.rejects(family(prefixed), /at most 16/);
  await assert.rejects(family([job.task({}, { name: "own" })]), /names its children/);
  await assert.rejects(family([{ data: 1 }]), /needs a call/);
  await assert.rejects(family([], { prefix: "a:", after: ["mistaken/a:"] }), /await itself/);
  await assert.rejects(family([prefixed[0]], { after: ["mistaken/0:"] }), /includes the other/);
  await assert.rejects(family([defineJob("forgetful").task()]), { reason: "RESULTS_NOT_KEPT" });
  await assert.rejects(client.enqueueAll([job.task()], { afterFailures: true }), INVALID);
  await assert.rejects(job.enqueue(client, {}, { afterFailures: true }), INVALID);
  await assert.rejects(job.queue(client).describe(), { reason: "NO_QUEUE" });
});

test("a plain task awaits a child and the children that this adds", async t => {
  const client = shared.connect(t);
  const [children, parents] = [client.queue("children"), client.queue("parents")];
  await children.create(KEEP);
  await parents.create({ ...KEEP, onDead: "failures" });
  await children.enqueue("child", { name: "f:1" });
  const parent = await parents.enqueue(null, { after: ["children/f:"] });
  const [task, queue] = [await parent.describe(), await parents.describe()];
  assert.deepEqual([task.blocked, queue.blocked, queue.settings.onDead], [true, 1, "failures"]);
  assert.deepEqual(task.awaited, [{ name: "children/f:", unfinished: 1, firstUnfinished: "children/f:1" }]);
  children.work(async ({ data, name }) => {
    if (data === "child") await children.enqueue("grandchild", { prefix: `${name}:` });
    return data;
  });
  parents.work(async running => {
    const results = [];
    for await (const child of children.awaited(running)) results.push(await child.result());
    return results;
  });
  assert.deepEqual(await parent.result(), ["child", "grandchild"]);
});

test("a service and a client schedule a call of a job without arguments", async t => {
  const [client, job] = [shared.connect(t), defineJob("tick", KEEP)];
  const service = new Service(client).handle(job, { atOnce: 1 }, args => args).schedule("ticks", "@yearly", job.task());
  await service.start().ready();
  assert.equal(await client.schedule("tocks").create("@yearly", job.task({ a: 1 })), true);
  const run = async name =>
    job
      .queue(client)
      .task(await client.schedule(name).run())
      .result();
  assert.deepEqual([await run("ticks"), await run("tocks")], [{}, { a: 1 }]);
  await service.stop();
});

test("a test supplies the awaited tasks", async t => {
  const task = makeTask({}, { awaited: [{ result: 4 }, { queue: "other", result: 5 }, { error: "broken" }] });
  const [client, job, seen] = [shared.connect(t), defineJob("faked"), []];
  for await (const child of job.awaited(client, task)) seen.push(await child.result().catch(error => `${error.reason} ${error.error}`));
  assert.deepEqual(seen, [4, "TASK_DEAD broken"]);
  await assert.rejects(job.awaited(client, {}).next(), INVALID);
});
