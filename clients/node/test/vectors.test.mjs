// Plays the vectors of the conformance suite on the session's core. clients/conformance/README.md describes their fields.
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { assignmentKey, Assignments, decode, encode, SessionCore, SessionResponseTable } from "../build/internals.js";
import { CONFORMANCE } from "./support.mjs";

const VECTORS = process.env.CONCLAVE_VECTORS ?? CONFORMANCE;

class Player {
  now = 0;
  calls = new Map();
  labels = new Map();
  renewals = [];
  assignments = new Assignments();
  /** Whether each assignment that is not being returned is still owned. */
  running = new Map();
  returning = new Map();

  constructor(ttlMs) {
    let lastId = 0;
    this.core = new SessionCore(ttlMs, () => ++lastId);
  }

  act(step) {
    const { core } = this;
    const now = (this.now = Number(step.at ?? this.now));
    // Like the real owner, this ticks only when the core has asked for it.
    if (core.nextDeadline() <= now) core.tick(now);
    if (step.call) {
      for (let number = 0; number < (step.times ?? 1); number++) this.call(step, number || "");
    } else if (step.answer === "open") {
      core.onOpened(now);
    } else if (step.answer === "close") {
      core.onClosed();
    } else if (step.answer) {
      const sentAt = this.renewals.shift();
      if (step.error) core.onRenewalRefused(now, step.error, "");
      else core.onRenewed(now, sentAt);
    } else if (step.receive) {
      core.onResponse(now, decode(SessionResponseTable, encode(SessionResponseTable, step.receive)));
    } else if (step.link) {
      core.attach(step.link === "up" ? now : Infinity);
      this.renewals = [];
    }
  }

  call(step, suffix) {
    const { core, now } = this;
    const { call: kind, name, member } = step;
    let operation;
    if (kind === "close") return core.close();
    if (kind === "cancel") return core.cancel(now, this.calls.get(step.of));
    if (kind === "release") {
      operation = core.release(this.calls.get(step.of));
    } else if (kind === "consume" || kind === "enqueue") {
      operation = core.submit(kind, "capacity" in step ? { capacity: step.capacity } : {});
    } else if (kind === "enqueue_unnamed") {
      operation = core.submit("enqueue_many", { queue: name, tasks: [{ task: "random" }] }, true);
    } else if (["give_back", "done", "failed"].includes(kind)) {
      const item = { item: step.item + suffix, token: step.token };
      operation = core.submit(kind, { queue: name, task: item.item, token: item.token });
      this.returning.set(operation, assignmentKey(name, item));
      this.running.delete(assignmentKey(name, item));
    } else {
      const request = {
        kind,
        body: {},
        name: name + suffix + (kind === "serve" ? ".workers" : ""),
        member,
        isTry: step.try,
        mayWait: step.if_free,
      };
      operation = core.claim(request, now + Number(step.wait_ms ?? Infinity));
    }
    this.calls.set((step.as ?? "") + suffix, operation);
    this.labels.set(operation, (step.as ?? "") + suffix);
  }

  takeSent() {
    const requests = this.core.takeRequests(this.now);
    // This library sends a single task as a list of one.
    const kindOf = ({ kind, body }) => (kind === "enqueue_many" && body.tasks.length === 1 ? "enqueue" : kind);
    const textOf = request => `${kindOf(request)} ${request.sequence ?? request.body?.incarnation ?? ""}`.trim();
    for (const { kind } of requests) if (kind === "keep_alive") this.renewals.push(this.now);
    return {
      sends: requests.map(textOf),
      sends_count: requests.length,
      again: requests.filter(request => request.followsDoubt).map(textOf),
    };
  }

  takeTold() {
    const [told, items, changes] = [[], [], []];
    for (const event of this.core.takeEvents()) {
      const label = this.labels.get(event.operation ?? event.claim) ?? "";
      if (event.type === "ended") told.push(`${label} ${event.outcome} ${event.reason ?? ""}`.trim());
      if (event.type === "lost") told.push(`${label} revoked ${event.reason}`);
      if (event.type === "wanted") told.push(`${label} wanted`);
      if (event.type === "items") changes.push(...this.assignments.apply(event.items, event.revision));
      if (event.outcome === "done" && this.returning.has(event.operation)) {
        this.assignments.onReturned(
          this.returning.get(event.operation),
          (event.response.task_ended ?? event.response.given_back).revision ?? 0,
        );
      }
    }
    if (this.core.hasEnded) changes.push(...[...this.running.keys()].map(key => ({ type: "lost", key })));
    for (const { type, key } of changes) {
      if (type !== "assigned" && (!this.running.get(key) || type === "listed")) continue;
      this.running.set(key, type !== "lost");
      items.push(`${key} ${type}`);
    }
    return { told: told.sort(), items: items.sort() };
  }

  observe() {
    const { core } = this;
    const found = { ...this.takeSent(), ...this.takeTold() };
    const ifSafe = list => (core.state === "safe" ? list.sort() : []);
    return {
      ...found,
      holds: ifSafe([...this.calls].filter(([, call]) => call.stage === "held").map(([label, call]) => `${label} ${call.token}`)),
      owns: ifSafe([...this.running].filter(([, isOwned]) => isOwned).map(([key]) => key)),
      state: core.state,
      safe_until: core.safeUntil,
      session_ids: core.id,
      needs_server: core.needsServer,
    };
  }
}

const files = readdirSync(VECTORS, { recursive: true }).filter(name => /^(stream\/|merging\/)?[^/]*\.json$/.test(name));
const vectors = files.flatMap(name => JSON.parse(readFileSync(join(VECTORS, name), "utf8")));

test("the vectors are found", () => assert.ok(vectors.length >= 60, `there are only ${vectors.length}`));

for (const { name, ttl_ms: ttlMs, steps } of vectors) {
  test(name, () => {
    const player = new Player(Number(ttlMs));
    for (const [index, step] of steps.entries()) {
      player.act(step);
      const expected = { told: [], items: [], ...step };
      for (const [field, value] of Object.entries(player.observe()).filter(([each]) => each in expected)) {
        assert.deepEqual(
          { step: index + 1, [field]: value },
          { step: index + 1, [field]: typeof value === "number" ? Number(expected[field]) : expected[field] },
        );
      }
    }
  });
}
