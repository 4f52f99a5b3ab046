// An error says that the outcome is unknown if its call may have taken effect.

import assert from 'node:assert/strict';
import { after, afterEach, test } from 'node:test';
import { SottoError } from '../src/index.js';
import type { Bytes } from '../src/util/bytes.js';
import { decodeFrame, Type } from '../src/wire/frame.js';
import { filtered } from './groupsetup.js';
import { gate, turn } from './helpers.js';
import { open } from './logkit.js';
import { owner, person, reader, readOnly } from './readerkit.js';
import { closeClients, startRelay, until, WebSocket } from './relay.js';
import { eventually } from './yjskit.js';

const relay = await startRelay(['--log-level', 'error']);
afterEach(closeClients);
after(() => relay.stop());

const isCertain = (err: SottoError): boolean => err.code !== undefined && err.outcome === undefined;

test('a publication whose receipt is outstanding has an unknown outcome, and a refused one has not', async () => {
  let lost = -1; // the number of lost frames, or -1 until frames start being lost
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

test('an entry that stays in the storage has an unknown outcome, at the close and after a restart', async (t) => {
  const ann = await owner(relay);
  const log = await open(ann);
  ann.client.disconnect();
  await until(() => !ann.client.connected);
  const { stored } = await log.post('left behind');
  await ann.client.close();
  await assert.rejects(stored, { code: 'closed', outcome: 'unknown' });

  const again = await person(relay, ann.options);
  const link = again.client.links.link!;
  const send = link.send.bind(link);
  const refusing: typeof send = (f, ...rest) =>
    (f.type === Type.append ? Promise.reject(new SottoError('too-large', 'for this relay')) : send(f, ...rest));
  t.mock.method(link, 'send', refusing);
  await open(again);
  await until(() => again.errors.length > 0);
  assert.equal((again.errors[0] as SottoError).outcome, 'unknown');
});

test('a refused entry fails when it has left the storage, or else with an unknown outcome', async (t) => {
  const bob = await reader(relay, await owner(relay));
  const log = await open(bob);
  const storage = bob.options.storage!;
  const disk = gate();
  const deleting = t.mock.method(storage, 'delete', () => disk.opened);
  let isTold = false;
  const failed = assert.rejects(log.append('refused').finally(() => (isTold = true)), isCertain);
  await until(() => deleting.mock.callCount() > 0);
  await turn();
  const wasToldEarly = isTold;
  disk.open();
  await failed;
  assert.equal(wasToldEarly, false);

  deleting.mock.mockImplementation(() => Promise.reject(new Error('the disk has failed')));
  await assert.rejects(log.append('left behind'), { ...readOnly, outcome: 'unknown' });
});

test('an entry that could not be written to the connection has a certain outcome', async (t) => {
  const ann = await owner(relay, { retryTimeout: 0 });
  const log = await open(ann);
  await log.append('first');
  t.mock.method(ann.client.links.link!, 'send', () => Promise.reject(new SottoError('too-large', 'for this relay')));
  await assert.rejects(log.append('second'), isCertain);
});

test('an entry that the next connection cannot take has an unknown outcome, if it was sent before', async (t) => {
  let isDeaf = false;
  let lost = 0;
  const ann = await owner(relay, { WebSocket: filtered((f, pass) => (isDeaf ? lost++ : pass(f))) });
  const log = await open(ann);
  await log.append('first');
  isDeaf = true;
  const failed = assert.rejects(log.append('second'), { code: 'too-large', outcome: 'unknown' });
  const later = log.append('third');
  await until(() => lost > 0);
  ann.client.disconnect();
  isDeaf = false;
  const view = t.mock.method(ann.client.logPort, 'view');
  view.mock.mockImplementationOnce(() => Promise.reject(new SottoError('too-large', 'for this relay')));
  await ann.client.connect();
  await Promise.all([failed, later]);
});

test('a change that the relay refuses has a certain outcome', async (t) => {
  const ann = await owner(relay);
  const bob = await reader(relay, ann);
  const link = ann.client.links.link!;
  const call = link.call.bind(link);
  const refusing: typeof call = (f, ...rest) =>
    (f.type === Type.roster ? Promise.reject(new SottoError('quota', 'no room', true)) : call(f, ...rest));
  t.mock.method(link, 'call', refusing);
  await assert.rejects(ann.client.expel(ann.group, bob.client.key), isCertain);
});
