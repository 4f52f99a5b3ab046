// The signed move of a group, as its former relay reports it.

import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { hex } from '../src/util/bytes.js';
import { openChat } from '../src/chat/index.js';
import { openFile } from '../src/files/index.js';
import { decodeMove, signMove } from '../src/crypto/move.js';
import type { Log } from '../src/history/index.js';
import { Identity, MovedError } from '../src/index.js';
import { Links } from '../src/links/index.js';
import { decodeFrame, encodeFrame, Type } from '../src/wire/frame.js';
import { type Person, World } from './historykit.js';
import { expect, open, write } from './logkit.js';
import { until } from './relay.js';
import { edit } from './yjskit.js';

async function goTo({ client }: Person, { relay }: World): Promise<void> {
  await client.addServer(relay.url);
  await client.selectServer(relay.url);
  await until(() => client.connected);
}

/** Takes Ann to another relay, and moves the group without announcing that. */
async function relocate(t: TestContext, w: World) {
  const to = await World.start(t);
  await goTo(w.ann, to);
  await w.ann.client.moveGroup(w.ann.group);
  const former = await w.person({ identity: w.ann.options.identity });
  former.group = former.client.group(w.ann.group.name);
  const moved = { code: 'not-here', url: to.relay.url, relayKey: w.ann.group.state!.roster!.relay };
  return { to, former, moved, announce: () => w.ann.client.announceMove(w.ann.group, former.client, to.relay.url) };
}

async function readToEnd(log: Log): Promise<string> {
  const words = [];
  try {
    for await (const e of log.read()) words.push(...e.items.map((item) => Buffer.from(item).toString()), e.caughtUp ? 'END' : '');
  } catch (err) {
    words.push(err instanceof MovedError ? 'MOVED' : String(err));
  }
  return words.filter(Boolean).join(' ');
}

test('a move ends writing but not reading, until it is lifted', async (t) => {
  const w = await World.start(t);
  const log = await open(w.bob);
  await write(log, '1 2');
  const { id } = await expect(log, '', '1 2');
  const idle = readToEnd(log);
  const { former, moved, announce } = await relocate(t, w);
  assert.deepEqual([await announce(), await announce()], [[], []]);
  assert.deepEqual([await idle, await readToEnd(log)], ['1 2 END MOVED', '1 2 END MOVED']);
  await Promise.all([assert.rejects(log.append('late'), moved), assert.rejects(log.append('later'), moved)]);
  for (let i = 0; i < 3; i++) await assert.rejects(former.client.setAdmins(former.group, [w.bob.client.key]), moved);
  await assert.rejects(new Links(former.client).create(former.group), moved);
  await log.delete(id);

  await w.bob.client.close();
  const bob = await w.person(w.bob.options);
  const reopened = await open(bob);
  assert.equal(bob.group.moved?.url, moved.url);
  await former.client.moveGroup(former.group);
  await until(() => bob.group.moved === undefined);
  await write(reopened, '3');
  await expect(reopened, '', '1 DELETED 3');
  await assert.rejects(announce(), { code: 'expired' });
  assert.deepEqual([w.bob.errors, bob.errors, former.errors], [[], [], []]);
});

test('announceMove repeats removals and dismissals, and a member follows without a gap', async (t) => {
  const w = await World.start(t);
  const eve = await w.member();
  await w.ann.client.setAdmins(w.ann.group, [w.bob.client.key]);
  const log = await open(w.bob);
  await write(log, '1');
  await write(await open(w.ann), '2');
  const { to, former, announce } = await relocate(t, w);
  await w.bob.client.expel(w.bob.group, eve.client.key);
  await former.client.setAdmins(former.group, []);
  assert.deepEqual(await announce(), [eve.client.key]);
  assert.deepEqual([w.ann.group.members, w.ann.group.admins], [[w.bob.client.key], []]);
  assert.equal(await readToEnd(log), '1 2 END MOVED');
  await goTo(w.bob, to);
  await write(log, '3');
  await expect(log, '', '3');
});

test('a late announcement spares those who have joined at the new relay', async (t) => {
  const w = await World.start(t);
  await open(w.bob);
  const { to, former, announce } = await relocate(t, w);
  await w.ann.client.invite(w.ann.group, to.bob.client.key);
  await w.ann.client.moveGroup(w.ann.group); // a repeat takes nobody along
  await former.client.expel(former.group, w.bob.client.key);
  assert.deepEqual(await announce(), [w.bob.client.key]);
  assert.deepEqual(w.ann.group.members, [to.bob.client.key]);
});

