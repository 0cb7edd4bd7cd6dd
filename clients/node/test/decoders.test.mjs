// Checks the codec against known bytes, and fuzzes all that reads what a peer has sent. CONCLAVE_FUZZ_RUNS makes that longer.
import assert from "node:assert/strict";
import { test } from "node:test";
import * as internals from "../build/internals.js";

const { decode, encode, frameOf, Frames, Lines, Malformed, SessionRequestTable, SessionResponseTable } = internals;
const RUNS = Number(process.env.CONCLAVE_FUZZ_RUNS ?? 10_000);

/** A seeded generator, so that a failure repeats. It returns an integer below the bound. */
function randomFrom(state) {
  return bound => {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
    return Math.floor((state / 2 ** 32) * bound);
  };
}

const pick = (random, list) => list[random(list.length)];
const bytes = (random, count) => Buffer.from(Array.from({ length: count }, () => random(256)));

function valueOf(random, type) {
  const sizes = [0, 1, 127, 128, 2 ** 31 - 1];
  if (type.byName) return messageOf(random, type);
  if (type.values) return pick(random, type.values);
  return {
    bool: () => random(2) === 1,
    string: () => pick(random, ["", "a", "grüße 🔑", "x".repeat(300)]),
    bytes: () => bytes(random, random(9)).toString("base64"),
    id: () => pick(random, ["0", "4611686018427387903", "-5"]),
    int32: () => pick(random, [...sizes, -1]),
    uint32: () => pick(random, [...sizes, 2 ** 32 - 1]),
    int64: () => pick(random, [...sizes, -1, Number.MAX_SAFE_INTEGER]),
    uint64: () => pick(random, [...sizes, Number.MAX_SAFE_INTEGER]),
  }[type]();
}

function messageOf(random, table) {
  const fields = [...table.byName.values()].filter(() => random(table.byName.size) < 3);
  const one = field => valueOf(random, field.type);
  return Object.fromEntries(
    fields.map(field => [field.name, field.isList ? Array.from({ length: 1 + random(3) }, () => one(field)) : one(field)]),
  );
}

function mutated(random, data) {
  const at = random(data.length + 1);
  return Buffer.concat([data.subarray(0, at), bytes(random, random(3)), data.subarray(at + pick(random, [0, 1, 2, data.length]))]);
}

function* piecesOf(random, data) {
  for (let at = 0; at < data.length;) yield data.subarray(at, (at += 1 + random(40)));
}

test("known bytes are read as protobuf defines them", () => {
  const read = hex => decode(SessionResponseTable, Buffer.from(hex, "hex"));
  assert.deepEqual(read("10ac029a01050a01611007"), { sequence: 300, granted: { name: "a", token: 7 } });
  assert.deepEqual(read("3a06120201021803"), { kept: { gone: [1, 2], failed: [3] } }, "lists may be packed or not");
  assert.deepEqual(read("f80701f9070102030405060708fa070100fd07010203041001"), { sequence: 1 }, "unknown fields are skipped");
  assert.deepEqual(read("4a020809"), { ended: { reason: "9" } }, "so is a newer server's reason kept");
  assert.equal(encode(SessionRequestTable, { sequence: 300 }).toString("hex"), "10ac02");
});

test("a token that a number would round is refused", () => {
  assert.throws(() => decode(SessionResponseTable, Buffer.from("9a0109108180808080808010", "hex")), /token is too large/);
});

test("a message larger than the writer's buffer survives", () => {
  const request = { sequence: 1, enqueue: { queue: "q", payload: Buffer.alloc(200_000, 7).toString("base64"), task: "t" } };
  assert.deepEqual(decode(SessionRequestTable, encode(SessionRequestTable, request)), request);
});

test("random messages survive, and damaged ones are read or refused as malformed", () => {
  const random = randomFrom(1);
  let refused = 0;
  for (let run = 0; run < RUNS; run++) {
    const table = pick(random, [SessionRequestTable, SessionResponseTable]);
    const message = messageOf(random, table);
    const data = Buffer.from(encode(table, message));
    assert.deepEqual(decode(table, data), message);
    const damaged = run % 10 === 0 ? bytes(random, random(30)) : mutated(random, data);
    try {
      decode(table, damaged);
    } catch (error) {
      assert.ok(error instanceof Malformed, `${damaged.toString("hex")}: ${error.stack}`);
      refused++;
    }
  }
  assert.ok(refused > RUNS / 10 && refused < RUNS, `${refused} were refused`);
});

