// What a reader drops when it has to begin again with a feed's oldest entry (spec logs.md, "Gaps").

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { view } from '../src/util/bytes.js';
import { Cursor } from '../src/history/cursor.js';
import { Sequencer } from '../src/history/sequencer.js';
import { World } from './historykit.js';
import { expect, open, post, write } from './logkit.js';

const inMinutes = (n: number) => Date.now() + n * 60_000;

function anchorAt(seq: number) {
  const anchor = new Uint8Array(24).fill(seq);
  view(anchor).setBigUint64(0, BigInt(seq));
  return anchor;
}

/** Returns a reader that has lost the anchor with a seq. Zero is for one that has last seen an empty log. */
function readerAt(seq: number): Sequencer {
  const recent = Object.entries({ fast: 1440, latest: 0, slow: -60, right: -1 })
    .map(([author, minutes]) => ({ run: author, number: 1, author, time: inMinutes(minutes), horizon: 0 }));
  const reader = new Sequencer(new Cursor(new Uint8Array(32), anchorAt(seq)).with({ recent, partial: true }), true);
  if (seq > 0) reader.loseAnchor();
  return reader;
}

function isNew(reader: Sequencer, seq: number, author: string, minutes: number): boolean {
  const stamp = { run: `run ${seq}`, number: 1, author, time: inMinutes(minutes), fresh: true };
  const entry = { id: 'id', stamp, time: new Date(stamp.time), foundEmpty: false, items: [new Uint8Array(1)] };
  return reader.take({ seq: BigInt(seq), anchor: anchorAt(seq), signer: author, former: false, entry }) !== undefined;
}

for (const [event, seq] of [['a restore', 10], ['a move back', 1], ['a move back from an empty log', 0]] as const) {
  test(`after ${event}, only new entries are read, also with wrong clocks`, () => {
    assert.equal(isNew(readerAt(seq), 5, 'slow', -120), false);
    assert.equal(isNew(readerAt(seq), 5, 'slow', -30), true);
    assert.equal(isNew(readerAt(seq), 5, 'fast', 0), true);
    assert.equal(isNew(readerAt(seq), 5, 'unknown', -2), false);
    assert.equal(isNew(readerAt(seq), 5, 'unknown', 0), true);
    assert.equal(isNew(readerAt(seq), 5, 'latest', -0.5), true);
  });
}

test('forgotten entries are not repeated if the latest of their author was sent late', () => {
  function readerWithHorizon(minutes: number): Sequencer {
    const recent = [{ run: 'late', number: 1, author: 'late', time: inMinutes(-1440), horizon: inMinutes(minutes) }];
    const reader = new Sequencer(new Cursor(new Uint8Array(32), anchorAt(10)).with({ recent }), true);
    reader.loseAnchor();
    return reader;
  }
  assert.equal(isNew(readerWithHorizon(-60), 5, 'late', -120), false);
  assert.equal(isNew(readerWithHorizon(-60), 5, 'late', -1), true);
  assert.equal(isNew(readerWithHorizon(1440), 5, 'late', 0), true, 'a corrected clock');
});

test('times do not count in a log that begins with a new entry, or after catching up', () => {
  const moved = readerAt(10);
  assert.ok(isNew(moved, 5, 'right', 0));
  assert.ok(isNew(moved, 6, 'unknown', -2));
  const restored = readerAt(10);
  restored.anyStart = true;
  assert.ok(isNew(restored, 5, 'unknown', -2));
});

test('a reader resumes after an id, also if the entry is deleted or lost', async (t) => {
  const w = await World.start(t);
  const [anns, bobs] = [await open(w.ann), await open(w.bob)];
  const first = await post(anns, '1');
  const backup = await w.restart();
  const second = await post(anns, '2');
  const third = await post(bobs, '3');
  await expect(bobs, await bobs.after(first), '2 3');
  await anns.delete(second);
  await expect(bobs, await bobs.after(second), '3 DELETED');
  await assert.rejects(bobs.after(`${third.slice(0, -8)}AAAAAAAA`), { code: 'not-found' });

  await w.restart(backup);
  await write(await open(await w.member()), '4');
  await expect(bobs, await bobs.after(second), 'GAP 4');
  await expect(bobs, await bobs.after(third), 'GAP 1 4');
});