test('after a move, an admin deletes only its own messages and files', async (t) => {
  const w = await World.start(t);
  await w.ann.client.setAdmins(w.ann.group, [w.bob.client.key]);
  const anns = await (await openChat(w.ann.client, w.ann.group)).postFile(new Blob(['pixels']));
  const chat = await openChat(w.bob.client, w.bob.group);
  const own = await chat.postFile(new Blob(['pixels']));
  await (await relocate(t, w)).announce();
  await assert.rejects(chat.delete(anns), { code: 'denied' });
  await (await openFile(w.bob.client, anns.file!.ref)).stream.cancel();
  await chat.delete(own);
  await assert.rejects(openFile(w.bob.client, own.file!.ref), { code: 'not-found' });
});

test('a forged or outdated move is not followed', async (t) => {
  const w = await World.start(t);
  await open(w.bob);
  const { owner, id, state } = w.bob.group;
  const valid = { owner, group: id, from: state!.roster!.relay!, to: w.bob.client.key, serial: 9, url: 'wss://new.example' };
  const cases = [
    [await signMove(w.bob.options.identity, valid), 'malformed'],
    [await signMove(w.ann.options.identity, { ...valid, from: owner }), 'malformed'],
    [await signMove(w.ann.options.identity, { ...valid, group: '0'.repeat(32) }), 'malformed'],
    [await signMove(w.ann.options.identity, { ...valid, serial: 0 }), 'expired'],
  ] as const;
  for (const [move, code] of cases) {
    w.bob.tamper = (encoded) => {
      const f = decodeFrame(new Uint8Array(encoded));
      const text = Buffer.from(f.payload).toString('latin1');
      const payload = Buffer.from(text.replace('"move":""', `"move":"${hex(move)}"`), 'latin1');
      if (f.type === Type.logReply) payload[0]! |= 32;
      return Buffer.from(encodeFrame({ ...f, payload }));
    };
    await assert.rejects(open(w.bob), { code, message: /not followed/ });
    assert.equal(w.bob.group.moved, undefined);
  }
  w.bob.tamper = undefined;
  await write(await open(w.bob), '1');
});

test('a move that is changed or cut short anywhere is refused', async () => {
  const owner = await Identity.generate();
  const move = { owner: owner.key, group: '1'.repeat(32), from: '2'.repeat(64), to: '3'.repeat(64), serial: 2, url: 'wss://a' };
  const encoded = await signMove(owner, move);
  assert.deepEqual(await decodeMove(encoded), move);
  for (const i of encoded.keys()) {
    await assert.rejects(decodeMove(encoded.slice(0, i)), { name: 'SottoError' });
    await assert.rejects(decodeMove(encoded.map((b, at) => (at === i ? b ^ 1 : b))), { name: 'SottoError' });
  }
  for (const url of ['', 'wss://a\n', 'a'.repeat(513)]) {
    await assert.rejects(signMove(owner, { ...move, url }), { code: 'malformed' });
  }
});

test('a document reports a move once, and keeps its unsent edits', async (t) => {
  const w = await World.start(t);
  const first = edit(t, w.bob);
  first.put('large', 5 << 20); // it needs the overflow logs
  await first.type('a');
  const { to, moved, announce } = await relocate(t, w);
  await announce();
  await assert.rejects(first.type('b'), moved);
  await until(() => w.bob.errors.length > 0);
  assert.deepEqual(w.bob.errors.map((err) => err instanceof MovedError), [true]);
  first.provider.destroy();

  const second = edit(t, w.bob);
  await until(() => w.bob.errors.length > 1);
  assert.deepEqual([second.text.toString(), second.files.size], ['ab', 1]);
  await goTo(w.bob, to);
  second.provider.connect();
  await second.provider.flush();
  await edit(t, w.ann).shows('ab');
});

test('the maker of a link refuses it at a relay that the group has left', { timeout: 60_000 }, async (t) => {
  const w = await World.start(t);
  await open(w.ann);
  const link = await new Links(w.ann.client).create(w.ann.group);
  const { former, announce } = await relocate(t, w);
  await announce();
  await former.client.close();
  await w.ann.client.selectServer(w.relay.url);
  const request = await new Links((await w.person()).client).join(link);
  await assert.rejects(request.wait(), { reason: 'revoked' });
});
