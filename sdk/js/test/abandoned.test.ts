// Transfers whose sender has gone, and letters that nobody reads.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { concat, random, utf8 } from '../src/util/bytes.js';
import { maxPart } from '../src/crypto/filepart.js';
import { type FileProgress, FileReceiver } from '../src/transfer/filereceive.js';
import { LookAhead } from '../src/inbound/lookahead.js';

test('a restarted sender takes over the slot of the same file', async () => {
  const steps: FileProgress[] = [];
  const receiver = new FileReceiver(async () => undefined, () => true, (p) => steps.push(p));
  const header = { name: 'x', size: maxPart + 1, sha256: '00'.repeat(32) };
  for (const run of ['run1', 'run1', 'run2', 'run3', 'run4', 'run5']) {
    await receiver.part('a'.repeat(64), { transfer: concat(random(8), utf8(`${run}anew`)), index: 0, last: false, header, data: utf8('x') });
  }
  assert.deepEqual(steps.map((p) => p.error?.code[0] ?? '+').join(''), '++cc+c+c+c+');
});

test('unread letters that hold up files are reported once', (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  let [now, warnings] = [0, 0];
  t.mock.method(performance, 'now', () => now);
  const ahead = new LookAhead<number>({
    isWanted: () => true, isCrowded: () => false, isStored: () => false, skip: () => undefined, onFull: () => warnings++,
  });
  const after = (letters: number[]) => {
    for (const letter of letters) ahead.add(letter, 32 << 20);
    now += 1000;
    t.mock.timers.tick(1000);
    return warnings;
  };
  assert.deepEqual([after([1, 2]), after([3]), after([4])], [0, 1, 1]);
});
