// Linking a device, at a public relay and at a private one.

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';
import { auditPage, browser, buildSotto, launch, Person, readQR, Relay, scratch } from './kit.mjs';

const phone = { viewport: { width: 390, height: 760 } };
const token = 's3cret-0123456789abcdef';

const shows = (p, text) => p.page.getByText(text).filter({ visible: true }).first().waitFor();
const wordsOf = (p) => p.page.locator('#device-words').innerText();

async function offer(old) {
  await old.go('me');
  await old.click('Link a device');
  return old.page.locator('#device-code').textContent();
}

async function enter(fresh, text) {
  await fresh.go('me/link');
  await fresh.page.getByLabel('Device code or recovery key').fill(text);
  await fresh.click('Continue');
}

/** Confirms the words on both devices, and waits until the new one has started again. */
async function confirmBoth(old, fresh) {
  assert.equal(await wordsOf(old), await wordsOf(fresh));
  await old.click('The words match');
  await Promise.all([fresh.page.waitForEvent('load'), fresh.click('The words match')]);
  await shows(old, 'The other device is linked.');
}

describe('linking a device', { skip: !existsSync(browser) && `there is no ${browser}` }, () => {
  let chromium, relay, family;
  before(async () => {
    const program = buildSotto();
    const tokens = join(scratch(), 'tokens');
    writeFileSync(tokens, token, { mode: 0o600 });
    relay = new Relay(program);
    family = new Relay(program, ['--tokens', tokens, '--guests']);
    [chromium] = await Promise.all([launch(), relay.start(), family.start()]);
  });
  after(() => chromium.close().then(() => Promise.all([relay.stop(), family.stop()])));

  async function come(t, ...options) {
    const p = await Person.come(chromium, relay, ...options);
    t.after(() => p.context.close());
    return p;
  }

  /** Opens the page of a relay that does not let the visitor in. */
  async function knock(t, url) {
    const p = new Person();
    p.page = await chromium.newPage(phone);
    t.after(() => p.page.close());
    await p.page.goto(url);
    return p;
  }

  test('a scanned code links an empty page once both have compared the words', async (t) => {
    const [old, fresh] = await Promise.all([come(t), come(t, phone)]);
    const code = await offer(old);
    await auditPage(old, 'the code');
    await fresh.go('new');
    await fresh.page.getByLabel('Pairing link or key').fill(code);
    await fresh.page.locator('#join-name:invalid').fill('Ann');
    await fresh.click('Add');
    await shows(fresh, 'This code is for linking a device');
    await enter(fresh, await old.page.locator('#code').textContent());
    await shows(fresh, 'This code is for adding a contact');

    const svg = old.page.locator('#device-qr svg');
    const size = Number((await svg.getAttribute('viewBox')).split(' ')[2]);
    await fresh.page.goto(readQR(await svg.locator('path').getAttribute('d'), size));
    await fresh.page.waitForURL(/#\/me\/link$/);
    assert.equal(await fresh.page.getByLabel('Device code or recovery key').inputValue(), code);
    await auditPage(fresh, 'the form');
    await fresh.click('Continue');
    assert.equal((await wordsOf(fresh)).split('\n').length, 6);
    await auditPage(fresh, 'the words');
    await confirmBoth(old, fresh);

    assert.equal(await fresh.keyOf(), old.key);
    await Promise.all([old.connected(), fresh.connected()]);
    assert.deepEqual([...old.faults, ...fresh.faults], []);
  });

  test('a page with a chat asks before it is replaced, and either side can decline', async (t) => {
    const [old, fresh] = await Promise.all([come(t), come(t, phone)]);
    await fresh.add(old, 'Somebody');
    await enter(fresh, await offer(old));
    await shows(fresh, 'Replace what this browser has?');
    await auditPage(fresh, 'the question');
    await fresh.click('Cancel');
    await fresh.click('Continue');
    await fresh.click('Replace');
    await fresh.click('The words match');
    await wordsOf(old);
    await old.click('Cancel');
    await shows(fresh, 'Linking was declined');

    await enter(fresh, await offer(old));
    await fresh.click('Replace');
    await Promise.all([wordsOf(old), wordsOf(fresh)]);
    await fresh.click('Cancel');
    await shows(old, 'Linking was declined');
    assert.equal(await old.page.locator('#device-words').count(), 0);
    await fresh.page.reload();
    assert.equal(await fresh.keyOf(), fresh.key);
  });

  test('an identity that cannot be exported says why it cannot be linked', async (t) => {
    const contents = `import { Identity, IndexedDBStorage, replaceIdentity } from '../../sdk/js/src/index.ts';
      globalThis.stored = Identity.generate().then((identity) => replaceIdentity(new IndexedDBStorage(), identity));`;
    const resolveDir = fileURLToPath(new URL('.', import.meta.url));
    const { outputFiles } = await build({ stdin: { contents, resolveDir }, bundle: true, write: false });
    const early = await come(t, phone);
    await early.page.evaluate(`${outputFiles[0].text}; stored`);
    await early.page.reload();
    await shows(early, 'This identity cannot be linked to another device');
    assert.equal(await early.page.getByRole('button', { name: 'Link a device' }).count(), 0);
  });

  test('at a private relay, a user’s new device asks for the token, and a guest’s needs none', async (t) => {
    const ann = await knock(t, family.url);
    const enterToken = async (p) => {
      await p.page.getByLabel('Access token').fill(token);
      await p.click('Connect');
      await p.connected();
    };
    await enterToken(ann);
    const annsLaptop = await knock(t, family.url);
    await annsLaptop.page.getByRole('link', { name: 'link this one to it' }).click();
    await enter(annsLaptop, '4821-harbor-corn');
    await shows(annsLaptop, 'Enter your access token above');
    await enter(annsLaptop, await offer(ann));
    await confirmBoth(ann, annsLaptop);
    await shows(annsLaptop, 'Enter the access token that your other device uses');
    await enterToken(annsLaptop);
    await annsLaptop.page.close();

    await ann.createGroup('Family');
    await ann.click('Make a link');
    const bob = await knock(t, await ann.page.getByRole('status', { name: 'Invitation link' }).textContent());
    await bob.page.getByLabel('Your name').fill('Bob');
    await bob.click('Join');
    await bob.page.getByLabel('Message', { exact: true }).waitFor();
    const bobsLaptop = await knock(t, family.url);
    await enter(bobsLaptop, await offer(bob));
    await confirmBoth(bob, bobsLaptop);
    await bobsLaptop.connected();
    await shows(bobsLaptop, 'Family');

    const env = { PATH: process.env.PATH, HOME: scratch() };
    const program = spawn(family.program, ['device', 'join', '--yes', await offer(bobsLaptop)], { env, stdio: 'ignore' });
    t.after(() => program.kill());
    const exit = once(program, 'exit');
    await bobsLaptop.click('The words match');
    assert.deepEqual(await exit, [0, null]);
    await shows(bobsLaptop, 'The other device is linked.');
  });
});
