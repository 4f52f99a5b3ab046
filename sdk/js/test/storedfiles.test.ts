// Receiving files whose parts were left at the relay.

import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import { hex, random } from '../src/util/bytes.js';
import { type FilePart, maxPart } from '../src/crypto/filepart.js';
import { type AcceptFile, FileReceiver } from '../src/transfer/filereceive.js';
import { Flag, newFrame, Type } from '../src/wire/frame.js';

/** Returns the parts with these indexes of a file that has `count` parts. */
function file(count: number, indexes: number[]): FilePart[] {
  const [transfer, size] = [random(16), 1 + (count - 1) * maxPart];
  const header = { name: 'x', size, sha256: createHash('sha256').update(new Uint8Array(size)).digest('hex') };
  return indexes.map((index) => ({
    transfer, index, last: index === count - 1, data: new Uint8Array(index === 0 ? 1 : maxPart), ...(index === 0 && { header }),
  }));
}

/** Delivers an inbox as often as the receiver asks, and counts whole files, notices and remaining parts. */
async function receive(parts: FilePart[], accept: AcceptFile = () => true) {
  const inbox = new Set(parts);
  let [whole, notices, again] = [0, 0, true];
  const receiver = new FileReceiver(async () => undefined, accept, (p) => (whole += Number(p.whole)), {
    room: async () => Infinity, refetch: () => (again = true), dropped: () => notices++,
  });
  for (let logins = 0; again; logins++) {
    assert.ok(logins < 10, 'the receiver keeps logging in');
    again = false;
    receiver.rewind();
    for (const p of inbox) {
      await receiver.part('a'.repeat(64), p, {
        key: hex(p.transfer) + p.index,
        frame: newFrame(Type.sealed, { flags: Flag.storeFirst }),
        settle: async (outcome) => void (outcome === 'skip' || inbox.delete(p)),
      });
    }
  }
  return { whole, notices, left: inbox.size };
}

for (const order of [[0, 2, 3, 1], [1, 2, 3, 0], [3, 2, 1, 0]]) {
  test(`stored parts in the order ${order} make a file`, async () => {
    assert.deepEqual(await receive(file(4, order)), { whole: 1, notices: 0, left: 0 });
  });
}

test('parts after a gap stay at the relay', async () => {
  assert.deepEqual(await receive(file(4, [0, 2, 3])), { whole: 0, notices: 0, left: 3 });
});

test('files that found no room are fetched when there is some', async () => {
  const parts = Array.from({ length: 10 }, () => file(2, [0, 1])).flat().sort((a, b) => a.index - b.index);
  assert.deepEqual(await receive(parts), { whole: 10, notices: 0, left: 0 });
});

test('a dropped file is reported, unless only its offer came', async () => {
  for (const [parts, notices] of [[file(1, [0]), 1], [file(3, [0, 1, 2]), 1], [file(2, [1, 0]), 1], [file(2, [0]), 0]] as const) {
    assert.deepEqual(await receive(parts, () => false), { whole: 0, notices, left: 0 });
  }
  const damaged = file(2, [0, 1]);
  damaged[1]!.data[0] = 1;
  assert.deepEqual(await receive(damaged), { whole: 0, notices: 1, left: 0 });
});
