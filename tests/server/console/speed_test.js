// The console with much data: what a refresh costs, in calls and elements, and whether the pages stay readable.
// The time of a refresh is printed, but not asserted, because it depends on the machine.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import {
  expectFacts, expectNoSidewaysScrolling, expectRows, expectText, launchBrowser, open, panel, recordCalls, refreshOnce, rowsOf, withTab,
} from './browser.js';
import { Cluster } from './cluster.js';
import { holdLocks, LONG_DESCRIPTION, makePool, numbered } from './scene.js';

const REFRESHES = 9;
const ELEMENTS_MAX = 2000;
const LONG_NAME = `a/${'reconciliation'.repeat(6)}12345678901234567890/eu-central-1/2026/98765432109876543210`;
const orders = Array.from({ length: 4999 }, (_, index) => `a/orders/${10_000 + index}`);
const jobs = numbered('b/jobs/', 5500);

let browser, cluster;
before(async () => {
  [browser, cluster] = await Promise.all([launchBrowser(), Cluster.start(1)]);
  await cluster.createNamespace('a');
  await holdLocks(cluster, [LONG_NAME, ...orders, ...jobs]);
  const waiter = await cluster.openSession(LONG_DESCRIPTION);
  await waiter.call('/v1/lock/acquire', { acquire: { names: [LONG_NAME, ...orders.slice(-99)] }, answer_when_claimed: true });
  await (await cluster.openSession('host-w')).claim(orders.at(-1));
  for (const queue of numbered('a/queue-', 30)) await waiter.enqueue(queue, 'task');
  await makePool(cluster, 'shards', numbered('', 10_000), Array(10).fill(1000));
});
after(() => Promise.all([browser?.close(), cluster?.stop()]));

/**
 * Checks which calls a refresh makes once the page has its data. The page's date stands still, so nothing that it keeps expires
 * however slow the machine is, until `check` moves the date.
 */
function speedTest(name, address, callsOfRefresh, check) {
  test(name, () => withTab(browser, cluster.origin(), async (page) => {
    await page.addInitScript(() => {
      const start = Date.now();
      window.elapsedMs = 0;
      Date.now = () => start + window.elapsedMs;
    });
    await open(page, address);
    const calls = recordCalls(page);
    const times = [];
    while (times.length < REFRESHES) times.push(await refreshOnce(page));
    assert.deepEqual([...new Set(calls)].sort(), callsOfRefresh);
    const elements = await page.locator('main *').count();
    const median = times.sort((a, b) => a - b)[(REFRESHES - 1) / 2];
    console.log(`${name}: ${elements} elements, and the median of ${REFRESHES} refreshes is ${median.toFixed(1)} ms`);
    assert.ok(elements < ELEMENTS_MAX);
    await check(page, calls);
  }, { isTimed: true }));
}

async function refreshAt(page, elapsedMs) {
  await page.evaluate((ms) => (window.elapsedMs = ms), elapsedMs);
  await refreshOnce(page);
}

/** Returns the numbers in the names on the page that are spread over more than one line. */
function brokenNumbers(page) {
  return page.locator('td.name').evaluateAll((cells) => cells.flatMap((cell) => {
    const walker = document.createTreeWalker(cell, NodeFilter.SHOW_TEXT);
    const broken = [];
    while (walker.nextNode()) {
      for (const { 0: number, index } of walker.currentNode.data.matchAll(/\d+/g)) {
        const range = new Range();
        range.setStart(walker.currentNode, index);
        range.setEnd(walker.currentNode, index + number.length);
        if (range.getClientRects().length > 1) broken.push(number);
      }
    }
    return broken;
  }));
}

speedTest('5,000 locks', '#/locks?ns=a', [], async (page, calls) => {
  await expectText(page, '5,000 locks · 101 waiters');
  await expectText(page, /as of .*\d\d:\d\d:\d\d/);
  await page.getByRole('link', { name: 'Next page' }).click();
  await expectRows(page, ['Name'], orders.slice(50, 100).map((name) => [name]));
  await page.getByRole('link', { name: 'Sort by Waiters' }).click();
  await expectText(page, 'Page 1 of 100');
  assert.deepEqual((await rowsOf(page, 'Name', 'Waiters'))[0], [orders.at(-1), '2']);
  await page.getByLabel('Search locks').fill('3999');
  await expectRows(page, ['Name'], [['a/orders/13999']]);

  // 5,000 rows are read once in 20 seconds, whatever the user does with them.
  await refreshAt(page, 19_999);
  assert.equal(calls.filter((path) => path === '/v1/lock/list').length, 0);
  await refreshAt(page, 20_000);
  assert.equal(calls.filter((path) => path === '/v1/lock/list').length, 5);
});

speedTest('10,500 locks', '#/locks', [], async (page) => {
  await expectText(page, /^10,000 locks/);
  await expectText(page, 'Search, sorting and totals cover only this part.');
  await page.getByRole('link', { name: 'Next part' }).click();
  await expectText(page, /^500 locks/);
  await page.getByRole('link', { name: 'First part' }).click();
  await page.getByLabel('Prefix').fill('b/jobs/549');
  await expectRows(page, ['Name'], jobs.slice(5490).map((name) => [name]));
  assert.equal(await page.locator('.cut').count(), 0);
});

speedTest('a pool of 10,000 items', '#/pools?name=shards', ['/v1/pool/describe'], async (page) => {
  await expectFacts(page, { Items: '10,000', Workers: '10' });
  await expectText(page, 'A cell is up to 20 items');
  assert.equal(await page.locator('.cells .owned').count(), 500);
});

speedTest('117 sessions', '#/sessions', [], async (page) => {
  await expectText(page, '117 sessions');
  await expectText(page, '100 locks');
});

speedTest('the overview of all that', '#/', ['/v1/cluster/log', '/v1/cluster/status'], async (page) => {
  await expectFacts(page, { 'Cluster sessions': '117', 'Lock waiters': '101', 'Waiting tasks': '30' });
  await expectText(panel(page, 'Locks with waiters'), 'View all 100');
  assert.ok(await page.evaluate(() => document.documentElement.scrollHeight) < 1600);
  assert.deepEqual(await brokenNumbers(page), []);
});

test('names get the width, and descriptions one line with the rest on hover', () => withTab(browser, cluster.origin(), async (page) => {
  await open(page, `#/locks?ns=a&waited=yes&sort=-name&name=${orders[0]}`);
  const row = panel(page, 'Held locks').locator('tbody tr').nth(1);
  const holder = row.locator('[data-title="Holder"]');
  assert.ok((await row.boundingBox()).height < 40);
  assert.ok(await holder.evaluate((cell) => cell.scrollWidth > cell.clientWidth));
  assert.equal(await holder.getAttribute('title'), `${LONG_DESCRIPTION} 49`);
  await expectFacts(page, { Holder: `${LONG_DESCRIPTION} 0` });
  await page.keyboard.press('Escape');
  await page.locator('.detail').waitFor({ state: 'detached' });
  for (const width of [390, 880, 1100]) {
    await page.setViewportSize({ width, height: 900 });
    assert.deepEqual(await brokenNumbers(page), []);
  }
  await expectNoSidewaysScrolling(page);
}));
