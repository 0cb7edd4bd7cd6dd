// Where a client goes when its server fails, and how many connections it takes to get there.
import assert from "node:assert/strict";
import * as http2 from "node:http2";
import { test } from "node:test";
import { connect } from "conclave-client";
import { Failover, Outage } from "../build/internals.js";
import { listen } from "./support.mjs";

test("the clients of a server spread, and try each other server once", () => {
  const endpoints = ["a", "b", "c", "d"];
  const moves = new Set();
  for (let client = 0; client < 1000; client++) {
    const members = { startSearch: () => undefined };
    const failover = new Failover({ settings: { endpoints }, outage: new Outage(), members, inquiry: { successorOf: () => undefined } });
    const tried = endpoints.map(() => {
      const { server } = failover;
      failover.onFailure(server, new Error("gone"));
      return server.endpoint;
    });
    assert.deepEqual(tried.toSorted(), endpoints);
    moves.add(tried[0] + tried[1]);
  }
  assert.equal(moves.size, 4 * 3);
});

test("the first call uses the connection of the discovery", async t => {
  const answer = { cluster_id: "1", generation: "2", has_leader: true, succeeded: true, responses: [{ response_range: {} }] };
  let connections = 0;
  const endpoints = [];
  while (endpoints.length < 2) {
    const server = http2.createServer((_, response) => response.end(JSON.stringify(answer)));
    server.on("session", () => connections++);
    endpoints.push(await listen(t, server));
  }
  const client = connect({ endpoints: endpoints.join(), learnAddresses: false });
  t.after(() => client.close());
  await client.get("key");
  assert.ok(connections <= 2, `it made ${connections} connections`);
});
