// A relay that serves the demo, and a browser to open it in.

import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { createRequire } from 'node:module';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { crc32, deflateSync } from 'node:zlib';
import { build } from 'esbuild';
import { chromium } from 'playwright-core';
import decodeQR from 'qr/decode.js';

/** Where Debian's package has it. */
export const browser = process.env.CHROMIUM ?? '/usr/bin/chromium';
if (process.env.SOTTO_REQUIRE_TOOLS) assert.ok(existsSync(browser), `${browser} is required; install Chromium, or set CHROMIUM`);

const root = fileURLToPath(new URL('../..', import.meta.url));

const scratchDirs = [];
process.on('exit', () => {
  for (const dir of scratchDirs) rmSync(dir, { recursive: true, force: true });
});

/** Returns a directory that is gone at the end of the process. */
export function scratch() {
  const dir = mkdtempSync(join(tmpdir(), 'sotto-demo-'));
  scratchDirs.push(dir);
  return dir;
}

/** Builds the program, unless SOTTO_PROGRAM names one, and returns where it is. */
export function buildSotto() {
  if (process.env.SOTTO_PROGRAM) return process.env.SOTTO_PROGRAM;
  const program = join(scratch(), 'sotto');
  execFileSync('go', ['build', '-o', program, './cmd/sotto'], { cwd: root, stdio: 'inherit' });
  return program;
}

/** Builds the program with clocks that a test can advance. With go run, the SDK's tests have left it in the build cache. */
export function buildFastForward() {
  const program = join(scratch(), 'sotto');
  const flags = ['-overlay=internal/test/testdata/sdk/fastforward/overlay.json', '-ldflags=-checklinkname=0'];
  execFileSync('go', ['run', ...flags, '-exec', 'cp', './cmd/sotto', program], { cwd: root, stdio: 'inherit' });
  return program;
}

/** A relay with the demo, at one port and with one directory across restarts. */
export class Relay {
  #child;
  #data = scratch();

  constructor(program, args = []) {
    this.program = program;
    this.args = args;
  }

