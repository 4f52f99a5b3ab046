// The SDK at default settings in several tabs of a real Chromium, and the demo's warnings.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { after, before, describe, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';
import { auditPage, browser, buildSotto, launch, loadSDK, Person, programAt, Relay, scratch } from './kit.mjs';

let chromium, relay, sdk;

/** Leaves the application, and deletes the keys that open what is sealed to the person's cards. */
async function loseCards(person) {
  await person.page.goto(`${relay.url}demo/licenses.txt`);
  await person.page.evaluate(sdk);
  await person.page.evaluate(async () => {
    const storage = new sotto.IndexedDBStorage();
    for (const [name] of await storage.list('card/')) await storage.delete(name);
  });
}

/** Opens a tab and starts `window.client` in it. */
async function openTab(context, options = {}) {
  const page = await context.newPage();
  await page.goto(`${relay.url}demo/licenses.txt`);
  await page.evaluate(sdk);
  await page.evaluate(async ({ json, legacy, sharedIdentity }) => {
    /** Erases the relay's key from its challenge, which leaves only handshake v1, and hides a takeover by a second login. */
    class AtLegacyRelay extends WebSocket {
      constructor(url) {
        super(url);
        this.addEventListener('message', ({ data }) => new Uint8Array(data).fill(0, 24, 56), { once: true });
        this.addEventListener('close', (event) => event.code === 1008 && event.stopImmediatePropagation());
      }
    }
    const storage = new sotto.IndexedDBStorage();
    window.client = new (json ? sotto.JsonClient : sotto.Client)({
      url: `ws://${location.host}/${json ? 'json' : 'brep'}`, storage, identity: await sotto.loadOrCreateIdentity(storage),
      ...(sharedIdentity && { sharedIdentity }),
      ...(legacy && { WebSocket: AtLegacyRelay, allowLegacy: true }),
    });
    window.events = [];
    client.on('message', (m) => events.push(m.text));
    client.on('connected', () => events.push('connected'));
    client.on('disconnected', ({ retryIn }) => events.push(Number.isFinite(retryIn) ? 'retry' : `wait ${retryIn}`));
    void client.connect();
  }, options);
  return page;
}

async function expectEvents(page, ...expected) {
  const got = await page.evaluate(async (count) => {
    for (let n = 0; n < 3000 && events.length < count; n++) await new Promise((resolve) => setTimeout(resolve, 20));
    return events.splice(0);
  }, expected.length);
  assert.deepEqual(got, expected);
}

