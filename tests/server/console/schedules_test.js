// The page of schedules and its actions.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { expectAccessible, expectFacts, expectText, launchBrowser, open, panel, withTab } from './browser.js';
import { Cluster, eventually } from './cluster.js';

const NAME = '<img src=x>leap';

let browser, cluster;
before(async () => {
  [browser, cluster] = await Promise.all([launchBrowser(), Cluster.start(1)]);
});
after(() => Promise.all([browser?.close(), cluster?.stop()]));

test('a schedule shows its runs in the zone of the page, and is run and paused', () => withTab(browser, cluster.origin(), async (page) => {
  const settings = { expression: '30 4 29 2 *', time_zone: 'Asia/Kathmandu', queue: 'jobs', value: btoa('<b>books</b>') };
  await eventually(() => cluster.call('/v1/schedule/create', { name: NAME, settings }));
  await open(page, '#/schedules');
  await expectText(page.getByRole('table'), '-02-29 07:45:00');
  await expectText(page, 'times in Asia/Tokyo');
  assert.equal(await page.getByTitle('-02-29 04:30 +0545').count(), 1);
  await expectAccessible(page);
  await page.getByRole('link', { name: NAME }).click();
  await expectFacts(page, { State: 'active', Expression: '30 4 29 2 * in Asia/Kathmandu', Queue: 'jobs', Value: '<b>books</b>' });
  await expectAccessible(page);
  await page.getByRole('button', { name: `Run now: ${NAME}` }).click();
  await page.getByRole('button', { name: 'Run', exact: true }).click();
  await expectText(page.getByRole('status'), '-manual-1');
  assert.equal((await cluster.call('/v1/queue/describe', { name: 'jobs' })).waiting, '1');
  await page.getByRole('button', { name: `Pause: ${NAME}` }).click();
  await expectFacts(page, { State: 'paused' });
  assert.equal(await page.locator('main img, main b').count(), 0);
}, { timezoneId: 'Asia/Tokyo' }));

test('skipped runs are shown with their cause', () => withTab(browser, cluster.origin(), async (page) => {
  await eventually(() => cluster.call('/v1/schedule/create', { name: 'tick', settings: { expression: '@every 1s', queue: 'ticks' } }));
  await open(page, '#/schedules?name=tick');
  await expectText(page.locator('section.detail'), 'the run before was not finished');
  await expectFacts(page, { Runs: '1' });
  await expectFacts(page, { State: 'skipping', Outcome: 'waiting' });
  await expectText(panel(page, 'Runs and changes'), /skipped: the run of [\d :-]+, .*OVERLAP/);
  await page.locator('section.detail').getByRole('link', { name: /^tick:/ }).click();
  await expectText(panel(page, 'Attempts'), 'put by the leader');
}));
