// The page as an installed application: offline, across releases, and in a new browser.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { after, before, describe, test } from 'node:test';
import { browser, buildSotto, launch, loadSDK, Person, programAt, Relay } from './kit.mjs';

const cached = (page) => page.evaluate(async () => Object.fromEntries(await Promise.all((await caches.keys()).map(async (name) =>
  [name, (await (await caches.open(name)).keys()).map(({ url }) => url)]))));

describe('the application', { skip: !existsSync(browser) && `there is no ${browser}` }, () => {
  let chromium, relay, sdk;

  before(async () => {
    relay = new Relay(buildSotto());
    [chromium, sdk] = await Promise.all([launch(), loadSDK(), relay.start()]);
  });

  after(async () => {
    await chromium?.close();
    await relay?.stop();
  });

  test('it can be installed, takes a new release, and opens without its server', async (t) => {
    let next = false;
    const server = createServer(async (request, response) => {
      const answer = await fetch(new URL(request.url, relay.url));
      let body = Buffer.from(await answer.arrayBuffer());
      if (next && request.url.endsWith('/worker.js')) body = String(body).replace(/digest:"/, '$&next');
      if (next && answer.headers.get('content-type').includes('html')) body = String(body).replace('Skip to content', 'Next release');
      response.writeHead(answer.status, [...answer.headers].filter(([name]) => /^content-(type|security)|^cache/.test(name))).end(body);
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    t.after(() => server.close());
    const url = `http://127.0.0.1:${server.address().port}/demo/`;
    const page = await chromium.newPage();
    await page.goto(url);
    await page.evaluate(() => navigator.serviceWorker.ready);
    const { installabilityErrors } = await (await page.context().newCDPSession(page)).send('Page.getInstallabilityErrors');
    assert.deepEqual(installabilityErrors.filter((e) => e.errorId !== 'in-incognito'), []);

    next = true;
    await page.reload();
    await page.getByText('Next release').waitFor();
    await page.evaluate(async () => {
      await Promise.all([fetch('sdk.js'), fetch('../healthz'), (await navigator.serviceWorker.ready).update()]);
      while ((await caches.keys()).some((name) => !name.includes('next'))) await new Promise(requestAnimationFrame);
    });
    const [files, ...others] = Object.values(await cached(page));
    assert.deepEqual([others, files.filter((file) => !file.startsWith(url) || file.endsWith('sdk.js'))], [[], []]);

    server.close();
    server.closeAllConnections();
    await page.goto('about:blank');
    await page.goto(`${url}#/groups`);
    await page.getByText('No chats yet').waitFor();
    await page.getByText('Next release').waitFor();
    await page.close();
  });

  test('a recovery key brings the groups to a new browser, with no other member online', async (t) => {
    const [old, fresh, owner] = await Promise.all([Person.come(chromium, relay), Person.come(chromium, relay), programAt(t, sdk, relay)]);
    await old.page.getByText('This relay sends no notifications').waitFor();
    await old.click('Show my recovery key');
    const [download] = await Promise.all([old.page.waitForEvent('download'), old.page.getByRole('link', { name: 'Save as a file' }).click()]);
    const key = readFileSync(await download.path(), 'utf8');
    old.name = 'Alice';
    await old.add(owner, 'Owner');
    for (const title of ['One', 'Two', 'Three']) { // more than a stranger may invite to
      const group = await owner.createGroup();
      await (await sdk.openLog(owner, group, 'chat')).append(JSON.stringify({ name: 'Owner', title, text: `hello ${title}` }));
      await owner.invite(group, old.key);
    }
    await old.createGroup('Own');
    await old.page.getByLabel('Pairing link or key').fill(owner.key);
    await old.click('Add');
    await old.page.getByText('2 members').waitFor();
    await old.page.getByRole('link', { name: 'Chat', exact: true }).click();
    await old.say('mine');
    await old.sees('mine', /\d:\d\d/);
    await old.context.close();
    owner.disconnect();

    fresh.key = await fresh.page.evaluate(async () => { // an identity as earlier releases made it
      const identity = await (await import('./sdk.js')).Identity.generate();
      const result = (request) => new Promise((resolve) => request.addEventListener('success', () => resolve(request.result)));
      const change = (await result(indexedDB.open('sotto'))).transaction('values', 'readwrite');
      change.objectStore('values').put(identity.toKeys(), 'identity');
      return new Promise((resolve) => change.addEventListener('complete', () => resolve(identity.key)));
    });
    await fresh.page.reload();
    await fresh.page.getByText('cannot be exported').first().waitFor();
    await fresh.add(owner, 'Lost');
    const restore = async (text) => {
      await fresh.go('me/link');
      await fresh.page.getByLabel('Device code or recovery key').fill(text);
      await fresh.click('Continue');
    };
    await restore(key.slice(0, -3));
    await fresh.page.getByText('incomplete or mistyped').waitFor();
    await restore(key);
    await fresh.click('Cancel');
    await fresh.page.reload();
    assert.equal(await fresh.keyOf(), fresh.key);
    await restore(key);
    await fresh.click('Replace');
    for (const text of ['hello One', 'hello Two', 'hello Three', 'mine']) await fresh.page.getByRole('link', { name: text }).waitFor();
    assert.equal(await fresh.keyOf(), old.key);
    assert.equal(await fresh.page.getByLabel('Your name').inputValue(), 'Alice');
    assert.deepEqual([...old.faults, ...fresh.faults], []);
  });
});