describe('in Chromium', { skip: !existsSync(browser) }, () => {
  before(async () => {
    const contents = "import * as a from './index.js'; import * as b from './json/index.js'; window.sotto = { ...a, ...b };";
    const resolveDir = fileURLToPath(new URL('../../sdk/js/src', import.meta.url));
    sdk = (await build({ stdin: { contents, resolveDir }, bundle: true, write: false })).outputFiles[0].text;
    relay = new Relay(buildSotto());
    [chromium] = await Promise.all([launch(), relay.start()]);
  });

  after(async () => {
    await chromium?.close();
    await relay?.stop();
  });

  test('IndexedDBStorage reads a value that Chromium keeps in a file of its own', async (t) => {
    const profile = await launch(scratch()); // other contexts keep everything in memory
    t.after(() => profile.close());
    const page = await profile.newPage();
    await page.goto(`${relay.url}demo/licenses.txt`);
    await page.evaluate(sdk);
    const lengths = await page.evaluate(async () => {
      const storage = new sotto.IndexedDBStorage();
      const random = () => crypto.getRandomValues(new Uint8Array(60_000)); // so that it cannot be compressed
      await storage.set('large', [random(), random(), random()]);
      const failure = new Promise((_, reject) => addEventListener('error', ({ error }) => reject(error)));
      const values = await Promise.race([failure, Promise.all([storage.get('large'), storage.list('large').then(([[, value]]) => value)])]);
      return values.map((value) => value.length);
    });
    assert.deepEqual(lengths, [3, 3]);
  });

  test('on plain http the SDK says that it needs https', async () => {
    const page = await chromium.newPage();
    await page.goto(`${relay.url.replace('127.0.0.1', 'far.test')}demo/licenses.txt`);
    await page.evaluate(sdk);
    const errors = await page.evaluate(() => Promise.all([
      sotto.Identity.generate(), sotto.Identity.import('text'), sotto.loadOrCreateIdentity(new sotto.IndexedDBStorage()),
      sotto.loadIdentity(new sotto.WebStorage()), sotto.fingerprint('0'.repeat(64)), sotto.addressOfKey(new Uint8Array(32)),
    ].map((call) => call.then(() => 'no error', String))));
    for (const error of errors) assert.match(error, /^SottoError: malformed: WebCrypto .* over https or from localhost/);
    await page.close();
  });

  test('a second tab is secondary until the first one closes', async () => {
    const context = await chromium.newContext();
    const first = await openTab(context);
    await expectEvents(first, 'connected');
    const second = await openTab(context);
    await expectEvents(second, 'connected');
    await second.evaluate(() => client.send(client.key, 'one', { until: 'read' }));
    await expectEvents(first, 'one');
    await second.evaluate(() => void client.on('group', () => events.push('group')));
    await first.evaluate(() => void client.createGroup());
    await expectEvents(second, 'group');
    await first.close();
    await second.evaluate(() => client.send(client.key, 'two'));
    await expectEvents(second, 'connected', 'two');
  });

  test('with a shared identity, the leading tab has the role for its browser', async () => {
    const context = await chromium.newContext();
    const first = await openTab(context, { sharedIdentity: true });
    await expectEvents(first, 'connected');
    const second = await openTab(context, { sharedIdentity: true });
    await expectEvents(second, 'connected');
    await second.evaluate(async () => {
      const identity = await sotto.loadOrCreateIdentity(new sotto.IndexedDBStorage());
      window.otherDevice = new sotto.Client({ url: client.server.url, identity, sharedIdentity: true, secondary: false });
      await otherDevice.connect();
      await otherDevice.claimPrimary();
    });
    await expectEvents(first, 'connected');
    assert.equal(await first.evaluate(() => client.secondary), true);

    await second.evaluate(() => client.claimPrimary());
    await expectEvents(first, 'connected');
    await second.evaluate(() => client.send(client.key, 'one', { until: 'read' }));
    await expectEvents(first, 'one');

    // The session of a suspended tab stays open, and would keep the role.
    const cdp = await context.newCDPSession(first);
    await cdp.send('Debugger.enable');
    const paused = once(cdp, 'Debugger.paused');
    cdp.send('Runtime.evaluate', { expression: 'debugger' }).catch(() => undefined);
    await paused;
    await second.evaluate(() => client.send(client.key, 'two', { until: 'read' }));
    assert.deepEqual(await second.evaluate(() => [client.secondary, events.filter((e) => e !== 'connected')]), [false, ['two']]);
    await context.close();
  });

  test('with a legacy relay, which has no secondary sessions, the second tab waits', async () => {
    const context = await chromium.newContext();
    const first = await openTab(context, { legacy: true });
    await expectEvents(first, 'connected');
    const second = await openTab(context, { legacy: true });
    await expectEvents(second, 'wait Infinity');
    await first.close();
    await expectEvents(second, 'connected');
  });

  test('json: the first tab returns when the second one closes', async () => {
    const context = await chromium.newContext();
    const first = await openTab(context, { json: true });
    await expectEvents(first, 'connected');
    const second = await openTab(context, { json: true });
    await expectEvents(first, 'wait Infinity');
    await second.close();
    await expectEvents(first, 'retry', 'connected');
  });

  test('the demo shows unreadable mail, its failure and a wrong clock, and keeps text intact', async () => {
    const [ann, ben] = await Promise.all([Person.come(chromium, relay), Person.come(chromium, relay, { viewport: { width: 390, height: 800 } })]);
    const text = 'می\u200cخواهم 👩\u200d👩\u200d👧 10\u00a0km';
    await ann.add(ben, text);
    await ann.say(text);
    await ben.go(`chats/${ann.key}`);
    await ann.sees('km', '✓✓');
    assert.equal(await ben.page.locator('.said').textContent(), text);
    assert.equal(await ann.page.locator('.talk h2').textContent(), text);

    await loseCards(ben);
    await ann.say('lost');
    await ann.sees('lost', '✓ sent');
    await ann.page.evaluate(sdk);
    await ann.page.evaluate(() => new sotto.IndexedDBStorage().get('identity')); // waits for earlier writes
    await ann.page.reload(); // the content is gone, and cannot be resealed
    await ann.say('resealed');
    await ann.sees('resealed', '✓ sent');
    await ben.context.clock.setSystemTime(Date.now() + 15 * 60_000);
    await ben.open();
    await ben.go(`chats/${ann.key}`);
    await ben.sees('resealed');
    await ben.unfold('15 minutes ahead');
    await ben.click('Dismiss');
    await ben.unfold(/stays at the relay.*If you use sotto on several devices/);
    await ann.sees('lost', /send it again/i);
    await auditPage(ben, 'warnings');
  });

  test('the demo deletes unreadable mail only when the user agrees, and not on later visits', async (t) => {
    const [ben, library] = await Promise.all([Person.come(chromium, relay), loadSDK()]);
    const alert = ben.page.locator('#alert-unreadable');
    const visit = async () => {
      await ben.page.goto(relay.url);
      await ben.connected();
    };
    /** Leaves Ben an unreadable letter, and returns the key of its sender, who is no longer there to seal the letter again. */
    const getUnreadable = async () => {
      await loseCards(ben);
      const stranger = await programAt(t, library, relay);
      await stranger.send(ben.key, 'lost', { until: 'stored' });
      await stranger.close();
      await visit();
      return stranger.key;
    };

    const first = await getUnreadable();
    ben.agrees = false;
    await ben.click('Delete');
    assert.match(ben.asked, /lost for good, even if another of your devices could open them/);
    await visit();
    assert.match(await alert.textContent(), new RegExp(first));

    ben.agrees = true;
    await ben.click('Delete');
    await alert.waitFor({ state: 'detached' });
    await ben.go('relay');
    await ben.page.getByText(/deleted a message from .* that cannot be opened/).waitFor();
    const friend = await programAt(t, library, relay);
    await friend.send(ben.key, 'still readable', { until: 'read' });
    assert.equal(await alert.count(), 0);

    const second = await getUnreadable();
    assert.match(await alert.textContent(), new RegExp(second), 'the first letter would have come before it');
    assert.deepEqual(ben.faults, []);
  });
});
