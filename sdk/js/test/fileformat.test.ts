// The decoders and the window of stored files.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { crc32 } from 'node:zlib';
import { base64url, concat, u32 } from '../src/util/bytes.js';
import { decodeReply } from '../src/files/conn.js';
import { decodeHeader, paddedSize } from '../src/files/format.js';
import { parseRef } from '../src/files/index.js';
import { Window } from '../src/files/window.js';
import { SottoError } from '../src/index.js';
import { seeded } from './seeded.js';

const withChecksum = (b: Uint8Array) => base64url(concat(b, u32(crc32(b))));
const fields = (kind: number) => concat(Uint8Array.of(kind), new Uint8Array(112).fill(7), new Uint8Array(16));

test('a reference that is cut or changed anywhere is refused, and the error does not quote it', () => {
  const text = withChecksum(fields(1));
  assert.equal(String(parseRef(text)), text);
  const refusal = { code: 'malformed', message: 'malformed: the link or reference is incomplete or damaged; copy all of it again' };
  for (let i = 0; i < text.length; i++) {
    assert.throws(() => parseRef(text.slice(0, i)), refusal);
    assert.throws(() => parseRef(text.slice(0, i) + (text[i] === 'A' ? 'B' : 'A') + text.slice(i + 1)), refusal);
  }
  for (const b of [fields(0), fields(2).fill(0, 33, 49), fields(1).fill(1, 114, 115), fields(1).fill(1, 122, 123), fields(1).subarray(0, -1)]) {
    assert.throws(() => parseRef(withChecksum(b)), refusal);
  }
  assert.throws(() => parseRef(withChecksum(Uint8Array.of(3, 1))), { code: 'unsupported-version' });
  assert.throws(() => parseRef(undefined as never), { code: 'malformed' });
});

test('the decoders take random input or throw a SottoError, and a reference has one text', (t) => {
  const pick = seeded(t);
  const bytes = (n: number) => Uint8Array.from({ length: n }, () => pick(pick(2) ? 3 : 256));
  const filler = bytes(1016);
  const decoders = [
    () => decodeReply(bytes(pick(8))),
    () => decodeHeader(concat(bytes(8), filler)),
    () => {
      const b = fields(1 + pick(2));
      for (let n = pick(20); n > 0; n--) b[pick(b.length)] = pick(256);
      const text = withChecksum(pick(10) ? b : bytes(pick(140)));
      assert.equal(parseRef(text).toStringWithToken(), text);
    },
  ];
  for (const decode of decoders) {
    let refused = 0;
    for (let i = 0; i < 2000; i++) {
      try {
        decode();
      } catch (err) {
        assert.ok(err instanceof SottoError, String(err));
        refused++;
      }
    }
    assert.ok(refused > 0 && refused < 2000);
  }
});

test('padding works beyond 32 bits', () => {
  assert.deepEqual([2 ** 31, 2 ** 32, 2 ** 40 - 1024].map(paddedSize), [2 ** 31 + 2 ** 26, 2 ** 32 + 2 ** 26, 2 ** 40]);
});

/** Uploads for a simulated minute, and returns the longest wait in the link's queue in ms, and the share of the link that was used. */
function simulate(bytesPerMs: number, roundTrip: number): { wait: number; usage: number } {
  const window = new Window();
  const replies: { size: number; sent: number; due: number }[] = [];
  let [now, free, wait, total] = [0, 0, 0, 0];
  while (now < 60_000) {
    while (window.hasRoom) {
      const size = window.dataBytes;
      window.inFlight += size;
      free = Math.max(free, now) + size / bytesPerMs;
      wait = Math.max(wait, free - now);
      replies.push({ size, sent: now, due: free + roundTrip });
    }
    const reply = replies.shift()!;
    now = reply.due;
    total += reply.size;
    window.answered(reply.size, now - reply.sent);
  }
  return { wait, usage: total / bytesPerMs / now };
}

test('the window fills slow and long links, and keeps their queues short', () => {
  for (const [rate, roundTrip] of [[250, 50], [8000, 100]]) {
    const { wait, usage } = simulate(rate, roundTrip);
    assert.ok(wait < 600 && usage > 0.9, `${rate} kB/s: waited ${wait} ms, used ${usage}`);
  }
});
