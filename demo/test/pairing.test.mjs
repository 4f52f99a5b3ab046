// Adding contacts by a code: between pages in Chromium, and with the command line.

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { after, afterEach, before, test } from 'node:test';
import { promisify } from 'node:util';
import { auditPage, browser, buildSotto, launch, Person, readQR, Relay, scratch } from './kit.mjs';

const options = { skip: !existsSync(browser) && `there is no ${browser}`, timeout: 180_000 };
const phone = { viewport: { width: 320, height: 700 }, isMobile: true, hasTouch: true, colorScheme: 'dark' };
let chromium, relay, ann, ben;

before(async () => {
  if (options.skip) return;
  relay = new Relay(buildSotto());
  [chromium] = await Promise.all([launch(), relay.start()]);
  [ann, ben] = await Promise.all([Person.come(chromium, relay), Person.come(chromium, relay, phone, (context) => context.clock.install())]);
});

afterEach(() => assert.deepEqual([ann, ben].flatMap((p) => p?.faults ?? []), []));

after(async () => {
  await chromium?.close();
  await relay?.stop();
});

const click = (p, name) => p.page.getByRole('button', { name, exact: true }).click();
const isAlerted = (p, text) => p.page.getByRole('alert').filter({ hasText: text }).waitFor();
const talksTo = (p, name) => p.page.getByRole('heading', { name, exact: true }).waitFor();

/** Opens the invitation page, and returns its code. */
async function invite(p, ownName) {
  await p.go('chats');
  await p.go('me');
  if (ownName !== undefined) await p.page.getByLabel('Your name').fill(ownName);
  return p.page.locator('#code').textContent();
}

async function enter(p, code, { name = '', ownName } = {}) {
  await p.go('new');
  await p.page.getByLabel('Code, pairing link or key').fill(code);
  await p.page.getByLabel('Their name').fill(name);
  const own = p.page.getByLabel('Your name');
  await own.fill(ownName ?? ((await own.inputValue()) || p.name));
  await click(p, 'Add');
}

/** Returns a function that runs the program with a configuration of its own, at our relay under a host name. */
function commandLine(host) {
  const home = scratch();
  const env = { PATH: process.env.PATH, HOME: home, XDG_CONFIG_HOME: home, SOTTO_RELAY: `${host}:${relay.port}` };
  return (...args) => promisify(execFile)(relay.program, args, { env, timeout: 120_000 });
}

test('a scanned code pairs once the user agrees, and both sides show names', options, async () => {
  const code = await invite(ann, '<b>Ann</b>');
  assert.match(code, /^\d{4}-[a-z]+-[a-z]+@127\.0\.0\.1:\d+\/brep$/);
  await ann.page.getByText(/one attempt until \d/).waitFor();
  await auditPage(ann, 'the invitation');
  const svg = ann.page.locator('#code-qr svg');
  const link = readQR(await svg.locator('path').getAttribute('d'), +(await svg.getAttribute('viewBox')).split(' ')[2]);
  assert.equal(link, `${relay.url}demo/#code=${code}`);

  await ben.page.goto('about:blank');
  ben.sent = [];
  await ben.page.goto(link);
  await ben.connected();
  await ben.page.getByLabel('Your name').fill('Ben');
  await auditPage(ben, 'the form with a code');
  const history = await (await ben.context.newCDPSession(ben.page)).send('Page.getNavigationHistory');
  assert.deepEqual(history.entries.filter(({ url }) => url.includes('code=')), []);
  const hasSent = (text) => ben.sent.some((frame) => frame.includes(text));
  assert.equal(hasSent('sotto/pair/'), false);
  await click(ben, 'Add');
  await Promise.all([talksTo(ann, 'Ben'), talksTo(ben, '<b>Ann</b>')]);
  assert.deepEqual([hasSent('sotto/pair/'), hasSent(code.split('@')[0].slice(5))], [true, false]);
  await ben.say('hello');
  await ann.sees('hello');
  await auditPage(ben, 'the conversation');
});

test('a contact can be renamed, and no suggestion replaces or copies its name', options, async () => {
  ann.answer = 'Benjamin';
  await click(ann, 'Details');
  await click(ann, 'Rename');
  await talksTo(ann, 'Benjamin');
  await ann.page.reload();
  await enter(ann, (await invite(ben, 'Boss')).split('@')[0].toUpperCase().replaceAll('-', ' '));
  await Promise.all([talksTo(ann, 'Benjamin'), talksTo(ben, '<b>Ann</b>')]);

  const eve = await Person.come(chromium, relay);
  await enter(eve, await invite(ann, ''), { ownName: 'benjamin' });
  await Promise.all([talksTo(ann, `Contact ${eve.key.slice(0, 6)}: benjamin`), talksTo(eve, `Contact ${ann.key.slice(0, 6)}`)]);
  await eve.context.close();
});

