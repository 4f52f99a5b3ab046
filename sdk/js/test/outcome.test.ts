// Errors say so if their call may have taken effect all the same.

import assert from 'node:assert/strict';
import { after, afterEach, test } from 'node:test';
import type { SottoError } from '../src/index.js';
import type { Bytes } from '../src/util/bytes.js';
import { decodeFrame, Type } from '../src/wire/frame.js';
import { filtered } from './groupsetup.js';
import { open } from './logkit.js';
import { owner, reader } from './readerkit.js';
import { closeClients, startRelay, WebSocket } from './relay.js';
import { eventually } from './yjskit.js';

const relay = await startRelay(['--log-level', 'error']);
afterEach(closeClients);
after(() => relay.stop());

const isCertain = (err: SottoError): boolean => err.code !== undefined && err.outcome === undefined;

test('a publication whose receipt is outstanding has an unknown outcome, and a refused one has not', async () => {
  let lost = -1; // the number of frames that were lost, once that has begun
  const { client } = await owner(relay, { WebSocket: filtered((f, pass) => (lost < 0 ? pass(f) : lost++)) });
  await assert.rejects(client.publish('a/#', 'refused', { clear: true }), isCertain);
  lost = 0;
  const failed = assert.rejects(client.publish('door', 'open', { clear: true }), { code: 'closed', outcome: 'unknown' });
  await eventually(async () => lost > 0);
  await client.close();
  await failed;
});

test('a removal whose confirmation is outstanding has an unknown outcome', async () => {
  let isArmed = false;
  let isDeaf = false;
  class DeafAfterRoster extends (filtered((f, pass) => isDeaf || pass(f)) as typeof WebSocket) {
    override send(data: Bytes): void {
      isDeaf ||= isArmed && decodeFrame(data).type === Type.roster;
      super.send(data);
    }
  }
  const ann = await owner(relay, { WebSocket: DeafAfterRoster });
  const bob = await reader(relay, ann);
  await open(bob);
  await assert.rejects(bob.client.expel(bob.group, ann.client.key), isCertain);
  isArmed = true;
  const failed = assert.rejects(ann.client.expel(ann.group, bob.client.key), { code: 'closed', outcome: 'unknown' });
  await eventually(async () => isDeaf);
  await ann.client.close();
  await failed;
});