  get data() {
    return join(this.#data, 'data');
  }

  async start() {
    this.port ??= await freePort();
    const ready = join(this.#data, 'ready');
    rmSync(ready, { force: true });
    const args = ['serve', '--demo', '--listen', `ws://127.0.0.1:${this.port}`, '--data', this.data,
      '--ready', ready, '--drain', '200ms', '--log-level', 'error', ...this.args];
    const child = (this.#child = spawn(this.program, args, { stdio: ['pipe', 'pipe', 'inherit'] }));
    child.stdout.resume();
    process.once('exit', () => child.kill('SIGKILL'));
    for (let n = 0; !existsSync(ready); n++) {
      if (n > 3000 || child.exitCode !== null) throw new Error('the relay does not start');
      await wait(20);
    }
    this.key = JSON.parse(readFileSync(ready, 'utf8')).key;
    this.url = `http://127.0.0.1:${this.port}/`;
  }

  /** Advances the clocks of a program that comes from buildFastForward. */
  async skip(seconds) {
    this.#child.stdin.write(`${seconds}\n`);
    await once(this.#child.stdout, 'data');
  }

  async stop() {
    const ended = new Promise((resolve) => this.#child.once('exit', resolve));
    this.#child.kill('SIGTERM');
    await ended;
  }
}

/**
 * Returns a port that is free and stays so while no relay has it. One that the system
 * chooses may be anybody's a moment later: these are below those.
 */
export async function freePort() {
  for (;;) {
    const port = 12_000 + Math.floor(Math.random() * 20_000);
    const s = createServer();
    const free = await new Promise((resolve) => s.once('error', () => resolve(false)).listen(port, '127.0.0.1', () => resolve(true)));
    if (!free) continue;
    await new Promise((resolve) => s.close(resolve));
    return port;
  }
}

/** Starts the browser, which talks to nobody by itself. With a directory, it returns a context whose storage is on disk. */
export function launch(profile = undefined) {
  const options = {
    executablePath: browser,
    timeout: 120_000,
    args: [
      '--no-sandbox', '--disable-background-networking', '--disable-component-update', '--disable-sync', '--disable-gpu', '--disable-quic',
      '--disable-default-apps', '--no-first-run', '--disable-domain-reliability', '--disable-client-side-phishing-detection',
      '--no-proxy-server', '--host-resolver-rules=MAP far.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1',
    ],
  };
  return profile === undefined ? chromium.launch(options) : chromium.launchPersistentContext(profile, options);
}

/** Somebody with a browser profile of his own. Faults of the page are noted. */
export class Person {
  faults = [];
  /** What the page has asked last, and whether the answer is yes. */
  asked = '';
  agrees = true;
  /** What to enter if the page asks for a text. */
  answer;
  /** What to enter if the page asks for the user's name. */
  name = 'Tester';
  /** What goes over the wire from here, once it is set. */
  sent;

  /** `prepare` may set up the browser context before the page is opened. */
  static async come(chromium, relay, options = {}, prepare = undefined) {
    const p = new Person();
    p.relay = relay;
    p.context = await chromium.newContext({ viewport: { width: 1280, height: 800 }, acceptDownloads: true, ...options });
    p.context.setDefaultTimeout(90_000);
    await prepare?.(p.context);
    await p.open();
    p.key = await p.keyOf();
    return p;
  }

  /** Opens the page, and waits until it is connected. */
  async open() {
    const page = (this.page = await this.context.newPage());
    page.on('pageerror', (e) => this.faults.push(`error: ${e.message}`));
    page.on('console', (m) => {
      if (m.location().url.endsWith('/favicon.ico')) return; // the browser asks for it when a test opens a plain file
      if (m.type() === 'error' && !/WebSocket (connection|is already in CLOSING)|ERR_CONNECTION_REFUSED/.test(m.text())) this.faults.push(`console: ${m.text()}`);
    });
    page.on('request', (r) => {
      const { protocol, hostname } = new URL(r.url());
      if (hostname !== '127.0.0.1' && protocol !== 'blob:' && protocol !== 'data:') this.faults.push(`request: ${r.url()}`);
    });
    page.on('websocket', (ws) => ws.on('framesent', (f) => this.sent?.push(Buffer.from(f.payload))));
    page.on('dialog', (d) => {
      this.asked = d.message();
      return this.agrees ? d.accept(this.answer) : d.dismiss();
    });
    await page.goto(this.relay.url);
    await this.connected();
  }

  /** Takes the network away, or gives it back: what is sent is lost, and connections stay open. */
  offline(away) {
    return this.context.setOffline(away); // which has the browser emulate it
  }

  connected() {
    return this.page.locator('#link[data-link="connected"]').waitFor();
  }

  async keyOf() {
    await this.go('me');
    return this.page.locator('#my-key').textContent();
  }

  /** Chooses a page of the application, and waits until it is shown. */
  async go(name) {
    await this.page.evaluate((hash) => new Promise((resolve) => {
      if (location.hash === hash) return resolve();
      addEventListener('hashchange', resolve, { once: true }); // which the application hears first
      location.hash = hash;
    }).then(() => undefined), `#/${name}`);
  }

  async add(other, name) {
    await this.go('new');
    await this.page.getByLabel('Pairing link or key').fill(other.key);
    await this.page.getByLabel('Name').fill(name);
    await this.page.getByRole('button', { name: 'Add', exact: true }).click();
    await this.page.getByRole('heading', { name }).waitFor();
    await this.ready();
  }

  /** Creates a group, and returns its route. The page then shows its members. */
  async createGroup(title, ownName = this.name) {
    await this.go('new/group');
    await this.page.getByLabel('Group name').fill(title);
    const field = this.page.getByLabel('Your name');
    if (await field.isVisible()) await field.fill(ownName);
    await this.click('Create');
    await this.page.waitForURL(/\/members$/);
    return new URL(this.page.url()).hash.slice(2).replace('/members', '');
  }

  /** Waits until the open chat takes a message. If the page first asks for the user's name, it gets this one. */
  async ready(name = this.name) {
    const field = this.page.locator('#say, #my-name').filter({ visible: true });
    if ((await field.getAttribute('id')) === 'say') return;
    await field.fill(name);
    await field.press('Enter');
  }

  /** Accepts a stranger's invitation to the group with this id, which the page then shows. */
  async join(group) {
    await this.go('chats');
    await this.page.locator(`[data-key="Join ${group}"]`).click();
    await this.page.locator(`[data-key="${group}"][aria-current]`).waitFor({ state: 'attached' });
  }

  /** Chooses from the menu of the open group, or of the message with a text. */
  async choose(action, message = undefined) {
    const place = this.page.locator(message === undefined ? '.talk-head' : '.messages li').filter({ hasText: message });
    await place.getByRole('button', { name: /^(Group|Message) options$/ }).click();
    await this.page.getByRole('menuitem', { name: action }).click();
  }

  click(name) {
    return this.page.getByRole('button', { name, exact: true }).click();
  }

  /** Unfolds the details that contain a text, and waits until it can be read. */
  async unfold(text) {
    const details = this.page.locator('.explained details').filter({ hasText: text, visible: true }).first();
    if ((await details.getAttribute('open')) === null) await details.locator('summary').click();
    await details.getByText(text).waitFor();
  }

  /** Disconnects from the relay until the next reload, and shows a page of the application. */
  async disconnect(then) {
    await this.go('relay');
    await this.click('Disconnect');
    await this.go(then);
  }

  async say(text) {
    await this.ready();
    await this.page.getByLabel('Message', { exact: true }).fill(text);
    await this.page.keyboard.press('Enter');
  }

  /** Waits for a message with a text, and for what is said about it. */
  async sees(text, state = '') {
    await this.page.locator('.messages li').filter({ hasText: text }).filter({ hasText: state }).first().waitFor();
  }
}

/** Returns the SDK with its optional packages, for clients that are not the page. */
export async function loadSDK() {
  const entries = ['', 'chat/', 'history/', 'files/', 'yjs/'].map((dir) => `export * from './src/${dir}index.ts';`);
  const contents = `${entries.join('')} export { Doc } from 'yjs';`;
  const outfile = join(scratch(), 'sdk.mjs');
  await build({ stdin: { contents, resolveDir: join(root, 'sdk/js') }, bundle: true, format: 'esm', outfile });
  return import(pathToFileURL(outfile));
}

/** Returns the module with the push service of the SDK's tests. */
export async function loadPushService() {
  const outfile = join(scratch(), 'service.mjs');
  const entry = join(root, 'sdk/js/test/pushservice.ts');
  await build({ entryPoints: [entry], outfile, format: 'esm', define: { 'import.meta.url': JSON.stringify(pathToFileURL(entry)) } });
  return import(pathToFileURL(outfile));
}

/** Returns a connected client that is not the page, and closes it when the test ends. */
export async function programAt(t, sdk, relay, options = {}) {
  const WebSocket = createRequire(join(root, 'sdk/js/'))('ws');
  const identity = await sdk.Identity.generate();
  const client = new sdk.Client({ url: relay.url, WebSocket, identity, acceptGroup: () => true, ...options });
  t.after(() => client.close());
  await client.connect();
  return client;
}

/** Returns a black PNG. */
export function png(side = 400) {
  const u32 = (n) => Buffer.from(Uint32Array.of(n).buffer).reverse();
  const chunk = (type, data) => [u32(data.length), Buffer.from(type), data, u32(crc32(data, crc32(type)))];
  const head = Buffer.concat([u32(side), u32(side), Buffer.of(8, 0, 0, 0, 0)]);
  const rows = deflateSync(Buffer.alloc(side * (side + 1)));
  return Buffer.concat([Buffer.from('89504e470d0a1a0a', 'hex'), ...chunk('IHDR', head), ...chunk('IDAT', rows), ...chunk('IEND', Buffer.alloc(0))]);
}

/** Returns what a QR code made of squares says. */
export function readQR(path, size) {
  const scale = 4;
  const width = size * scale;
  const data = new Uint8Array(width * width * 4).fill(255);
  for (const [, x, y] of path.matchAll(/M(\d+) (\d+)/g)) {
    for (let dy = 0; dy < scale; dy++) data.fill(0, ((y * scale + dy) * width + x * scale) * 4, ((y * scale + dy) * width + (+x + 1) * scale) * 4);
  }
  return decodeQR({ width, height: width, data });
}

/** Ends a page as the end of the browser would. */
export async function crash(p) {
  const session = await p.context.newCDPSession(p.page);
  session.send('Page.crash').catch(() => undefined);
  await p.page.waitForEvent('crash');
}

const axe = readFileSync(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8');

/** Checks that axe finds no serious fault in a page, and that it does not scroll sideways. */
export async function auditPage(p, what) {
  await p.page.waitForTimeout(50);
  const wide = await p.page.evaluate(() => Math.max(...['html', '#main', '.messages'].map((s) => document.querySelector(s)).map((e) => (e ? e.scrollWidth - e.clientWidth : 0))));
  assert.ok(wide <= 0, `${what}: ${wide} pixels too wide`);
  await p.page.evaluate(axe);
  const faults = await p.page.evaluate(async () => (await window.axe.run(document)).violations
    .map((v) => `${v.impact}: ${v.id}: ${v.nodes.map((n) => n.target).join(' ')}`));
  assert.deepEqual(faults.filter((f) => /^(serious|critical)/.test(f)), [], what);
}
