// The jobs for clients/conformance/values/cases.json. The suite's README describes them.
import { defineJob } from "conclave-client";

const SETTINGS = { keepResultMs: 3_600_000, attempts: 1 };
const ACTIONS = ["", "APPROVE", "REFUND"];
const integer = text => (BigInt(Number(text)) === BigInt(text) ? Number(text) : BigInt(text));
const exactly = value => String(Number.isInteger(value) ? BigInt(value) : value);

const kinds = {
  integer: { parse: integer, show: exactly, absent: 0 },
  decimal: { parse: String },
  float: { parse: Number },
  untyped: { parse: integer, show: exactly },
  named: { parse: String },
  numbered: { parse: text => ACTIONS.indexOf(text), show: number => ACTIONS[number] },
  time: { parse: text => new Date(text), show: text => String(Date.parse(text)) },
  bytes: { parse: text => Buffer.from(text, "hex"), show: text => Buffer.from(text, "base64").toString("hex") },
  optional: { parse: text => (text === "null" ? null : text), absent: null },
  other: { parse: integer, field: "other" },
  respelled: { parse: integer, field: "order_id" },
};

const recordOf = ({ parse, field = "orderId" }, text) => ({ [field]: parse(text) });
const shown = ({ show = String, absent }, { orderId = absent }) => show(orderId);

export function handleValues(service, prefix) {
  const schema = ({ orderId }) => ({ orderId });
  for (const [name, kind] of Object.entries(kinds)) {
    service.handle(defineJob(`${prefix}/show/${name}`, { ...SETTINGS, schema }), record => shown(kind, record));
    service.handle(defineJob(`${prefix}/make/${name}`, SETTINGS), ({ text }) => recordOf(kind, text));
  }
  return service;
}

export async function callValue(client, queue, name, text) {
  const call = async args => (await defineJob(queue, SETTINGS).enqueue(client, args)).result({ waitMs: 60_000 });
  return queue.includes("/show/") ? call(recordOf(kinds[name], text)) : shown(kinds[name], await call({ text }));
}
