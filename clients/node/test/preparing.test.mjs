// The conformance class Deploys has the ordinary handovers.
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { Service } from "conclave-client";
import { sharedCluster, until } from "./support.mjs";

const shared = sharedCluster();
const stay = item => item.whenStopped();

/** Its `prepare` returns only when it is cancelled. */
async function lateWorker(pool, seen) {
  const prepare = async ({ key, value, signal }) => {
    seen.push(`preparing ${value.length}`);
    await once(signal, "abort");
    return key;
  };
  const worker = pool.serve({ name: "next", prepare, discard: key => seen.push(`discarded ${key}`) }, () => seen.push("served"));
  await worker.ready();
  return worker;
}

for (const owner of ["service", "client"]) {
  test(`a ${owner} ends within its grace while the next owner hangs`, async t => {
    const [client, own, seen] = [shared.connect(t), shared.connect(t), []];
    const pool = client.pool(owner);
    await pool.create({ prepareTimeoutMs: 600_000 });
    await client.put(`${owner}/a`, "x".repeat(5000));
    const options = { prepare: offer => offer.name };
    const handler = item => seen.push(`serving ${item.prepared}`) && stay(item);
    const service = owner === "service" && new Service(own, { graceMs: 4000 }).serve(owner, options, handler).start();
    if (!service) own.pool(owner).serve(options, handler);
    await until("it serves", () => seen.length > 0);
    const next = await lateWorker(pool, seen);
    const begunAt = performance.now();
    await (service ? service.stop() : own.close({ graceMs: 4000 }));
    const tookMs = performance.now() - begunAt;
    assert.ok(tookMs >= 1900 && tookMs < 4000, `it took ${tookMs} ms`);
    await next.stop();
    assert.deepEqual([...new Set(seen)], ["serving a", "preparing 5000", `discarded ${owner}/a`]);
  });
}

test("a value that comes after the withdrawal is discarded once", async t => {
  const [client, seen] = [shared.connect(t), []];
  const pool = client.pool("late");
  await pool.create({ shards: 1, prepareTimeoutMs: 600_000, startWaitMs: 1 });
  pool.serve(stay);
  await client.route("late").owner(0, { waitMs: 60_000 });
  const next = await lateWorker(pool, seen);
  await shared.ask("pool/move", { pool: "late", item: "0", to: "next" });
  await until("it prepares", () => seen.length > 0);
  const { offered, settings } = await pool.describe();
  assert.deepEqual([offered, settings.prepareTimeoutMs, settings.startWaitMs], [1, 600_000, 1]);
  await client.delete("late/0");
  await until("it discards", () => seen.length > 1);
  await next.stop();
  assert.deepEqual(seen, ["preparing 0", "discarded late/0"]);
});

test("a service that fails three items says why it is not ready", async t => {
  const client = shared.connect(t);
  const service = new Service(client).serve("broken", { shards: 3 }, () => Promise.reject(new Error("no such bucket"))).start();
  await until("it has logged that", () => client.log.some(line => /not ready.*no such bucket/.test(line)));
  await assert.rejects(service.ready({ signal: AbortSignal.timeout(10) }), { reason: "TIMED_OUT", message: /no such bucket/ });
  assert.deepEqual([service.isHealthy, service.isReady], [true, false]);
  await service.stop();
});

test("bad options are refused, and so is a lookup after the router's end", async t => {
  const client = shared.connect(t);
  assert.throws(() => client.pool("absent").serve({ discard() {} }, stay), { reason: "INVALID_OPTIONS", message: /prepare/ });
  const router = client.route("absent");
  assert.equal(await router.owner("a", { waitMs: 0 }), undefined);
  await assert.rejects(router.owner(-1), { reason: "INVALID_OPTIONS" });
  const refused = assert.rejects(router.owner("a", { waitMs: Infinity }), { reason: "CLIENT_CLOSED" });
  await router.close();
  await refused;
});
