// A cluster with something on every page, for the tests of the pages and for the screenshots.
import assert from 'node:assert/strict';
import { base64, eventually } from './cluster.js';

export function numbered(prefix, total) {
  return Array.from({ length: total }, (_, index) => prefix + String(index).padStart(String(total).length, '0'));
}

/** The workers come before the items, because they would not give any back to make the shares even. Returns their sessions. */
export async function makePool(cluster, name, items, capacities) {
  await cluster.call('/v1/pool/create', { name });
  const sessions = [];
  for (const [index, capacity] of capacities.entries()) {
    const worker = await cluster.openSession(`worker-${index + 1} pid ${700 + index}: serve-${name}`);
    await worker.serve(name, `w${index + 1}`, capacity);
    sessions.push(worker);
  }
  await cluster.putMany(items.map((item) => `${name}/${item}`));
  const served = Math.min(items.length, capacities.reduce((sum, capacity) => sum + capacity, 0));
  await eventually(async () => {
    const { workers = [] } = await cluster.call('/v1/pool/describe', { name });
    assert.equal(workers.reduce((sum, worker) => sum + Number(worker.items ?? 0), 0), served);
  });
  return sessions;
}

/** A move needs room, so it begins before the last items fill the pool. */
async function makeShards(cluster) {
  const shards = numbered('', 256);
  const expectPool = (check) => eventually(async () => check(await cluster.call('/v1/pool/describe', { name: 'shards' })));
  const [, , third] = await makePool(cluster, 'shards', shards.slice(0, 253), [64, 64, 62, 63]);
  await third.serve('shards', 'w3', 63);
  await expectPool((pool) => assert.equal(pool.asked_back, '1'));
  await cluster.putMany(shards.slice(253).map((item) => `shards/${item}`));
  await expectPool((pool) => assert.deepEqual(pool.unserved, [{ why: 'NO_ROOM', items: '2' }]));
}

async function makeLocks(cluster, { report, billing, exporter, scheduler }) {
  const token = await report.claim('orders/42', { note: 'nightly report' });
  await billing.claim('orders/42', { note: 'invoice 2291' });
  await exporter.claim('orders/42');
  await report.claim('orders/57');
  await scheduler.claim('backup', { note: 'to cold storage', lock_delay_ms: 15_000 });
  await billing.claim('schema', { at_once: 3 });
  await exporter.claim('schema', { at_once: 3 });
  await cluster.call('/v3/lease/grant', { ID: 0x7f3a, TTL: 900 });
  await cluster.call('/v3/lock/lock', { name: base64('deploy'), lease: 0x7f3a });
  await scheduler.claim('deploy');
  const stuck = await exporter.claim('migrate');
  await cluster.call('/v1/lock/force_release', { name: 'migrate', token: stuck, reason: 'hangs', now: true });
  return token;
}

async function makeQueues(cluster) {
  const mailer = await cluster.openSession('host-e pid 88: mailer');
  await mailer.addDeadTask('emails', '8f3a', '550 no such user');
  await mailer.addDeadTask('emails', '91c0', '552 mailbox full');
  await mailer.enqueue('emails', 'a7d2');
  await mailer.failNextTask('emails', '421 try again later', 3_600_000);
  for (const task of numbered('welcome-', 16)) await mailer.enqueue('emails', task);
  await mailer.call('/v1/queue/consume', { consume: { queues: ['emails', 'thumbnails'], capacity: 4, worker: 'mailer-1' } });
  await eventually(async () => assert.equal((await cluster.call('/v1/queue/describe', { name: 'emails' })).running, '4'));
}

export async function makeScene(cluster) {
  const report = await cluster.openSession('host-a pid 17: report.py');
  const billing = await cluster.openSession('host-b pid 18: billing');
  const exporter = await cluster.openSession('host-c pid 9: export.sh');
  const scheduler = await cluster.openSession('host-d pid 20: scheduler');
  const lockToken = await makeLocks(cluster, { report, billing, exporter, scheduler });

  const termToken = await scheduler.lead('scheduler', '10.0.0.4:7000');
  await billing.campaign('scheduler', '10.0.0.2:7000');
  await exporter.campaign('scheduler', '10.0.0.3:7000', 5);
  await report.lead('indexer', '10.0.0.1:9200');

  for (const [index, session] of [report, billing, exporter].entries()) {
    await session.join('web', `web-${index + 1}`, `10.0.0.${index + 1}:80`);
  }
  await scheduler.join('cache', 'cache-1', '10.0.0.4:6379');

  await makeShards(cluster);
  await makePool(cluster, 'tenants', ['acme', 'globex', 'initech'], [10]);
  await makeQueues(cluster);

  await cluster.put('config/app.json', '{"replicas":3,"account":9007199254740993,"regions":["eu-1","eu-2"],"flags":{}}');
  await cluster.putMany([...numbered('config/db/', 250), ...numbered('config/web/', 3)]);
  await cluster.put('config/motd', 'Back at six.');
  return { report, billing, exporter, scheduler, lockToken, termToken };
}

export const LONG_DESCRIPTION = 'ip-10-42-17-203.eu-central-1.compute.internal pid 31877: /opt/shop/bin/order-worker --config '
  + '/etc/shop/order-worker.production.yaml --region eu-central-1 --shard';

/** Each session holds a hundred of the locks. Returns the sessions. */
export async function holdLocks(cluster, names) {
  const sessions = [];
  for (let start = 0; start < names.length; start += 100) {
    const session = await cluster.openSession(`${LONG_DESCRIPTION} ${sessions.length}`);
    await session.call('/v1/lock/acquire', { acquire: { names: names.slice(start, start + 100) } });
    sessions.push(session);
  }
  return sessions;
}

export async function makeDeadlock(cluster, first, second) {
  const [one, other] = await Promise.all(['host-x pid 4: transfer', 'host-y pid 5: transfer'].map((text) => cluster.openSession(text)));
  await one.claim(first);
  await other.claim(second);
  await one.claim(second);
  await other.claim(first);
}

/** Answers the page's calls for the history with a made-up hour, which has a burst and an election in it. */
export function fakeHistory(page) {
  const samples = Array.from({ length: 360 }, (_, index) => ({
    time_ms: String(Date.now() - 10_000 * (359 - index)),
    requests_per_second: index === 200 ? 0 : 900 + 10 * (index % 30) + (index > 240 && index < 270 ? 1500 : 0),
    latency_ms: index === 200 ? undefined : (index === 201 ? 48 : 2 + (index % 7) / 10),
    tasks_waiting: String(Math.max(0, 12 * (index - 250))),
    leader_changes: index === 201 || index === 90 ? 1 : 0,
    no_leader: index === 200,
  }));
  return page.route('**/v1/monitoring/history', (route) => route.fulfill({ json: { interval_ms: 10_000, samples } }));
}

/** The address of each page, with a detail open if it has one. */
export function viewsOf(scene) {
  return {
    overview: '#/',
    locks: '#/locks?name=orders/42',
    elections: '#/elections?name=scheduler',
    groups: '#/groups?name=web',
    pools: '#/pools?name=shards',
    queues: '#/queues?name=emails',
    sessions: `#/sessions?name=${scene.report.hex}`,
    keys: '#/keys?prefix=config/&name=config/app.json',
    log: '#/log',
    search: '#/search?text=s',
  };
}
