// Chromium at a private relay.

import assert from 'node:assert/strict';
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

  await page.getByRole('link', { name: 'Relay', exact: true }).click();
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
