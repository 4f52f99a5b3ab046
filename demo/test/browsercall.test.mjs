// examples/browsercall: its page in Chromium calls its Go handler over a channel.

import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { browser, launch, scratch } from './kit.mjs';

const skip = existsSync(browser) ? false : `there is no ${browser}`;

test('the example page calls the Go handler', { skip, timeout: 300_000 }, async (t) => {
  const program = join(scratch(), 'browsercall');
  await promisify(execFile)('go', ['build', '-ldflags=-s -w', '-o', program, '.'], { cwd: new URL('../../examples/browsercall', import.meta.url) });
  const example = spawn(program, ['-listen', '127.0.0.1:0'], { stdio: ['ignore', 'pipe', 'inherit'] });
  t.after(() => example.kill('SIGINT'));
  const url = String(await once(example.stdout, 'data')).replace('open ', '').trim();
  const chromium = await launch();
  t.after(() => chromium.close());

  const page = await chromium.newPage();
  page.setDefaultTimeout(90_000);
  const faults = [];
  const sent = [];
  page.on('pageerror', (err) => faults.push(err.message));
  page.on('websocket', (ws) => ws.on('framesent', (f) => sent.push(Buffer.from(f.payload))));
  await page.goto(url);
  const call = async (name, answer) => {
    await page.getByLabel('Your name').fill(name);
    await page.getByRole('button', { name: 'Call' }).click();
    await page.locator('output').filter({ hasText: answer }).waitFor();
  };
  await call('<b>Zoë</b>', /^Hello from Go, <b>Zoë<\/b>! Your key is [0-9a-f]{64}\.$/);
  await call('', 'The handler says: please enter a name');
  await call('long '.repeat(40_000), /^Hello from Go, (long ){39999}long! /);
  assert.ok(sent.length > 0 && !Buffer.concat(sent).includes('<b>Zoë</b>'), 'the relay does not see the request');
  assert.deepEqual(faults, []);
});