test("frames and lines do not depend on how the bytes arrive", () => {
  const random = randomFrom(2);
  for (let run = 0; run < RUNS / 10; run++) {
    const texts = Array.from({ length: random(6) }, () => `ä${"🔑".repeat(random(30))}`);
    const [frames, lines] = [new Frames(), new Lines()];
    const framed = Buffer.concat(texts.map(text => frameOf(Buffer.from(text))));
    assert.deepEqual([...piecesOf(random, framed)].flatMap(piece => frames.add(piece)).map(String), texts);
    assert.equal(frames.isInMessage, false);
    assert.deepEqual(
      [...piecesOf(random, Buffer.from(texts.map(text => `${text}\n\n`).join("")))].flatMap(piece => lines.add(piece)),
      texts,
    );
    try {
      for (const piece of piecesOf(random, mutated(random, framed))) frames.add(piece);
    } catch (error) {
      assert.ok(error instanceof Malformed, error.stack);
    }
  }
});

function jsonOf(random, depth = 0) {
  const names = [
    "error",
    "code",
    "http_code",
    "message",
    "details",
    "reason",
    "members",
    "clientURLs",
    "cluster_id",
    "generation",
    "voters",
    "toString",
  ];
  const several = make => Array.from({ length: random(5) }, make);
  if (depth < 4 && random(3) > 0) return Object.fromEntries(several(() => [pick(random, names), jsonOf(random, depth + 1)]));
  if (depth < 4 && random(2) > 0) return several(() => jsonOf(random, depth + 1));
  return pick(random, [null, true, 0, 7, 404, -1.5, "", "ab", "NO_QUORUM: x", "etcdserver: no leader", "http://[::1]:2", "%e4%"]);
}

test("any answer in JSON is classified", () => {
  const random = randomFrom(3);
  const isClassified = failure => failure instanceof internals.Refusal || failure instanceof internals.NoAnswer;
  for (let run = 0; run < RUNS; run++) {
    const value = jsonOf(random);
    const text = run % 2 === 0 ? JSON.stringify(value) : mutated(random, Buffer.from(JSON.stringify(value))).toString();
    assert.ok(isClassified(internals.failureOf("/v1/x", pick(random, [200, 400, 403, 404, 429, 503]), text)), text);
    assert.ok(isClassified(internals.failureOfStream(text)), text);
    assert.match(internals.identityOf(value).cluster, /^[0-9a-f-]*$/);
    for (const address of internals.addressesIn(value, true)) assert.match(address, /:\d+$/);
  }
});

test("a route that the server lacks is NOT_YET, and one that a proxy lacks is no answer", () => {
  const { reason, message } = internals.failureOf("/v1/session/break", 404, "not found\n");
  assert.equal(reason, "NOT_YET");
  assert.match(message, /session\/break; upgrade all servers/);
  assert.ok(internals.failureOf("/v1/session/break", 404, "no route") instanceof internals.NoAnswer);
});

test("errors keep their reason, and only Conclave's own refusals are final", () => {
  const reasonOf = (status, body) => internals.failureOf("/v3/kv/txn", status, body).reason;
  assert.equal(reasonOf(503, '{"message": "etcdserver: no leader", "code": 14}'), "NO_QUORUM");
  assert.equal(reasonOf(200, '{"error": {"message": "NO_POOL: x", "details": [{"reason": "NO_POOL"}]}}'), "NO_POOL");
  assert.equal(reasonOf(403, "<h1>No</h1>"), "HTTP_403");
  assert.equal(reasonOf(502, "<h1>No</h1>"), undefined);
  const { reason, message } = internals.failureOfStream("PERMISSION_DENIED: f%C3%BCr 100%25");
  assert.deepEqual([reason, message], ["PERMISSION_DENIED", "für 100%"]);
});

test("a text is cut between two letters", () => {
  assert.deepEqual(
    [1, 2, 3, 6, 7].map(size => internals.shorten("aä🔑", size)),
    ["a", "a", "aä", "aä", "aä🔑"],
  );
});
