// Random edits and faults. Small limits make parts, snapshots and refusals frequent.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as wait } from 'node:timers/promises';
import * as Y from 'yjs';
import { Assembler } from '../src/yjs/assembler.js';
import { Burst } from '../src/yjs/burst.js';
import { decodeNotice, encodeNotice, encodePart } from '../src/yjs/format.js';
import { World } from './historykit.js';
import { seeded } from './seeded.js';
import { edit } from './yjskit.js';

const steps = Number(process.env.TEST_STEPS ?? (process.env.TEST_FULL_SIZE ? 250 : 100));

test('no edit is lost while members come and go and the relay restarts', async (t) => {
  const pick = seeded(t);
  const w = await World.start(t, '--limit', 'brep-payload-bytes=32768', '--limit', 'log-entries=150');
  const people = [w.ann, w.bob, await w.member()];
  const editors = people.map((p) => edit(t, p));
  for (const editor of editors) await editor.shows('');
  const words: string[] = [];

  for (let step = 0; step < steps; step++) {
    const [i, action] = [pick(3), pick(100)];
    const [p, editor] = [people[i]!, editors[i]!];
    if (action < 50) editor.text.insert(0, words[words.push(`<${step}>`) - 1]!);
    else if (action < 62) editor.put(`file ${pick(2)}`, [100, 20_000, 70_000][pick(3)]!);
    else if (action < 68) editor.files.delete(`file ${pick(2)}`);
    else if (action < 72) p.client.disconnect();
    else if (action < 86) await p.client.connect();
    else if (action < 90) { // another page, which knows only the storage
      editor.provider.destroy();
      editors[i] = edit(t, p);
    } else if (action < 92) { // another program
      await p.client.close();
      editors[i] = edit(t, (people[i] = await w.person(p.options)));
    } else if (action < 93) await w.restart();
    else if (action < 95) await wait(1200);
    await wait(pick(20));
  }

  for (const p of people) await p.client.connect();
  for (const { provider } of editors) await provider.flush();
  for (const { provider } of editors) provider.destroy(); // so that nobody can repair what the logs lack
  const newcomer = edit(t, people[0]!);
  await newcomer.provider.flush();
  await newcomer.matches(newcomer);
  assert.deepEqual(new Set(newcomer.text.toString().match(/<\d+>/g)), new Set(words));
  for (const [i, p] of people.entries()) await edit(t, p, editors[i]!.doc).matches(newcomer);
  assert.deepEqual(people.flatMap((p) => p.errors).filter((err) => !/publication/.test(err.message)), []);
});

test('damaged parts and notices are refused or ignored', (t) => {
  const pick = seeded(t);
  const doc = new Y.Doc();
  doc.getText().insert(0, 'x'.repeat(100));
  const [update, id] = [Y.encodeStateAsUpdate(doc), new Uint8Array(8)];
  const damage = (b: Uint8Array<ArrayBuffer>) => b.slice(0, 1 + pick(b.length)).map((byte) => (pick(10) === 0 ? pick(256) : byte));
  for (let round = 0; round < 2000; round++) {
    const [assembler, size] = [new Assembler(), 1 + pick(update.length)];
    let whole;
    for (let offset = 0; offset < update.length; offset += size) {
      const part = encodePart(id, update, offset, size);
      assembler.add(damage(part), 'another member', 0, () => '');
      assert.equal(whole, undefined);
      whole = assembler.add(part, 'the author', 0, () => '');
    }
    assert.deepEqual(whole, update);
  }
  assert.deepEqual(decodeNotice(encodeNotice(update, doc)), new Map([[doc.clientID, 100]]));
  assert.throws(() => Y.decodeUpdate(encodeNotice(update, doc)));
  for (let round = 0; round < 2000; round++) {
    const notice = damage(encodeNotice(update, doc));
    let clocks;
    try {
      clocks = decodeNotice(notice);
    } catch {
      continue;
    }
    assert.ok((clocks?.size ?? 0) < notice.length);
  }
});

test('a burst has the same effect as its edits', (t) => {
  const pick = seeded(t);
  const [doc, copy, other] = [new Y.Doc(), new Y.Doc(), new Y.Doc()];
  const [text, map] = [doc.getText(), doc.getMap('map')];
  const undo = new Y.UndoManager([text, map], { captureTimeout: 0 });
  let burst = new Burst();
  doc.on('update', (update, _origin, _doc, transaction) => burst.add({ update, transaction }));
  text.observe(() => pick(50) === 0 && map.set('by an observer', 1));
  const importText = () => {
    other.getText().insert(0, 'theirs');
    Y.applyUpdate(doc, Y.encodeStateAsUpdate(other));
  };
  const edits = [
    () => text.insert(pick(text.length + 1), 'abc'),
    () => text.insert(text.length, 'x'),
    () => text.length > 3 && text.delete(pick(text.length - 3), 3),
    () => map.set(`key ${pick(3)}`, new Y.Map([['nested', pick(9)]])),
    () => undo.undo(),
    () => pick(8) === 0 && importText(),
  ];
  for (let round = 0; round < 200; round++) {
    for (let n = pick(60); n > 0; n--) edits[pick(edits.length)]!();
    if (!burst.isEmpty) Y.applyUpdate(copy, burst.encode());
    burst = new Burst();
    assert.ok(Y.equalSnapshots(Y.snapshot(copy), Y.snapshot(doc)), `round ${round}`);
  }
  assert.deepEqual([copy.getText().toString(), copy.getMap('map').toJSON()], [text.toString(), map.toJSON()]);
});
