// What locks, terms and memberships are like in Node. The conformance suite has their behaviour under faults.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Lost, NotAcquired } from "conclave-client";
import { blockUntil, gate, sharedCluster, until } from "./support.mjs";

const shared = sharedCluster();
const force = ({ name, token }) => shared.ask("lock/force_release", { name, token, now: true });

test("a lock returns its function's value or error, and is free afterwards", async t => {
  const client = shared.connect(t);
  const own = new Error("own");
  assert.equal(await client.lock("plain", held => held.name), "plain");
  await assert.rejects(
    client.lock("plain", () => Promise.reject(own)),
    error => error === own,
  );
  const held = await client.lock("plain", { waitMs: 0 });
  await held[Symbol.asyncDispose]();
  assert.throws(() => held.check(), { name: "Lost", reason: "RELEASED" });
  assert.equal((await shared.ask("lock/describe", { name: "plain" })).owner, undefined);
});

test("a loss aborts Node's own calls, and is thrown as Lost and not as their AbortError", async t => {
  const work = async held => {
    await Promise.all([force(held), sleep(600_000, undefined, { signal: held.signal })]);
  };
  await assert.rejects(shared.connect(t).lock("lost", work), error => error instanceof Lost && error.reason === "FORCED");
});

test("a function's own error wins over a loss", async t => {
  const [client, own] = [shared.connect(t), new Error("own")];
  const work = async held => {
    await force(held);
    await until("it is lost", () => held.remainingMs === 0);
    throw own;
  };
  await assert.rejects(client.lock("own", work), error => error === own);
});

test("disposal reports only a loss that the work has not seen", async t => {
  const client = shared.connect(t);
  const [seen, unseen] = await Promise.all([client.lock("seen"), client.lock("unseen")]);
  await Promise.all([force(seen), force(unseen)]);
  await assert.rejects(client.put("key", "", { guard: seen }), Lost);
  await seen[Symbol.asyncDispose]();
  await assert.rejects(unseen[Symbol.asyncDispose](), Lost);
  assert.equal(await client.get("key"), undefined);
});

test("a fetch that has finished does not hide a later loss from disposal", async t => {
  const held = await shared.connect(t).lock("fetched");
  await (await fetch(`http://${shared.cluster.endpoints}/health`, { signal: held.signal })).text();
  // Like the listener that fetch leaves behind, which a garbage collection may remove at any time.
  held.signal.addEventListener("abort", () => held.signal.reason);
  await force(held);
  await held.whenStopped();
  await assert.rejects(held[Symbol.asyncDispose](), { name: "Lost", reason: "FORCED" });
});

test("the signal shows a loss while the event loop is blocked", async t => {
  const held = await shared.connect(t).lock("blocked");
  const { signal } = held;
  const body = JSON.stringify({ name: "blocked", token: held.token, now: true });
  execFileSync(process.execPath, [
    "--eval",
    `fetch("http://${shared.cluster.endpoints}/v1/lock/force_release", { method: "POST", body: '${body}' })`,
  ]);
  blockUntil(() => signal.aborted);
  assert.throws(
    () => signal.throwIfAborted(),
    error => error === signal.reason && error.reason === "FORCED",
  );
  assert.equal(held.remainingMs, 0);
  await assert.rejects(held.release(), Lost);
});

test("with blockedMaxMs, a process that is stuck loses its lock", async () => {
  const { stdout, stderr } = await shared.run(`
    import { execFileSync } from "node:child_process";
    import { connect } from "conclave-client";
    const held = await connect({ ttlMs: 5000, timeoutMs: 60000, blockedMaxMs: 1000 }).lock("stuck");
    execFileSync(process.execPath, ["--eval", 'require("conclave-client").connect({ timeoutMs: 60000 }).lock("stuck", () => {})']);
    console.log(held.signal.reason.reason);
    await held.release().catch(() => {});`);
  assert.match(stdout, /^(IN_JEOPARDY|SESSION_EXPIRED)\n$/);
  assert.match(stderr, /exceeds blockedMaxMs/);
});

test("a signal ends a wait and leaves no claim, however many calls share it", async t => {
  const [holder, waiter, controller] = [shared.connect(t), shared.connect(t), new AbortController()];
  const onWarning = t.mock.fn();
  process.on("warning", onWarning);
  t.after(() => process.off("warning", onWarning));
  const held = await holder.lock("busy");
  const waits = Promise.allSettled(Array.from({ length: 30 }, () => waiter.lock("busy", { signal: controller.signal })));
  await until("it waits", async () => (await shared.ask("lock/describe", { name: "busy" })).waiters);
  controller.abort("enough");
  for (const { reason: error } of await waits)
    assert.deepEqual([error instanceof NotAcquired, error.reason, error.cause], [true, "CANCELLED", "enough"]);
  await assert.rejects(waiter.lock("busy", { signal: AbortSignal.timeout(20) }), { name: "NotAcquired", reason: "TIMED_OUT" });
  await until("no claim is left", async () => !(await shared.ask("lock/describe", { name: "busy" })).waiters);
  await held.release();
  assert.equal(onWarning.mock.callCount(), 0);
});

test("closing tells the work to stop, keeps its lock until it has, and lets it enqueue meanwhile", async t => {
  const [client, begun] = [shared.connect(t), gate()];
  const working = client.lock("closing", async held => {
    begun.open();
    await held.whenStopped();
    await held.whenStopped(); // This ends although the event is over.
    await assert.rejects(client.lock("another"), { reason: "CLIENT_CLOSED" });
    await client.queue("last-words").enqueue("bye", { guard: held });
    return held.signal.reason.reason;
  });
  await begun.opened;
  await client.close();
  assert.equal(await working, "CLIENT_CLOSED");
  await assert.rejects(client.get("key"), { name: "Rejected", reason: "CLIENT_CLOSED" });
});

test("a candidate campaigns again after a term, and its own error ends it", async t => {
  const client = shared.connect(t);
  const [tokens, own] = [[], new Error("own")];
  const candidate = client.elect("boss", { value: "me" }, async term => {
    assert.deepEqual(await client.leader("boss"), { token: term.token, value: Buffer.from("me") });
    if (tokens.push(term.token) === 2) throw own;
  });
  await assert.rejects(candidate.ended, error => error === own);
  assert.ok(tokens[0] < tokens[1]);
  assert.equal(await client.leader("boss"), undefined);
});

test("a member's updates reach a watcher in order, and a signal ends the watch", async t => {
  const [client, controller] = [shared.connect(t), new AbortController()];
  const membership = await client.join("web", "m", { value: "0" });
  const updates = Promise.all(["1", "2", "3"].map(value => membership.update(value)));
  const watching = async () => {
    for await (const { members } of client.watchGroup("web", { signal: controller.signal }))
      if (`${members[0].value}` === "3") controller.abort();
  };
  await assert.rejects(watching(), { reason: "CANCELLED" });
  await updates;
  assert.equal(membership.isMember, true);
  await membership.leave();
  assert.equal(membership.isMember, false);
  await assert.rejects(membership.update("4"), { reason: "NOT_MEMBER" });
});
