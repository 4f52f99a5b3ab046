// The SDK in a real Chromium: in tabs that are frozen, in a service worker, and behind a login cookie.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { connect } from 'node:net';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';
import { browser, buildSotto, launch, Relay } from './kit.mjs';
import { checkOut, releases } from './releasekit.mjs';

const root = fileURLToPath(new URL('../..', import.meta.url));
const page = "import * as a from './index.js'; import * as b from './json/index.js'; window.sotto = { ...a, ...b };";

let chromium, relay, site, sdk;

function bundle(contents, options = {}, resolveDir = join(root, 'sdk/js/src')) {
  const stdin = { contents, resolveDir };
  return build({ stdin, bundle: true, write: false, nodePaths: [join(root, 'sdk/js/node_modules')], ...options });
}

/** Serves scripts, and passes WebSockets to the relay. While `refusal` is set, that status is the only answer. */
class Site {
  scripts = new Map();
  refusal;
  #sockets = new Set();

  async start() {
    this.server = createServer((request, response) => {
      const script = this.scripts.get(request.url);
      response.writeHead(this.#status(request), { 'content-type': script ? 'text/javascript' : 'text/html', location: '/' }).end(script);
    });
    this.server.on('upgrade', (request, socket) => {
      socket.on('error', () => socket.destroy());
      if (this.#status(request) !== 200) return void socket.end(`HTTP/1.1 ${this.#status(request)} Refused\r\n\r\n`);
      const upstream = connect(relay.port, '127.0.0.1').on('error', () => socket.destroy());
      upstream.write(`GET ${request.url} HTTP/1.1\r\n${Object.entries(request.headers).map((h) => `${h.join(': ')}\r\n`).join('')}\r\n`);
      socket.pipe(upstream).pipe(socket);
      this.#sockets.add(socket).add(upstream);
    });
    await once(this.server.listen(0, '127.0.0.1'), 'listening');
    this.url = `http://127.0.0.1:${this.server.address().port}/`;
  }

  #status(request) {
    return request.headers.cookie === 'login=valid' ? 200 : this.refusal ?? 200;
  }

  cut() {
    for (const socket of this.#sockets) socket.destroy();
  }
}

/** Opens a tab with a connected `client`, whose listener notes texts in `got`, and waits at "slow" for `finish()`. */
async function openTab(context, { json = false } = {}) {
  const tab = await context.newPage();
  await tab.goto(site.url);
  await tab.evaluate(sdk);
  tab.key = await tab.evaluate(async (dialect) => {
    const storage = new sotto.IndexedDBStorage();
    const options = { url: `ws://${location.host}/${dialect}`, storage, identity: await sotto.loadOrCreateIdentity(storage) };
    Object.assign(window, { client: new (dialect === 'json' ? sotto.JsonClient : sotto.Client)(options), got: [], logins: 0 });
    client.on('connected', () => logins++);
    client.on('message', async ({ text }) => {
      got.push(text);
      if (text === 'slow') await new Promise((resolve) => (window.finish = resolve));
    });
    await client.connect();
    return client.key;
  }, json ? 'json' : 'brep');
  tab.cdp = await context.newCDPSession(tab);
  return tab;
}

/** Opens a tab with a `client` of the latest release, and notes in `refusal` why it could not connect. */
async function openReleasedTab(context) {
  const tab = await context.newPage();
  await tab.goto(site.url);
  await tab.evaluate((await bundle(page, {}, checkOut(releases.at(-1), 'sdk/js/src'))).outputFiles[0].text);
  tab.refusal = await tab.evaluate(async () => {
    const storage = new sotto.IndexedDBStorage();
    const identity = await sotto.loadOrCreateIdentity(storage);
    window.client = new sotto.Client({ url: `ws://${location.host}/brep`, storage, identity });
    return client.connect().catch((err) => err.message);
  });
  return tab;
}

/** Stops a tab in either way, and returns a function that wakes it. */
const stop = {
  async frozen(tab) {
    const { cdp } = tab;
    // Only a hidden page is frozen, and only Playwright's own session can stop it from emulating focus.
    // oxlint-disable-next-line no-underscore-dangle
    await tab._connection.toImpl(tab).delegate._mainFrameSession._client.send('Emulation.setFocusEmulationEnabled', { enabled: false });
    await cdp.send('Page.setWebLifecycleState', { state: 'frozen' });
    return () => cdp.send('Page.setWebLifecycleState', { state: 'active' });
  },
  async 'suspended without notice'({ cdp }) {
    await cdp.send('Debugger.enable');
    const paused = once(cdp, 'Debugger.paused');
    void cdp.send('Runtime.evaluate', { expression: 'debugger' });
    await paused;
    return () => cdp.send('Debugger.resume');
  },
};

/**
 * Runs in a tab whose timers are throttled, as in the background. It sends letters to an absent
 * client and lets that fetch them, and returns the most that were sealed, or opened or handed over, between two tasks.
 */
async function sendAndReceive(count) {
  const { setTimeout } = window;
  window.setTimeout = (f, ms, ...args) => setTimeout(f, Math.max(ms || 0, 1000), ...args);
  const { port1, port2 } = new MessageChannel();
  let [run, longest] = [0, 0];
  port1.addEventListener('message', () => (run = 0));
  port1.start();
  window.WebSocket = class extends WebSocket {
    constructor(...args) {
      super(...args);
      this.addEventListener('message', () => (run = 0)); // an arrival is a task too, in which the SDK may continue
    }
  };
  const step = () => {
    if (run++ === 0) port2.postMessage(null);
    longest = Math.max(longest, run);
  };
  const countCalls = (name) => {
    const call = crypto.subtle[name].bind(crypto.subtle);
    crypto.subtle[name] = (...args) => (step(), call(...args));
  };
  const url = `ws://${location.host}/brep`;
  const [ann, ben] = [new sotto.Client({ url, identity: await sotto.Identity.generate() }), new sotto.Client({ url, identity: await sotto.Identity.generate() })];
  await Promise.all([ann.connect(), ben.connect()]);
  ben.disconnect();
  countCalls('encrypt');
  await Promise.all(Array.from({ length: count }, (_, i) => ann.send(ben.key, String(i), { until: 'stored' })));
  const sending = longest;
  longest = 0;
  countCalls('decrypt');
  await ben.connect();
  await ben.capabilities(); // the letters wait for a listener
  const texts = [];
  await new Promise((resolve) => ben.on('message', ({ text }) => (step(), texts.push(text) === count && resolve())));
  return { sending, receiving: longest, texts };
}

const until = (tab, condition) => tab.waitForFunction(condition, undefined, { polling: 20, timeout: 30_000 });
const got = (tab) => tab.evaluate('got');

/** Returns a context for a recipient's tabs, and a function that sends to it from another identity. */
async function twoUsers(t) {
  const [context, other] = await Promise.all([chromium.newContext(), chromium.newContext()]);
  t.after(() => Promise.all([context.close(), other.close()]));
  const sender = await openTab(other);
  const send = (to, text, status = 'handed') =>
    sender.evaluate((a) => client.send(a.key, a.text, { until: a.status, signal: AbortSignal.timeout(30_000) }), { key: to.key, text, status });
  return { context, send };
}

describe('in Chromium', { skip: !existsSync(browser) }, () => {
  before(async () => {
    sdk = (await bundle(page)).outputFiles[0].text;
    [relay, site] = [new Relay(buildSotto()), new Site()];
    [chromium] = await Promise.all([launch(), relay.start(), site.start()]);
  });

  after(async () => {
    await chromium?.close();
    site?.server.close();
    await relay?.stop();
  });

  for (const [how, stopTab] of Object.entries(stop)) {
    test(`mail goes to the running tab, once, while the primary one is ${how}`, async (t) => {
      const { context, send } = await twoUsers(t);
      const first = await openTab(context);
      const second = await openTab(context);
      await send(first, 'before', 'read');
      const wake = await stopTab(first);
      await send(first, 'during');
      await until(second, 'got.length === 1');
      await wake();
      await until(first, 'client.connected && client.secondary && logins > 1');
      await send(first, 'after', 'read');
      assert.deepEqual(await got(second), ['during', 'after']);
      await second.close();
      await send(first, 'last', 'read');
      assert.deepEqual(await got(first), ['before', 'last']);
    });
  }

  for (const end of ['wakes', 'closes']) {
    test(`a letter whose listener was running is handled once if its frozen tab ${end}`, async (t) => {
      const { context, send } = await twoUsers(t);
      const first = await openTab(context);
      const second = await openTab(context);
      const slow = send(first, 'slow', 'read');
      await until(first, 'got.length === 1');
      await send(first, 'behind');
      const wake = await stop.frozen(first);
      await until(second, 'got.length === 1');
      if (end === 'wakes') await wake().then(() => first.evaluate('finish()'));
      else await first.close().then(() => until(second, 'window.finish')).then(() => second.evaluate('finish()'));
      await slow;
      assert.deepEqual(await got(second), end === 'wakes' ? ['behind'] : ['behind', 'slow']);
      if (end === 'wakes') assert.deepEqual(await got(first), ['slow']);
    });
  }

  test('a letter whose listener outlasts its client is not handled again by a tab that opens meanwhile', async (t) => {
    const { context, send } = await twoUsers(t);
    const first = await openTab(context);
    const slow = send(first, 'slow', 'read');
    await until(first, 'got.length === 1');
    await first.evaluate('client.close()');
    const second = await openTab(context);
    await send(first, 'behind', 'read');
    await first.evaluate('finish()');
    await slow;
    assert.deepEqual(await got(second), ['behind']);
  });

  test('a page runs other tasks while it sends many letters, and while it receives them as a backlog', async (t) => {
    const context = await chromium.newContext();
    t.after(() => context.close());
    const tab = await openTab(context);
    const { sending, receiving, texts } = await tab.evaluate(sendAndReceive, 100);
    assert.deepEqual(texts, Array.from({ length: 100 }, (_, i) => String(i)));
    assert.ok(sending <= 32, `${sending} letters were sealed between two tasks`);
    assert.ok(receiving <= 32, `${receiving} letters were handled between two tasks`);
  });

  test('a frozen tab is passed over when the primary one closes, and takes over when it wakes alone', async (t) => {
    const { context, send } = await twoUsers(t);
    const [first, second, third] = [await openTab(context), await openTab(context), await openTab(context)];
    const wake = await stop.frozen(second);
    await first.close();
    await send(third, 'one', 'read');
    assert.deepEqual(await got(third), ['one']);
    await third.close();
    await wake();
    await send(second, 'two', 'read');
    assert.deepEqual(await got(second), ['two']);
  });

  test('a frozen tab does not hold up changes to a group, and follows them when it wakes', async (t) => {
    const { context } = await twoUsers(t);
    const [first, second] = [await openTab(context), await openTab(context)];
    const wake = await stop.frozen(second);
    await first.evaluate(`client.createGroup().then(async (group) => {
      for (let n = 0; n < 5; n++) await client.invite(group, (await sotto.Identity.generate()).key);
      window.invited = true;
    }), undefined`);
    await until(first, 'window.invited');
    await wake();
    await until(second, 'client.groups.length === 1');
  });

  test("a tab with the released SDK is refused, and leaves the storage's role to a current one", async (t) => {
    const { context, send } = await twoUsers(t);
    const released = await openReleasedTab(context);
    assert.match(released.refusal, /^denied: the client is too old for the relay/);

    const current = await openTab(context);
    assert.equal(current.key, await released.evaluate('client.key'));
    await send(current, 'one', 'read');
    assert.deepEqual([await got(current), await current.evaluate('client.secondary')], [['one'], false]);
  });

  test("a tab with the released SDK does not take the storage's role beside a current one", async (t) => {
    const { context } = await twoUsers(t);
    const current = await openTab(context);
    const released = await openReleasedTab(context);
    assert.deepEqual([await current.evaluate('client.secondary'), await released.evaluate('client.secondary')], [false, true]);
  });

  test('json: the first tab returns while the second one is frozen, and waits again when that wakes', async (t) => {
    const { context } = await twoUsers(t);
    const first = await openTab(context, { json: true });
    const second = await openTab(context, { json: true });
    const wake = await stop.frozen(second);
    await until(first, 'logins === 2');
    await wake();
    await first.close();
    await until(second, 'logins === 2');
  });

  test('json: a tab returns if another one came and went while it was suspended', async (t) => {
    const { context } = await twoUsers(t);
    const first = await openTab(context, { json: true });
    const wake = await stop['suspended without notice'](first);
    const second = await openTab(context, { json: true });
    await second.evaluate('client.close()');
    await second.evaluate('navigator.locks.query()'); // its locks have been released when this returns
    await wake();
    await until(first, 'logins === 2');
  });

  test('a service worker from a split bundle seals, opens, and uses files, channels and fingerprints', async (t) => {
    const worker = `
      import { Client, fingerprint, IndexedDBStorage, loadOrCreateIdentity } from './index.js';
      import { allowAll, Channels } from './channel/index.js';
      async function run() {
        const storage = new IndexedDBStorage();
        const identity = await loadOrCreateIdentity(storage);
        const client = new Client({ url: 'ws://' + location.host + '/brep', storage, identity, acceptFile: () => true });
        const letter = new Promise((resolve) => client.on('message', resolve));
        await client.connect();
        await client.send(client.key, 'sealed');
        await client.sendFile(client.key, new Blob(['content']), { name: 'a.txt' });
        const channels = new Channels(client);
        void (await channels.listen('echo', allowAll)).serve((body) => body);
        const answer = new TextDecoder().decode(await channels.call(client.key, 'echo', 'called'));
        return [(await letter).text, (await letter).suite, answer, (await fingerprint(client.key)).split(' ').length];
      }
      addEventListener('message', (event) => event.waitUntil(run().catch(String).then((result) => event.source.postMessage(result))));`;
    const { outputFiles, metafile } = await bundle(worker, { format: 'esm', splitting: true, outdir: '/', metafile: true });
    for (const file of outputFiles) site.scripts.set(file.path, file.text);
    const { context } = await twoUsers(t);
    const tab = await context.newPage();
    await tab.goto(site.url);
    const result = await tab.evaluate(async () => {
      await navigator.serviceWorker.register('/stdin.js', { type: 'module' });
      (await navigator.serviceWorker.ready).active.postMessage('run');
      return new Promise((resolve) => navigator.serviceWorker.addEventListener('message', ({ data }) => resolve(data)));
    });
    assert.deepEqual(result, ['sealed', 3, 'called', 6]);
    assert.deepEqual(Object.values(metafile.inputs).flatMap((input) => input.imports).filter((i) => i.kind === 'dynamic-import'), []);
  });

  test("the manual's example tells an expired login cookie from an outage", async (t) => {
    const manual = readFileSync(join(root, 'sdk/js/docs/connections.md'), 'utf8');
    const example = /### Login cookies\n[^]*?```js\n([^]*?)```/.exec(manual)[1];
    const context = await chromium.newContext();
    t.after(() => context.close().then(() => (site.refusal = undefined)));
    const tab = await openTab(context);
    await tab.evaluate(`window.asked = 0; window.failures = 0; window.showLogin = () => asked++; client.on('disconnected', () => failures++); ${example}`);
    for (const outage of ['offline', 502]) {
      if (outage === 'offline') await context.setOffline(true);
      else site.refusal = outage;
      site.cut();
      await until(tab, 'failures >= 2');
      site.refusal = undefined;
      await context.setOffline(false);
      await until(tab, 'client.connected');
      assert.equal(await tab.evaluate('failures = 0, asked'), 0, String(outage));
    }
    for (site.refusal of [401, 403, 302]) {
      await context.clearCookies();
      site.cut();
      await until(tab, 'asked > 0');
      await context.addCookies([{ name: 'login', value: 'valid', url: site.url }]);
      await tab.evaluate('client.connect().then(() => (asked = 0))');
    }
  });
});
