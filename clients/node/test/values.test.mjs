// How the data of tasks travels as JSON. The conformance suite sends values between the languages.
import assert from "node:assert/strict";
import { test } from "node:test";
import { codecs } from "conclave-client";
import { validate } from "../build/internals.js";

const decode = text => codecs.json.decode(Buffer.from(text));

test("every number that Node.js writes arrives", () => {
  const numbers = [2 ** 53, 2 ** 60, 1e20, 1e21, 1e23, 1e300, 1767611393123 * 1e6, 0.1 + 0.2, 5e-324, -Number.MAX_VALUE, 0];
  assert.deepEqual(decode(codecs.json.encode(numbers)), numbers);
  assert.deepEqual(decode("[0.10000000000000001, 1.50000000000000000000, 0.0000000000000000]"), [0.1, 1.5, 0]);
});

test("a large integer is written with its exact digits, and read only if a number holds them", () => {
  const text = '{"1e+22":"1e+22","ids":[1152921504606846976,-10000000000000000000000,1e-7,0.5]}';
  assert.equal(codecs.json.encode({ "1e+22": "1e+22", ids: [2 ** 60, -1e22, 1e-7, 0.5] }), text);
  assert.equal(codecs.json.encode(decode(text)), text);
  assert.throws(() => decode('{"id": 1152921504606847000}').id, /the field "id" has more digits/);
  assert.deepEqual(decode("[1.152921504606847e+18, 1e+23, 1.0E300]"), [2 ** 60, 1e23, 1e300]);
});

test("a number that would be rounded throws when it is read, and no sooner", () => {
  const value = decode('{"note": "\\"9007199254740993", "ids": [1, 9007199254740993], "huge": 1e999, "tiny": 1e-999}');
  assert.deepEqual([value.note, value.ids[0]], ['"9007199254740993', 1]);
  assert.throws(() => value.ids[1], /the field "ids\[1\]" has more digits/);
  assert.throws(() => value.huge, /"huge"/);
  assert.throws(() => value.tiny, /"tiny"/);
  assert.throws(() => decode("9007199254740993"), /the value has more digits/);
});

test("what JSON would lose is refused with its path", () => {
  assert.throws(() => codecs.json.encode({ lines: [{ rate: NaN }] }), /NaN in the field "lines\[0\].rate"/);
  assert.throws(() => codecs.json.encode({ ids: [undefined] }), /undefined in the field "ids\[0\]"/);
  assert.equal(codecs.json.encode({ absent: undefined }), "{}");
});

test("a schema that asks for another spelling fails, unless it reads both", async () => {
  const plain = ({ lines }) => ({ lines: lines.map(({ orderId = 0 }) => ({ orderId })) });
  await assert.rejects(validate(plain, { lines: [{ order_id: 1 }] }), /"lines\[0\].orderId" is missing, but there is "order_id"/);
  assert.deepEqual(await validate(plain, decode('{"lines": [{"new": 9007199254740993}]}')), { lines: [{ orderId: 0 }] });
  assert.deepEqual(await validate(args => ({ orderId: args.orderId ?? args.order_id }), { order_id: 1 }), { orderId: 1 });
});
