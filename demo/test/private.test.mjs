// Chromium at a private relay.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { auditPage, browser, buildSotto, launch, Relay, scratch } from './kit.mjs';

const options = { skip: !existsSync(browser) && `there is no ${browser}`, timeout: 180_000 };

test('the page asks for a token, remembers it, and gives it to no other relay', options, async (t) => {
  const token = 's3cret-0123456789abcdef';
  const tokens = join(scratch(), 'tokens');
  writeFileSync(tokens, token, { mode: 0o600 });
  const other = new Relay(buildSotto());
  const [chromium] = await Promise.all([launch(), other.start()]);
  const home = new Relay(other.program, ['--tokens', tokens, '--demo-relay', other.url]);
  t.after(() => chromium.close().then(() => Promise.all([home.stop(), other.stop()])));
  await home.start();
  const page = await chromium.newPage({ viewport: { width: 360, height: 700 } });
  const sockets = [];
  page.on('websocket', (ws) => sockets.push(ws.url()));
  const connected = () => page.locator('#link[data-link="connected"]').waitFor();
  const enter = async (text) => {
    await page.getByLabel('Access token').fill(text);
    await page.keyboard.press('Enter');
  };

  await page.goto(home.url);
  await page.getByText('This relay is private').first().waitFor();
  await auditPage({ page }, 'the form for a token');
  await enter('wrong');
  await page.getByText('does not accept your token').waitFor();
  await enter(` Bearer ${token} `);
  await connected();
  await page.getByLabel('Access token').waitFor({ state: 'hidden' });

  await page.reload();
  await connected();
  await page.getByRole('link', { name: 'Me', exact: true }).click();
  await page.locator('#pairing-link').getByText('#add=').waitFor();
  assert.doesNotMatch(page.url() + (await page.content()), /s3cret/);

  await page.getByRole('link', { name: 'More' }).click();
  await page.getByRole('link', { name: /^Relay/ }).click();
  await page.getByRole('button', { name: /^Use / }).click();
  await page.locator('.facts').getByText(other.key).waitFor();
  assert.equal(sockets.at(-1).includes('access_token'), false);
  assert.doesNotMatch(await page.content(), /s3cret/);

  const refusal = await page.evaluate(async () => {
    const { Client, Identity } = await import('./sdk.js');
    const identity = await Identity.generate();
    return Promise.try(() => new Client({ url: 'ws://127.0.0.1:1', identity, headers: { 'X-Key': 'value' } })).catch((err) => err.message);
  });
  assert.match(refusal, /option headers needs a WebSocket/);
});

test('one link lets a fresh browser into a private relay, and then admits nobody else', options, async (t) => {
  const token = 's3cret-0123456789abcdef';
  const tokens = join(scratch(), 'tokens');
  writeFileSync(tokens, token, { mode: 0o600 });
  const socket = join(scratch(), 'admin');
  const relay = new Relay(buildSotto(), ['--tokens', tokens, '--guests', '--admin', socket]);
  const [chromium] = await Promise.all([launch(), relay.start()]);
  t.after(() => chromium.close().then(() => relay.stop()));
  const visit = async (url) => {
    const page = await chromium.newPage({ viewport: { width: 390, height: 760 } });
    await page.goto(url);
    return page;
  };
  const click = (page, name) => page.getByRole('button', { name, exact: true }).click();

  const ann = await visit(`${relay.url}#/new/group`);
  await ann.getByLabel('Access token').fill(token);
  await click(ann, 'Connect');
  await ann.getByLabel('Group name').fill('Family');
  await ann.getByLabel('Your name').fill('Ann');
  await click(ann, 'Create');
  await click(ann, 'Make a link');
  const link = await ann.getByRole('status', { name: 'Invitation link' }).textContent();

  const bob = await visit(link);
  await bob.getByLabel('Your name').first().fill('Bob');
  await click(bob, 'Join');
  await bob.getByLabel('Message', { exact: true }).fill('hello');
  await bob.keyboard.press('Enter');
  await ann.getByText('hello').first().waitFor({ state: 'attached' });
  assert.equal(await bob.locator('#alerts').textContent(), '');
  await bob.reload();
  await bob.locator('#link[data-link="connected"]').waitFor();

  const late = await visit(link);
  await late.locator('#access').filter({ hasText: /does not let you in.*has been used up/ }).waitFor();
  await late.getByRole('button', { name: 'Join', exact: true }).waitFor({ state: 'hidden' });

  await ann.getByLabel('Pairing link or key').fill(await late.locator('#access .mono').textContent());
  await ann.keyboard.press('Enter');
  await ann.getByText('Somebody who cannot use it yet also needs an invitation link').waitFor();

  // As after a restore, the relay forgets a guest who is still a member.
  const guests = (...args) => execFileSync(relay.program, ['admin', '--admin', socket, '--json', 'guests', ...args]);
  guests('remove', JSON.parse(guests('list')).key);
  await bob.reload();
  await bob.getByText('no longer knows you').waitFor();
  await click(ann, 'Make a link');
  await bob.goto(await ann.getByRole('status', { name: 'Invitation link' }).filter({ hasNotText: link }).textContent());
  await click(bob, 'Join');
  await bob.getByLabel('Message', { exact: true }).fill('back again');
  await bob.keyboard.press('Enter');
  await ann.getByText('back again').first().waitFor({ state: 'attached' });
});