test('a typo costs nothing, a wrong code fails on both sides, and a new one works', options, async () => {
  const [number, first] = (await invite(ben)).split('-');
  await auditPage(ben, 'the invitation on a phone');
  await enter(ann, `${number}-harbour-corn`);
  await isAlerted(ann, 'did you mean "harbor"?');
  await enter(ann, `${number}-${first === 'zoo' ? 'zebra' : 'zoo'}-zoo`);
  for (const p of [ann, ben]) await isAlerted(p, 'The code was wrong, or somebody else tried it');
  assert.equal(await ben.page.locator('#code, #code-qr').count(), 0);
  await auditPage(ben, 'a failed invitation');
  await click(ben, 'New code');
  const code = await ben.page.locator('#code').textContent();
  ann.asked = '';
  await enter(ann, code.replace('127.0.0.1', 'http://localhost').replace('/brep', '/'), { name: 'B.' });
  await talksTo(ann, 'B.');
  assert.equal(ann.asked, '', 'it is the same relay');
});

test('leaving the page cancels a code, and so does time', options, async () => {
  const code = await invite(ann);
  await ann.go('rooms');
  ben.sent = [];
  await enter(ben, code);
  await ben.page.getByText('Looking for the other side').waitFor();
  while (!ben.sent.some((frame) => frame.includes('find_match'))) await ben.page.waitForTimeout(20);
  await ben.page.clock.fastForward(15_000);
  await isAlerted(ben, /Nobody is waiting with this code|no connection/); // the jump in time may look like sleep
  await invite(ben);
  await ben.page.clock.fastForward(600_000);
  await isAlerted(ben, 'The code has expired');
  assert.equal(await ben.page.locator('#code').count(), 0);
});

test('a code for another relay needs consent, and that relay gets no token', options, async (t) => {
  const token = 's3cret-0123456789abcdef';
  const tokens = join(scratch(), 'tokens');
  writeFileSync(tokens, token, { mode: 0o600 });
  const home = new Relay(relay.program, ['--tokens', tokens, '--demo-relay', relay.url]);
  await home.start();
  const sockets = [];
  const cat = await Person.come(chromium, home, {}, (context) => context.on('page', async (page) => {
    page.on('websocket', (ws) => sockets.push(new URL(ws.url())));
    await page.getByLabel('Access token').fill(token);
    await page.keyboard.press('Enter');
  }));
  t.after(() => cat.context.close().then(() => home.stop()));
  const tokensAt = ({ port }) => sockets.filter((url) => url.port === String(port)).map((url) => url.searchParams.get('access_token'));

  const code = await invite(ann, 'Ann');
  cat.agrees = false;
  await enter(cat, code.replace(/@.*/, '@elsewhere.example'));
  assert.match(cat.asked, /another relay, wss:\/\/elsewhere\.example.*may not connect/s);
  await enter(cat, code);
  assert.match(cat.asked, /another relay.*Switch/s);
  assert.deepEqual(tokensAt(relay), []);
  cat.agrees = true;
  await enter(cat, code, { ownName: 'Cat' });
  await Promise.all([talksTo(cat, 'Ann'), talksTo(ann, 'Cat')]);
  assert.deepEqual([tokensAt(home).at(-1), tokensAt(relay)], [token, [null]]);
});

/** Sends a message each way, and checks that it is shown under the sender's name. */
async function checkMail(sotto, nameOfPage, nameOfProgram) {
  await talksTo(ann, nameOfProgram);
  await sotto('send', nameOfPage, '-m', 'from the terminal');
  await ann.sees('from the terminal');
  await ann.say('from the page');
  await ann.sees('from the page', '✓ sent');
  assert.match((await sotto('recv')).stdout, new RegExp(`${nameOfPage}.*from the page`, 's'));
}

test('the command line redeems the code of a page', options, async () => {
  const sotto = commandLine('127.0.0.1');
  await invite(ann, 'Ann');
  const [program, ...args] = (await ann.page.locator('#code-command').textContent()).split(' ');
  assert.equal(program, 'sotto');
  await sotto(...args, '--as', 'Dan');
  await checkMail(sotto, 'Ann', 'Dan');
});

test('a page redeems the code of the command line', options, async () => {
  const sotto = commandLine('localhost');
  const pairing = sotto('pair', '--json', '--name', 'browser', '--as', 'Gus');
  const [line] = await once(createInterface(pairing.child.stdout), 'line');
  ann.asked = '';
  await enter(ann, JSON.parse(line).code);
  await pairing;
  await checkMail(sotto, 'browser', 'Gus');
  assert.equal(ann.asked, '');
});
