// The words for errors and the order of alerts, without a browser.

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';
import { scratch } from './kit.mjs';

const outfile = join(scratch(), 'problems.mjs');
const modules = ['./util/problems.ts', './notifications/alertqueue.ts', '../../sdk/js/src/errors.ts'];
const contents = modules.map((name) => `export * from '${name}';`).join('');
const resolveDir = fileURLToPath(new URL('../src', import.meta.url));
await build({ stdin: { contents, resolveDir }, outfile, format: 'esm', bundle: true });
const { aboutGroup, AlertQueue, checkLength, isUnsupported, plainly, relayCode, SottoError } = await import(outfile);

test('whatever a relay says stays in the details of a short sentence', () => {
  for (let n = 1; n < 30; n++) {
    const { text, details } = plainly(new SottoError(relayCode(n), 'jargon', true));
    assert.match(text, /^[A-Z][^:;]{10,80}\.$/);
    assert.doesNotMatch(text, /jargon/);
    assert.match(details, /jargon/);
  }
});

test('a text that is too long says how emoji are counted', () => {
  assert.throws(() => checkLength('😀😀', 3, 'Split it.'), /this one has 4\. An emoji counts as two or more\. Split it\./);
  assert.throws(() => checkLength('abcd', 3, 'Split it.'), /this one has 4\. Split it\./);
});

test('the most exact cause chooses the sentence', () => {
  assert.match(plainly(new SottoError('denied', 'banned by the operator', true), { denied: 'No.' }).text, /banned you/);
  assert.match(aboutGroup(new SottoError('not-here', 'x')).text, /another relay/);
  assert.match(plainly(new DOMException('x', 'QuotaExceededError')).text, /device is full/);
  assert.match(plainly(new TypeError('x is undefined')).text, /Something went wrong/);
  assert.deepEqual(plainly(new Error('enter your name')), { text: 'Enter your name.', details: '' });
});

test('a relay that is too old is told from a feature that is missing', () => {
  const tooOld = new SottoError('unsupported-version', 'x', false, 'relay-too-old');
  assert.match(plainly(tooOld).text, /relay is too old/);
  assert.deepEqual([tooOld, new SottoError('unsupported-version', 'x')].map(isUnsupported), [false, true]);
});

function drain(queue) {
  const texts = [];
  for (let alert = queue.next(); alert !== undefined; alert = queue.next()) {
    texts.push(alert.text);
    queue.dismiss(alert);
  }
  return texts;
}

test('alerts come by urgency, each once, unless their cause has gone', () => {
  const queue = new AlertQueue();
  for (const text of ['choir', 'family', 'choir']) queue.add({ kind: 'group', text });
  queue.add({ kind: 'clock', text: 'corrected', isOver: () => true });
  queue.add({ kind: 'storage', text: 'full' });
  assert.deepEqual(drain(queue), ['full', 'choir', 'family']);
});

test('a flood of alerts is bounded, and displaces no other kind', () => {
  const queue = new AlertQueue();
  queue.add({ kind: 'devices', text: 'apart' });
  for (let n = 0; n < 100; n++) queue.add({ kind: 'unreadable', text: `from ${n}` });
  assert.deepEqual(drain(queue).slice(19), ['from 99', 'apart']);
});
