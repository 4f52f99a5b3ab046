// Chromium with other relays and other clients: switching relays, MERK-BREP users, and the mailbox.

import assert from 'node:assert/strict';
import { generateKeyPairSync, sign, verify } from 'node:crypto';
import { on, once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { createRequire } from 'node:module';
import { after, before, test } from 'node:test';
import { auditPage, browser, buildSotto, launch, Person, Relay } from './kit.mjs';

const Socket = createRequire(new URL('../../sdk/js/', import.meta.url))('ws');
const options = { skip: !existsSync(browser) && `there is no ${browser}`, timeout: 180_000 };
let chromium, home, other, ann, ben;

before(async () => {
  if (options.skip) return;
  other = new Relay(buildSotto(), ['--contacts', 'open']);
  [chromium] = await Promise.all([launch(), other.start()]);
  home = new Relay(other.program, ['--demo-relay', other.url]);
  await home.start();
  [ann, ben] = await Promise.all([Person.come(chromium, home), Person.come(chromium, other)]);
});

after(async () => {
  await chromium?.close();
  await Promise.all([home?.stop(), other?.stop()]);
});

const click = (name) => ann.page.getByRole('button', { name, exact: true }).click();
const isAt = (relay) => ann.page.locator('.facts').getByText(relay.key).waitFor();

async function addRelay(address) {
  await ann.go('relay');
  await ann.page.getByLabel('Relay address').fill(address);
  await click('Add and use');
}

/** Returns a setup for a context, in which the relay's challenge states a protocol number that is higher by `ahead()`. */
const shiftingNumber = (ahead) => (context) => context.routeWebSocket(/brep/, (page) => {
  let isChallenge = true;
  page.connectToServer().onMessage((m) => {
    if (isChallenge) m[120 + 7] += ahead();
    isChallenge = false;
    page.send(m);
  });
});

test('a page reloads once if its relay is newer, and loses no draft', options, async (t) => {
  let newerLogins = 0;
  const ahead = () => (newerLogins-- > 0 ? 1 : 0);
  const [cat, dan] = await Promise.all([Person.come(chromium, other, {}, shiftingNumber(ahead)), Person.come(chromium, other)]);
  t.after(() => Promise.all([cat.context.close(), dan.context.close()]));
  await dan.add(cat, 'Cat');
  await cat.add(dan, 'Dan');
  const draft = cat.page.getByLabel('Message', { exact: true });
  await draft.fill('unfinished');
  let loads = 0;
  cat.page.on('load', () => loads++);

  newerLogins = 1; // the reloaded page is as new as the relay
  await cat.page.reload();
  await dan.say('after the upgrade');
  await cat.sees('after the upgrade');
  assert.deepEqual([loads, await draft.inputValue()], [2, 'unfinished']);

  newerLogins = Infinity; // the page comes from another relay, which is not upgraded
  await cat.page.reload();
  await cat.page.locator('#connection').getByText('This page is too old for the relay.').waitFor();
  assert.equal(loads, 4);
  assert.deepEqual(cat.faults, []);
});

test('a relay that is too old is named as such, and a message waits for its upgrade', options, async (t) => {
  let isOld = false;
  const setup = shiftingNumber(() => (isOld ? -1 : 0));
  const [cat, dan] = await Promise.all([Person.come(chromium, other, {}, setup), Person.come(chromium, other)]);
  t.after(() => Promise.all([cat.context.close(), dan.context.close()]));
  await dan.add(cat, 'Cat');
  await cat.add(dan, 'Dan');
  isOld = true;
  await cat.page.reload();
  await cat.page.locator('#connection').getByText('This relay is too old. Ask its operator to upgrade it.').waitFor();
  await cat.say('hello');
  await cat.sees('hello', 'waiting to be sent');
  assert.equal(await cat.page.getByText('needs a newer version').count(), 0);

  isOld = false;
  await cat.click('Reconnect');
  await dan.sees('hello');
  assert.deepEqual(cat.faults, []);
});

function newSigner() {
  const { publicKey, privateKey } = generateKeyPairSync('ed25519');
  return { key: Buffer.from(publicKey.export({ format: 'jwk' }).x, 'base64url').toString('hex'), sign: (data) => sign(null, data, privateKey) };
}

/** Logs in with handshake v1, and exchanges SIGNED_DATA with one contact. */
async function v1Client(t, relay, contact) {
  const me = newSigner();
  const socket = new Socket(`ws://127.0.0.1:${relay.port}/`);
  t.after(() => socket.close());
  const frames = on(socket, 'message');
  const read = async (type) => {
    const [frame] = (await frames.next()).value;
    return frame[2] === type ? frame.subarray(120) : read(type);
  };
  const write = (type, payload) => {
    const header = Buffer.alloc(24);
    header.set([0x58, 1, type]);
    header.writeUInt32BE(payload.length, 4);
    socket.send(Buffer.concat([header, Buffer.from(me.key, 'hex'), me.sign(payload), payload]));
  };
  write(1, await read(1));
  await read(1);
  const to = Buffer.from(contact, 'hex');
  return {
    key: me.key,
    send: (content) => write(4, Buffer.concat([to, content])),
    sendClear: (content) => write(2, Buffer.concat([to, content])),
    async receive() {
      const payload = await read(4);
      const key = { kty: 'OKP', crv: 'Ed25519', x: to.toString('base64url') };
      assert.ok(verify(null, payload.subarray(96), { key, format: 'jwk' }, payload.subarray(32, 96)));
      return payload.subarray(96);
    },
  };
}

test('signed text, JSON and files are exchanged with a v1 client', options, async (t) => {
  const merk = await v1Client(t, home, ann.key);
  await ann.go(`chats/${merk.key}`);
  await ann.say('sealed');
  await ann.sees('sealed', 'send it as “signed only”');
  await ann.click('Details');
  await ann.page.getByText('Developer options', { exact: true }).click();
  await ann.page.getByLabel('signed only').check();
  await ann.say('hello');
  assert.equal(String(await merk.receive()), '\x01hello');
  await ann.sees('hello', 'signed, not encrypted');
  await ann.page.getByLabel('as JSON').check();
  await ann.say('[1]');
  assert.equal(String(await merk.receive()), '\x02[1]');
  await ann.page.setInputFiles('#pick', { name: 'a.txt', mimeType: 'text/plain', buffer: Buffer.from('content') });
  const file = await merk.receive();
  assert.match(String(file), /a\.txt.*content$/s);

  await ann.click('Remove'); // writing has made it a contact
  await ann.page.waitForURL(/#\/chats$/);
  await ann.go(`chats/${merk.key}`);
  for (let n = 0; n < 9; n++) merk.send(file); // from a stranger, so the user is asked
  merk.send(Buffer.from('\x01the answer'));
  await ann.sees('the answer', 'not sealed');
  await ann.page.getByText('More files from strangers are waiting').waitFor({ state: 'attached' });
  const accept = ann.page.getByRole('button', { name: 'Accept a.txt' });
  assert.equal(await accept.count(), 8);
  await accept.last().click();
  await ann.page.locator('.theirs').getByRole('link', { name: 'Save a.txt' }).waitFor();
});

test('an unsigned letter is shown apart from the conversation of the contact that it names', options, async (t) => {
  const merk = await v1Client(t, home, ann.key);
  await ann.add(merk, 'Merk');
  merk.send(Buffer.from('\x01really mine'));
  await ann.sees('really mine', 'not sealed');
  merk.sendClear(Buffer.from('made up'));
  const row = (name) => ann.page.locator('.contacts li').filter({ hasText: name });
  await row('Unsigned messages').getByText('7 bytes').waitFor();
  assert.match(await row('Merk').textContent(), /really mine/);
  assert.equal(await ann.page.locator('.talk').getByText('7 bytes').count(), 0);

  await ann.page.reload();
  await row('Unsigned messages').getByRole('link').click();
  await ann.sees('7 bytes', 'claims to be from Merk');
  assert.equal(await ann.page.locator('#say').isVisible(), false);
  await auditPage(ann, 'unsigned messages');
  await ann.click('Delete chat');
  await row('Unsigned messages').waitFor({ state: 'detached' });
  assert.deepEqual(ann.faults, []);
});

test('an allowed relay can be used, and another one is explained', options, async () => {
  await addRelay(`ws://far.test:${other.port}`);
  await ann.unfold(`--demo-relay ws://far.test:${other.port}`);
  await auditPage(ann, 'relays');
  await addRelay(` HTTP://127.0.0.1:${other.port}/demo/#/chats `);
  await isAt(other);
  assert.equal(await ann.page.locator('.servers li').count(), 2);
  await click(`Use ws://127.0.0.1:${home.port}/brep`);
  await isAt(home);
  await addRelay(`127.0.0.1:${other.port}/brep`);
  await isAt(other);
  await ann.page.reload();
  await isAt(other);
  await ann.add({ key: ben.key.toUpperCase().replace(/.{4}/g, '$& ') }, 'Ben');
  await ann.say('at your relay');
  await ann.sees('at your relay', 'received');
});

test('messages wait while the user is disconnected', options, async () => {
  await ann.go('relay');
  await click('Disconnect');
  await ben.go(`chats/${ann.key}`);
  await ben.say('are you there?');
  await ben.sees('are you there?', '✓ sent');
  await ann.go(`chats/${ben.key}`);
  await ann.say('written offline');
  await ann.sees('written offline', 'waiting to be sent');
  await ann.go('relay');
  await click('Connect');
  await ben.sees('written offline');
  await ben.sees('are you there?', 'received');
  assert.deepEqual([...ann.faults, ...ben.faults], []);
});

test('the page leaves a relay that is no longer allowed', options, async () => {
  await home.stop();
  home.args = [];
  await home.start();
  await ann.page.reload();
  await ann.unfold('--demo-relay');
  await isAt(home);
  await click(`Remove ws://127.0.0.1:${other.port}/brep`);
  await ann.page.locator('.servers li').nth(1).waitFor({ state: 'detached' });
});

test('the EventSource of docs/spec/mailbox-client.md resumes from another origin, and renews its URL when it must', options, async (t) => {
  const [, script] = /```js\n(.*?)```/s.exec(readFileSync(new URL('../../docs/spec/mailbox-client.md', import.meta.url), 'utf8'));
  const site = createServer((_, response) => response.end(`<!doctype html><script>${script}</script>`)).listen(0, '127.0.0.1');
  t.after(() => site.close());
  await once(site, 'listening');
  const page = await ben.context.newPage();
  const urls = new Set();
  await page.goto(`http://127.0.0.1:${site.address().port}/`);
  page.on('request', (r) => r.url().includes('/relay/stream') && urls.add(r.url()));
  const [, recipient] = await Promise.all([page.waitForResponse(/relay\/stream/), page.evaluate(async (relay) => {
    const { publicKey, privateKey } = await crypto.subtle.generateKey('Ed25519', false, ['sign']);
    const key = Array.from(new Uint8Array(await crypto.subtle.exportKey('raw', publicKey)), (b) => b.toString(16).padStart(2, '0')).join('');
    await window.listen(relay, key, privateKey, ({ blob }) => document.body.append(blob));
    return key;
  }, new URL(other.url).origin)]);
  const restart = async () => {
    await other.stop();
    await other.start();
  };
  const deliver = async (blob) => {
    const sender = newSigner();
    const signature = sender.sign(Buffer.from(JSON.stringify({ recipient, blob }))).toString('hex');
    const body = JSON.stringify({ recipient, blob, signature, senderPubkey: sender.key });
    assert.ok((await fetch(`${other.url}relay/store`, { method: 'POST', headers: { 'Content-Type': 'application/json' }, body })).ok);
    await page.getByText(blob).waitFor();
  };

  await restart();
  await deliver('resumed');
  assert.equal(urls.size, 1);

  // An error status, as from a proxy or for an expired token, closes an EventSource for good.
  await page.route(/relay\/stream/, (route) => route.fulfill({ status: 401, headers: { 'Access-Control-Allow-Origin': '*' } }), { times: 1 });
  await restart();
  await deliver('renewed');
  assert.equal(urls.size, 2);
});
