// The jobs for clients/conformance/families.py. The suite's README describes them.
import { setTimeout as sleep } from "node:timers/promises";
import { defineJob, DoNotRetry, Service } from "conclave-client";

export function familyBelow(prefix) {
  const job = (name, more) => defineJob(`${prefix}/${name}`, { keepResultMs: 3_600_000, ...more });
  const report = job("report");
  return {
    square: job("square"),
    total: job("total", { onDead: report }),
    report,
    ping: job("ping"),
    slow: job("slow"),
    waiter: job("waiter", { attempts: 1 }),
  };
}

export function handleFamily(client, prefix, only) {
  const jobs = familyBelow(prefix);
  const handlers = {
    async square({ n }) {
      if (n < 0 && !(await client.get(`${prefix}.repaired`))) throw new DoNotRetry("it is negative");
      return n * n;
    },
    async total(_, task) {
      const found = { count: 0, sum: 0, errors: [] };
      for await (const child of jobs.square.awaited(client, task)) {
        await child.result().then(
          square => (found.sum += ++found.count * square),
          error => found.errors.push(error.reason),
        );
      }
      return found;
    },
    report: ({ label }, task) => client.put(`${prefix}.reports/${label}`, task.headers["conclave-error"]),
    ping: () => "pong",
    async slow() {
      while (!(await client.get(`${prefix}.go`))) await sleep(50);
    },
    waiter: async (_, { signal }) => (await jobs.ping.enqueue(client)).result({ signal }),
  };
  const service = new Service(client, { jobsAtOnce: 1 });
  for (const name of only ?? Object.keys(jobs)) service.handle(jobs[name], handlers[name], name === "slow" ? { atOnce: 1 } : {});
  return service;
}

export function callFamily(client, { name, numbers = [], task, after_failures: afterFailures }) {
  const { square, total } = familyBelow(name);
  const children = numbers.map(n => square.task({ n }));
  return client.enqueueAll(children, task ? { then: total.task({ label: task }, { name: task }), afterFailures } : {});
}
