// Writes a picture of each page and state, dark and light, at 1400 and 400 pixels, into the folder that is given.
// readme.png is the one for docs/console.png.
import { expectText, launchBrowser, open, withTab } from './browser.js';
import { Cluster } from './cluster.js';
import { makeScene, viewsOf } from './scene.js';

const folder = process.argv[2];

async function shoot(page, name) {
  for (const width of [400, 1400]) {
    await page.setViewportSize({ width, height: 900 });
    for (const colorScheme of ['light', 'dark']) {
      await page.emulateMedia({ colorScheme });
      await expectText(page.locator('#theme'), colorScheme === 'dark' ? 'Light' : 'Dark');
      const clip = { x: 0, y: 0, width, height: 1600 };
      await page.screenshot({ path: `${folder}/${name}-${colorScheme}-${width}.png`, fullPage: true, clip });
    }
  }
}

async function shootPages(page, cluster) {
  await open(page, '#/locks');
  await shoot(page, 'empty');
  const scene = await makeScene(cluster);
  for (const [name, address] of Object.entries({ ...viewsOf(scene), 'lock-list': '#/locks', 'session-list': '#/sessions' })) {
    await open(page, address);
    await shoot(page, name);
  }
  for (const [name, button] of [['locks', 'Force release'], ['sessions', 'End session']]) {
    await open(page, viewsOf(scene)[name]);
    await page.getByRole('button', { name: button }).click();
    await shoot(page, `${name}-dialog`);
    await page.keyboard.press('Escape');
  }
  await page.setViewportSize({ width: 1400, height: 700 });
  await open(page, '#/');
  await page.mouse.move(0, 0);
  await page.screenshot({ path: `${folder}/readme.png`, fullPage: true });
}

async function shootFailures(page, cluster) {
  await open(page, '#/');
  await cluster.kill('n3');
  await expectText(page, 'one more failure stops the cluster');
  await shoot(page, 'server-down');
  await cluster.kill('n2');
  await expectText(page, 'This cannot be read without a quorum');
  await shoot(page, 'no-quorum');
  await cluster.kill('n1');
  await expectText(page, 'not live since');
  await shoot(page, 'not-live');
}

async function shootLogin(page) {
  await page.route('**/settings.json', (route) => route.fulfill({ json: { mode: 'full', server: 'n1', login: true } }));
  await page.goto('#/');
  await page.getByLabel('User').waitFor();
  await shoot(page, 'login');
}

const [browser, cluster] = await Promise.all([launchBrowser(), Cluster.start(3)]);
try {
  await withTab(browser, cluster.origin(), shootLogin);
  await withTab(browser, cluster.origin(), async (page) => {
    await shootPages(page, cluster);
    await shootFailures(page, cluster);
  });
} finally {
  await Promise.all([browser.close(), cluster.stop()]);
}
