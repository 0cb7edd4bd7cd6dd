// A refresh stays below 100 ms with 10,000 locks and a pool of 10,000 items. It is measured from the start of the first
// call until the new layout is computed.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { expectFacts, expectRows, expectText, launchBrowser, open, withTab } from './browser.js';
import { Cluster } from './cluster.js';
import { makePool, numbered } from './scene.js';

const LIMIT_MS = 100;
const REFRESHES = 9;
// Other programs on the machine can slow a round down but never speed it up, so one fast round is proof enough.
const PATIENCE_MS = 90_000;
const locks = numbered('jobs/', 10_000);

let browser, cluster;
before(async () => {
  [browser, cluster] = await Promise.all([launchBrowser(), Cluster.start(1)]);
  for (let start = 0; start < locks.length; start += 100) {
    const session = await cluster.openSession(`host-${start / 100} pid 1: job`);
    await session.call('/v1/lock/acquire', { acquire: { names: locks.slice(start, start + 100) } });
  }
  await makePool(cluster, 'shards', numbered('', 10_000), Array(10).fill(1000));
});
after(() => Promise.all([browser?.close(), cluster?.stop()]));

/** The console refreshes at once when its tab becomes visible, and writes the time of the data when it has finished. */
function timeOneRefresh(page) {
  return page.evaluate(() => new Promise((resolve) => {
    const start = performance.now();
    const observer = new MutationObserver(() => {
      observer.disconnect();
      document.body.getBoundingClientRect();
      resolve(performance.now() - start);
    });
    observer.observe(document.querySelector('.source .good time'), { attributeFilter: ['datetime'] });
    document.dispatchEvent(new Event('visibilitychange'));
  }));
}

function speedTest(name, address, checkContent) {
  test(name, () => withTab(browser, cluster.origin(), async (page) => {
    await open(page, address);
    await checkContent(page);
    const end = Date.now() + PATIENCE_MS;
    for (let round = 1; Date.now() < end; ++round) {
      const times = [];
      while (times.length < REFRESHES) times.push(await timeOneRefresh(page));
      const median = times.sort((a, b) => a - b)[(REFRESHES - 1) / 2];
      console.log(`${name}: the median of ${REFRESHES} refreshes is ${median.toFixed(1)} ms in round ${round}`);
      if (median < LIMIT_MS) return;
    }
    assert.fail(`no round was below ${LIMIT_MS} ms`);
  }, { isTimed: true }));
}

speedTest('10,000 locks', '#/locks', async (page) => {
  await page.getByRole('link', { name: 'Next page' }).click();
  await expectRows(page, ['Name'], locks.slice(100, 200).map((name) => [name]));
});

speedTest('a pool of 10,000 items', '#/pools?name=shards', async (page) => {
  await expectFacts(page, { Items: '10,000', Workers: '10' });
  await expectText(page, 'A cell is up to 20 items');
  assert.equal(await page.locator('.cells .owned').count(), 500);
});

speedTest('the overview of both', '#/', (page) => expectFacts(page, { Sessions: '110', 'Waiting for locks': '0' }));
