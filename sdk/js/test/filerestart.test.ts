// A file that its sender has begun again after a restart.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { concat, hex, sha256 } from '../src/util/bytes.js';
import { runMarker } from '../src/crypto/filepart.js';
import { FileReceiver } from '../src/transfer/filereceive.js';
import type { Delivery } from '../src/inbound/inbox.js';
import type { SendPart } from '../src/transfer/sending.js';
import { isStoredFirst, newFrame, Type } from '../src/wire/frame.js';

test('the stored start of an earlier run is dropped once the file is whole, unless it goes on', async (t) => {
  const header = { name: 'a', size: 2, sha256: hex(await sha256(new Uint8Array(2))) };
  const frame = newFrame(Type.sealed, { flags: 1 << 3 });
  assert.ok(isStoredFirst(frame));
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const ends: string[] = [];
  const outcomes: Record<string, string> = {};
  const receiver = new FileReceiver(
    (async () => undefined) as unknown as SendPart, () => new WritableStream(),
    ({ transfer, whole, error }) => (whole || error) && ends.push(`${transfer[1]} ${error?.code ?? 'whole'}`),
    { room: async () => 100, refetch: () => assert.fail('refetched'), dropped: () => assert.fail('the sender was told') },
  );
  const deliver = (run: number, index: number) => {
    const key = `${run}.${index}`;
    const delivery: Delivery = { key, frame, settle: async (outcome) => void (outcomes[key] = outcome) };
    const transfer = concat(new Uint8Array(12).fill(run), runMarker);
    return receiver.part('ann', { transfer, index, last: index === 1, data: new Uint8Array(1), ...(index === 0 && { header }) }, delivery);
  };
  for (const [run, index] of [[1, 0], [2, 0], [3, 0], [3, 1], [2, 1]]) await deliver(run!, index!);
  t.mock.timers.tick(5000);
  assert.deepEqual(ends, ['3 whole', '2 whole', '1 cancelled']);
  assert.deepEqual([outcomes['1.0'], outcomes['2.0']], ['discard', 'take']);
});
