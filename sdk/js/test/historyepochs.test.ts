// A writer that has not heard of a removal seals again what the relay refuses.

import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { setTimeout as wait } from 'node:timers/promises';
import { type Bytes, view } from '../src/util/bytes.js';
import { SottoError } from '../src/errors.js';
import { Cursor } from '../src/history/cursor.js';
import { encodeFrame, type Frame, Type } from '../src/wire/frame.js';
import { Log } from '../src/history/log.js';
import { logID } from '../src/history/logid.js';
import type { Source } from '../src/history/source.js';
import { Writer } from '../src/history/writer.js';
import type { LogLink, LogReply } from '../src/logport.js';
import { type Person, World } from './historykit.js';
import { expect, open, post, write } from './logkit.js';
import { until } from './relay.js';

const epochOf = (p: Person) => p.client.logPort.retry(async (link) => (await p.client.logPort.view(link, p.group)).epoch);

/** Returns a secondary session of Bob's that gets no notices, and a function that removes a member and returns the new epoch. */
async function unaware(t: TestContext) {
  const w = await World.start(t, '--limits', 'off');
  const cat = await w.member();
  await open(w.ann);
  await open(w.bob);
  const session = await w.person({ ...w.bob.options, secondary: true });
  session.group = session.client.group(w.ann.group.name);
  session.tamper = (frame) => (frame.includes('roster_changed') ? undefined : frame);
  const remove = async (p = cat) => {
    await w.ann.client.expel(w.ann.group, p.client.key);
    assert.ok((await epochOf(session)) < (await epochOf(w.ann)));
    return epochOf(w.ann);
  };
  return { w, session, remove };
}

/** Records the entries and snapshots that a session sends and the relay accepts. */
async function recordStored(p: Person): Promise<Frame[]> {
  const stored: Frame[] = [];
  const link = await p.client.logPort.retry(async (current) => current);
  const send = link.send.bind(link);
  link.send = (f, onReply) => send(f, onReply && ((reply) => {
    if (f.type !== Type.read && reply.error === undefined) stored.push(f);
    onReply(reply);
  }));
  return stored;
}

const epochIn = (f: Frame) => view(f.payload).getUint32(32);

test('an unaware session appends only under the new epoch', async (t) => {
  const { w, session, remove } = await unaware(t);
  const log = await open(session);
  await write(log, 'before');
  const epoch = await remove();
  const stored = await recordStored(session);
  const words = Array.from({ length: 300 }, (_, i) => i).join(' ');
  await write(log, words);
  assert.deepEqual(stored.map(epochIn), Array.from({ length: 300 }, () => epoch));
  await expect(await open(w.ann), '', `before ${words}`);
});

test('an unaware session deletes only under the new epoch', async (t) => {
  const { w, session, remove } = await unaware(t);
  const log = await open(session);
  const id = await post(log, 'secret');
  const stored = await recordStored(session);
  const link = await session.client.logPort.retry(async (current) => current);
  const send = link.send;
  let removed: Promise<number> | undefined;
  link.send = async (f, onReply) => {
    if (f.type === Type.delete) await (removed ??= remove());
    return send(f, onReply);
  };
  await log.delete(id);
  const notice = stored[0]!.payload.subarray(12);
  assert.equal(view(notice).getUint32(encodeFrame({ ...stored[0]!, payload: new Uint8Array(0) }).length + 32), await removed);
  await expect(await open(w.ann), '', 'DELETED');
});

test('an unaware session makes a snapshot only under the new epoch, and recognizes it', async (t) => {
  const { w, session, remove } = await unaware(t);
  const log = await open(session, true);
  await write(log, '1');
  const { cursor } = await expect(log, '', '1');
  const epoch = await remove();
  const stored = await recordStored(session);
  await log.snapshot(cursor, '1');
  assert.deepEqual(stored.map(epochIn), [epoch]);
  await expect(await open(w.ann, true), '', 'SNAPSHOT 1');
  for await (const e of log.watch(cursor, undefined, () => assert.fail('its own snapshot counts as new'))) if (e.caughtUp) break;
});

test('an unaware session that was removed gets the usual error', async (t) => {
  const { w, session, remove } = await unaware(t);
  const log = await open(session);
  await write(log, 'before');
  await remove(w.bob);
  await assert.rejects(write(log, '1 2 3'), { code: 'not-in-room' });
});

test('against a scripted relay', async (t) => {
  const w = await World.start(t);
  await open(w.ann);
  const port = w.ann.client.logPort;
  const real = await port.retry((link) => port.view(link, w.ann.group));
  const id: Bytes = await logID(w.ann.group, 'notes', true);
  const expired = new SottoError('expired', 'the group has a later epoch');
  const replyWith = (error?: SottoError): LogReply => ({
    last: true, caughtUp: false, snapshotWanted: false, roster: new Uint8Array(16), entries: [], error,
  });

  function scripted() {
    const s = { epoch: 0, sent: [] as string[], replies: [] as ((reply: LogReply) => void)[] };
    const link = {
      signal: new AbortController().signal, offers: () => true, call: async () => replyWith(expired),
      send: async (f: Frame, onReply: (reply: LogReply) => void) => {
        s.sent.push(`${f.id[15]}@${epochIn(f)}`);
        s.replies.push(onReply);
      },
    } as unknown as LogLink;
    const source = {
      id, foundEmpty: false, view: async () => ({ ...real, epoch: s.epoch }),
      port: { ...port, stopped: () => undefined, retry: (f: (link: LogLink) => unknown) => f(link) },
    } as unknown as Source;
    const answer = async (error?: SottoError) => {
      await until(() => s.replies.length > 0);
      s.replies.shift()!(replyWith(error));
    };
    return Object.assign(s, { log: new Log(source, new Writer(source, false)), answer });
  }

  await t.test('a refusal without a later epoch is an error', async () => {
    const s = scripted();
    const want = { code: 'expired', message: /has no roster with a later one/ };
    await Promise.all([assert.rejects(s.log.append('1'), want), s.answer(expired)]);
    await assert.rejects(s.log.snapshot(new Cursor(id, new Uint8Array(24).fill(1)).toString(), ''), want);
  });

  for (const overtakes of [false, true]) {
    await t.test(`a new epoch waits for earlier entries${overtakes ? ', of which the second overtakes' : ''}`, async () => {
      const s = scripted();
      const first = await s.log.post('1');
      await s.log.post('2');
      await until(() => s.sent.length === 2);
      s.epoch++;
      const third = await s.log.post('3');
      await wait(20);
      await s.answer(expired);
      await wait(20);
      assert.deepEqual(s.sent, ['1@0', '2@0']);
      await s.answer(overtakes ? undefined : expired);
      const want = overtakes ? ['3@1'] : ['1@1', '2@1', '3@1'];
      for (let i = 0; i < want.length; i++) await s.answer();
      await third.stored;
      assert.deepEqual(s.sent.slice(2), want);
      await (overtakes ? assert.rejects(first.stored) : first.stored); // readers would drop it as a repeat
    });
  }
});
