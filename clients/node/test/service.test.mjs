import assert from "node:assert/strict";
import { test } from "node:test";
import { defineJob, Service } from "conclave-client";
import { gate, listen, sharedCluster, until } from "./support.mjs";

const shared = sharedCluster();
const KEEP = { keepResultMs: 3_600_000 };

test("a service declares and runs all kinds of work, stops, and starts again", async t => {
  const [client, seen] = [shared.connect(t), new Set()];
  const service = new Service(client, { around: (work, next) => seen.add(`${work.kind} ${work.source}`) && next() })
    .handle(defineJob("job"), () => {})
    .work("plain", { settings: { attempts: 3 } }, () => {})
    .cron("nightly", "30 2 * * *", { timeZone: "Europe/Berlin" }, () => {})
    .serve("carts", { shards: 2 }, item => item.whenStopped())
    .lead("sweeper", term => term.whenStopped());
  for (let round = 0; round < 2; round++) {
    seen.clear();
    assert.deepEqual([service.isHealthy, service.isReady], [false, false]);
    service.start();
    assert.deepEqual([service.isHealthy, service.isReady], [true, false]);
    await service.ready();
    assert.equal((await client.queue("plain").describe()).settings.attempts, 3);
    await Promise.all([client.queue("job").enqueue(), client.queue("plain").enqueue(), client.schedule("nightly").run()]);
    await until("all have run", () => seen.size === 5);
    await service.stop();
    assert.equal(await client.leader("sweeper"), undefined);
  }
  assert.deepEqual([...seen].sort(), ["item carts", "task job", "task nightly", "task plain", "term sweeper"]);
});

test("a transaction enqueues only into a queue that is declared open", async t => {
  const client = shared.connect(t);
  const put = queue => client.txn({ put: { [`${queue}/t`]: '{"a":1}' } });
  await client.queue("open-created").create({ open: true });
  // A queue that begins paused is created before it is declared, and must take this task then.
  await put("open-paused");
  const job = defineJob("open-typed", { ...KEEP, open: true });
  const service = new Service(client)
    .handle(job, ({ a }) => a + 1)
    .work("open-paused", { settings: { open: true, paused: true } }, () => {})
    .work("closed", () => {});
  await service.start().ready();
  for (const queue of ["open-created", "open-paused", "open-typed"]) {
    assert.equal((await client.queue(queue).describe()).settings.open, true);
    await put(queue);
  }
  assert.equal(await client.queue("open-typed").task("t").result(), 2);
  await assert.rejects(put("closed"), { reason: "NAME_TAKEN" });
});

test("many jobs share one worker, and a result can be awaited before it has started", async t => {
  const client = shared.connect(t);
  const jobs = Array.from({ length: 40 }, (_, number) => defineJob(`many/${number}`, KEEP));
  const results = Promise.all((await Promise.all(jobs.map(job => job.enqueue(client, { a: 100 })))).map(task => task.result()));
  const service = new Service(client);
  for (const [number, job] of jobs.entries()) service.handle(job, ({ a }) => a + number);
  service.start();
  assert.deepEqual(
    await results,
    jobs.map((_, number) => 100 + number),
  );
});

test("a schema converts the arguments, and its complaint names the field", async t => {
  const client = shared.connect(t);
  const validate = async ({ at }) =>
    at ? { value: { at: new Date(at) } } : { issues: [{ message: "is required", path: [{ key: "at" }] }] };
  const job = defineJob("checked", { ...KEEP, attempts: 1, schema: { "~standard": { validate } } });
  new Service(client).handle(job, ({ at }) => at.getTime()).start();
  assert.equal(await (await job.enqueue(client, { at: new Date(5) })).result(), 5);
  await assert.rejects((await job.enqueue(client, {})).result(), { error: /the field "at": is required/ });
  await assert.rejects(job.enqueue(client, [1]), { reason: "INVALID_REQUEST" });
});

test("an edited cron line takes effect, and a bad one ends the service", async t => {
  const client = shared.connect(t);
  await client.queue("edited").schedule("edited", "@daily", undefined, { timeZone: "Asia/Tokyo" });
  const service = new Service(client).cron("edited", "@hourly", () => {}).start();
  const { timeZone } = await until("it is edited", () =>
    client
      .schedule("edited")
      .describe()
      .then(found => found.expression === "@hourly" && found),
  );
  assert.equal(timeZone, "Asia/Tokyo");
  await service.stop();
  const bad = new Service(client).cron("edited", "61 * * * *", () => {});
  await assert.rejects(bad.run(), { name: "Rejected", reason: "INVALID_REQUEST", message: /the schedule "edited"/ });
  await assert.rejects(bad.ready(), { reason: "INVALID_REQUEST" });
});

test("a leader that fails campaigns again", async t => {
  const [client, second] = [shared.connect(t), gate()];
  let terms = 0;
  const service = new Service(client)
    .lead("flaky", term => (++terms === 1 ? assert.fail("as told") : (second.open() ?? term.whenStopped())))
    .start();
  await second.opened;
  assert.equal(service.isReady, true);
  assert.match(client.log.join(), /has failed, so it resigns and campaigns again.*as told/);
});

test("work that outlasts the grace is reported, and keeps its task until it ends", async t => {
  const [client, begun, finish] = [shared.connect(t), gate(), gate()];
  const service = new Service(client, { graceMs: 50 }).work("stubborn", () => begun.open() ?? finish.opened).start();
  const task = await client.queue("stubborn").enqueue();
  await begun.opened;
  await assert.rejects(service.stop(), { reason: "STILL_WORKING", message: /"stubborn"/ });
  assert.equal((await task.describe()).state, "RUNNING");
  finish.open();
  await until("it is done", async () => (await task.describe().catch(error => error)).reason === "NO_TASK");
});

test("in an outage a service is healthy, says what it waits for, and can stop", async t => {
  const service = new Service(shared.connect(t, { endpoints: await listen(t) }))
    .work("far", { settings: { attempts: 2 } }, () => {})
    .start();
  await assert.rejects(service.ready({ signal: AbortSignal.timeout(300) }), { reason: "TIMED_OUT", message: /waits for the queue "far"/ });
  assert.equal(service.isHealthy, true);
  await service.stop();
});

test("a mistake in the registration is refused at once", t => {
  const service = new Service(shared.connect(t));
  assert.throws(() => service.start(), /nothing to do/);
  service.handle(defineJob("twice"), () => {});
  assert.throws(() => service.work("twice", () => {}), /registered twice/);
  assert.throws(() => service.work("q", { concurrency: 2 }, () => {}), /no option concurrency/);
  assert.throws(() => service.serve("p", {}), /must be a function/);
  assert.throws(() => defineJob("j", { attempts: 0 }), /attempts must be/);
});

test("one signal lets a task finish, and a later one ends the process", async () => {
  const program = (queue, signals) => `
    import { setTimeout as sleep } from "node:timers/promises";
    import { connect, Service } from "conclave-client";
    const client = connect({ ttlMs: 60000, timeoutMs: 60000 });
    await client.queue("${queue}").enqueue();
    const service = new Service(client, { graceMs: 600000 }).work("${queue}", async () => {
      do {
        process.kill(process.pid, "SIGTERM");
        while (service.isHealthy) await sleep(10);
      } while (${signals > 1} && await sleep(300, true));
    });
    await service.run();
    console.log((await client.queue("${queue}").describe()).waiting, process.listenerCount("SIGTERM"));`;
  assert.equal((await shared.run(program("one-signal", 1))).stdout, "0 0\n");
  await assert.rejects(shared.run(program("more-signals", 2)), { code: 143 });
});
