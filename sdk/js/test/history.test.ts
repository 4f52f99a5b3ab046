import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout as wait } from 'node:timers/promises';
import { promisify } from 'node:util';
import { base64url, type Bytes, concat, fromBase64url, random, u32, utf8 } from '../src/util/bytes.js';
import { Cursor } from '../src/history/cursor.js';
import { decodeEntry, decodeSnapshot, decodeTrailer, encodeSnapshot } from '../src/history/frames.js';
import { openLog } from '../src/history/index.js';
import { Identity, SottoError } from '../src/index.js';
import { type Frame, Type } from '../src/wire/frame.js';
import { collect, Disk } from './helpers.js';
import { type Person, World } from './historykit.js';
import { expect, follow, forge, numbered, open, post, replacing, submit, write } from './logkit.js';
import { buildProgram, scratch, until } from './relay.js';
import { seeded } from './seeded.js';

test('members read a feed live, from a cursor, and from the start', async (t) => {
  const w = await World.start(t);
  const [bobs, anns] = [await open(w.bob), await open(w.ann)]; // a member may be first
  const live = follow(bobs);
  await expect(bobs, '', '');
  await anns.append(['one', utf8('two')]);
  await bobs.append('three');
  await live.has('one two three');
  const last = await expect(anns, '', 'one two three');
  assert.equal(last.from, w.bob.client.key);
  assert.ok(Math.abs(last.time.getTime() - Date.now()) < 60_000);

  await w.bob.client.close();
  assert.equal((await live.ended)?.code, 'closed');
  const many = Array.from({ length: 300 }, (_, i) => String(i).repeat(2000)).join(' '); // more than a window and a credit
  await write(anns, many);
  await expect(await open(await w.person(w.bob.options)), `${last.cursor}\n`, many);
  const newcomers = await open(await w.member());
  await expect(newcomers, '', `one two three ${many}`);

  await assert.rejects(newcomers.erase(), { code: 'denied' });
  await anns.erase();
  await expect(anns, last.cursor, 'GAP');
});

test('several members are invited in one change', async (t) => {
  const w = await World.start(t);
  await write(await open(w.ann), '1');
  const people = [await w.person(), await w.person()];
  const changes = collect(w.ann.client, 'groupMembers');
  await w.ann.client.invite(w.ann.group, [w.bob, ...people].map((p) => p.client.key));
  assert.equal(changes.length, 1);
  for (const p of people) {
    await until(() => p.client.groups.length > 0);
    await expect(await openLog(p.client, p.client.groups[0]!, 'notes'), '', '1');
  }
});

test('a member that has refused its invitation can open the first log', async (t) => {
  const w = await World.start(t);
  let refused = false;
  const cy = await w.person({ identity: await Identity.generate(), acceptGroup: () => !(refused = true) });
  await w.ann.client.invite(w.ann.group, cy.client.key);
  await until(() => refused);
  await write(await openLog(cy.client, cy.client.group(w.ann.group.name), 'notes'), '1');
  await expect(await open(w.ann), '', '1');
});

test('a full feed drops entries, and a full document needs a snapshot', async (t) => {
  const w = await World.start(t, '--limit', 'log-entries=4');
  const [feed, doc] = [await open(w.ann), await open(w.ann, true)];
  await write(feed, '1 2 3 4 5');
  await expect(feed, '', 'GAP 2 3 4 5');

  await write(doc, '1');
  const early = await expect(doc, '', '1');
  await write(doc, '2 3 4');
  await assert.rejects(doc.append('refused'), { code: 'inbox-full' });
  const last = await expect(doc, '', '1 2 3 4');
  assert.ok(last.snapshotWanted);
  await doc.snapshot(last.cursor, '1234');
  await write(doc, '5');
  await expect(doc, last.cursor, '5');
  await expect(doc, early.cursor, 'SNAPSHOT 1234 5');
  await assert.rejects(doc.snapshot(early.cursor, '1'), { code: 'not-found' });
});

test('a member returns after its key letters have expired, and removed members get nothing new', async (t) => {
  const w = await World.start(t, '--limit', 'brep-inbox-ttl=1s');
  const log = await open(w.ann);
  await write(log, 'before');
  const { cursor } = await expect(await open(w.bob), '', 'before');
  await w.bob.client.close();
  for (const p of [await w.member(), await w.member()]) {
    const theirs = await open(p);
    await write(theirs, 'bye');
    const reading = theirs.read((await expect(theirs, cursor, p.group.members.length === 3 ? 'bye' : 'FORMER bye after bye')).cursor);
    await reading.next();
    await w.ann.client.expel(w.ann.group, p.client.key);
    await write(log, 'after');
    await assert.rejects(reading.next(), { code: 'not-in-room' });
    await assert.rejects(theirs.append('late'), { code: 'not-in-room' });
  }
  await w.ann.client.close();
  await wait(1100);
  const bobs = await open(await w.person(w.bob.options));
  await write(bobs, 'back');
  await expect(bobs, cursor, 'FORMER bye after FORMER bye after back');
});

test('an entry whose confirmation is lost is read once', async (t) => {
  const w = await World.start(t);
  const log = await open(w.ann);
  const live = follow(await open(w.bob));
  await log.append([]); // the first entry needs replies before it is sent
  w.ann.tamper = (frame) => (frame[2] === Type.logReply ? undefined : frame);
  const written = write(log, '1 2');
  await live.has('1 2');
  w.ann.client.disconnect();
  await assert.rejects(log.append('given up', AbortSignal.timeout(20)), { name: 'TimeoutError' });
  delete w.ann.tamper;
  await w.ann.client.connect();
  await written;
  await write(log, '3');
  await live.has('1 2 3');
});

test('queued entries survive a restart of the client', async (t) => {
  const w = await World.start(t);
  const log = await open(w.ann);
  const live = follow(await open(w.bob));
  await write(log, 'confirmed');
  w.ann.tamper = (frame) => (frame[2] === Type.logReply ? undefined : frame);
  const queue = (item: string) => assert.rejects(log.append(item), { code: 'closed' });
  const queued = [queue('unconfirmed')];
  await live.has('confirmed unconfirmed');
  w.ann.client.disconnect();
  queued.push(queue('offline'));
  await assert.rejects(log.append('withdrawn', AbortSignal.timeout(20)), { name: 'TimeoutError' });
  queued.push(queue('last'));
  await w.ann.client.close();
  await Promise.all([...queued, queue('after-close')]);

  const ann = await w.person(w.ann.options);
  const reopened = await open(ann);
  await expect(reopened, '', 'confirmed unconfirmed offline last');
  await write(reopened, 'new');
  await expect(await open(ann), '', 'confirmed unconfirmed offline last new');
  assert.deepEqual(await ann.options.storage!.list('append/'), []);
});

test('a crash during a snapshot loses nothing', async (t) => {
  const w = await World.start(t);
  const log = await open(w.ann, true);
  await write(log, '1 2');
  const { cursor } = await expect(log, '', '1 2');
  await write(log, '3');
  const snapshot = log.snapshot(cursor, '12');
  await wait(seeded(t)(5));
  await w.restart();
  await snapshot;
  await expect(log, '', 'SNAPSHOT 12 3');
});

test('a restored or emptied relay is a gap', async (t) => {
  const w = await World.start(t);
  const log = await open(w.ann);
  const live = follow(await open(w.bob));
  await write(log, '1');
  const backup = await w.restart();
  await w.ann.client.expel(w.ann.group, (await w.member()).client.key);
  await write(log, '2');
  await live.has('1 2');
  await w.restart(backup);
  await live.has('1 2 GAP');
  await write(log, '3');
  await live.has('1 2 GAP 3');
  await expect(log, '', '1 GAP 3');

  await w.ann.client.close(); // any member can give the roster back
  await w.restart(scratch());
  await write(await open(w.bob), '4');
  await live.has('1 2 GAP 3 GAP 4');
});

test('a member without its card keys reads with its identity alone', async (t) => {
  const w = await World.start(t);
  const log = await open(w.ann);
  await write(log, '1');
  await w.bob.client.close();
  await w.ann.client.expel(w.ann.group, (await w.member()).client.key);
  w.ann.client.disconnect(); // or she would seal the key letter again
  const { storage, identity } = w.bob.options;
  const copy = new Disk();
  for (const [name, value] of await storage!.list('group/')) await copy.set(name, value);
  const bob = await w.person({ identity, storage: copy });
  await expect(await open(bob), '', '1');
});

test('an entry of an unknown epoch makes the reader fetch the roster', async (t) => {
  const w = await World.start(t);
  const [cat, log] = [await w.member(), await open(w.ann)];
  await w.bob.client.close();
  const bob = await w.person({ ...w.bob.options, secondary: true }); // so that no letter tells him
  const live = follow(await open(bob));
  await w.ann.client.expel(w.ann.group, cat.client.key);
  await write(log, 'new');
  await live.has('new');
});

test('invalid entries and snapshots are dropped and reported', async (t) => {
  const w = await World.start(t);
  const log = await open(w.ann, true);
  await open(w.bob, true);
  await write(log, '1');
  const wrongKey = crypto.subtle.importKey('raw', random(32), 'AES-GCM', false, ['encrypt']);
  await submit(w.bob, await forge(w.bob, utf8('short')));
  await submit(w.bob, await forge(w.bob, numbered(1, 'unreadable'), undefined, (v) => ({ ...v, writeKey: () => wrongKey })));
  await write(log, '2');
  const { cursor } = await expect(log, '', '1 2');
  await submit(w.bob, await forge(w.bob, utf8('short'), fromBase64url(cursor)!.slice(9, 33)));
  await write(log, '3');
  await expect(log, '', 'GAP 3');
  assert.equal(w.ann.errors.filter((err) => err.message.includes(`invalid log entry from ${w.bob.client.key}`)).length, 3);
});

test('a hostile relay can neither change nor repeat entries, and a removed accomplice is marked', async (t) => {
  const w = await World.start(t);
  const log = await open(w.ann, true);
  await open(w.bob, true);
  const frames = [];
  for (const n of [1, 2, 3]) frames.push(await submit(w.ann, await forge(w.ann, numbered(n, String(n)))));
  const [first, second] = frames as [Frame, Frame];
  const late = await forge(w.bob, numbered(1, 'x'));
  await w.ann.client.expel(w.ann.group, w.bob.client.key);
  for (const [by, want] of [[{ ...second, signature: first.signature }, '1 GAP 3'], [first, '1 GAP 3'], [late, '1 FORMER x GAP 3']] as const) {
    w.ann.tamper = replacing(second, by);
    await expect(log, '', want);
  }
  assert.match(w.ann.errors.join('\n'), /^[^\n]*invalid signature\)$/);
});

test('a relay without logs, or with another key, fails at once', async (t) => {
  const w = await World.start(t);
  const log = await open(w.ann);
  w.ann.client.disconnect();
  const queued = assert.rejects(log.append('queued'), { code: 'unsupported-version', message: /logs are turned off/ });
  await w.restart(w.data, '--no-logs');
  await w.ann.client.connect();
  await queued;
  await assert.rejects(open(w.ann), { code: 'unsupported-version', message: /logs are turned off/ });

  const other = await World.start(t);
  await w.ann.client.addServer(other.relay.url);
  await w.ann.client.selectServer(other.relay.url);
  await until(() => w.ann.client.connected);
  await assert.rejects(log.append('elsewhere'), { code: 'not-here' });
  await assert.rejects(open(w.ann), { code: 'not-here' });
});

test('the owner moves a group to another relay', async (t) => {
  const [w, other] = [await World.start(t), await World.start(t)];
  const [anns, bobs] = [await open(w.ann), await open(w.bob)];
  await write(anns, '1');
  const { cursor } = await expect(bobs, '', '1');
  const switchOver = async ({ client }: Person) => {
    await client.addServer(other.relay.url);
    await client.selectServer(other.relay.url);
    await until(() => client.connected);
  };
  await switchOver(w.ann);
  await assert.rejects(w.bob.client.moveGroup(w.bob.group), { code: 'denied' });
  await assert.rejects(w.ann.client.expel(w.ann.group, w.bob.client.key), /moveGroup/);
  await w.ann.client.moveGroup(w.ann.group);
  await w.ann.client.moveGroup(w.ann.group);
  w.bob.tamper = (frame) => (frame[2] === Type.sealed ? undefined : frame); // he misses the owner's letters
  const told = collect(w.bob.client, 'group');
  await switchOver(w.bob);
  await write(bobs, '2');
  assert.deepEqual(told, [w.bob.group]);
  await expect(anns, cursor, 'GAP 2');
});

test('a log can be opened offline, and erasing it is one gap', async (t) => {
  const w = await World.start(t);
  await open(w.ann, true);
  w.ann.client.disconnect();
  await until(() => !w.ann.client.connected);
  const log = await open(w.ann);
  const written = write(log, '1');
  await w.ann.client.connect();
  await written;
  const live = follow(await open(w.bob));
  await live.has('1');
  await log.erase();
  await live.has('1 GAP');
  await write(log, '2');
  await live.has('1 GAP 2');
});

test('bad arguments get a clear error, and do not disturb the log', async (t) => {
  const w = await World.start(t);
  for (const name of ['', '\ud800', 'é'.repeat(128)]) await assert.rejects(openLog(w.ann.client, w.ann.group, name), /1 to 255 bytes/);
  await assert.rejects(openLog(w.ann.group as never, w.ann.group, 'notes'), /must be a Client/);
  const [feed, doc] = [await open(w.ann), await open(w.ann, true)];
  await write(feed, '1');
  for (const size of [(4 << 20) - 100, 5 << 20]) await assert.rejects(feed.append(new Uint8Array(size)), { code: 'too-large' });
  for (const item of [{ text: 'hi' }, null, undefined]) await assert.rejects(feed.append(item as never), /JSON.stringify/);
  await write(feed, '2');
  const { cursor } = await expect(feed, '', '1 2');
  await assert.rejects(feed.snapshot(cursor, ''), /a feed has no snapshots/);
  await assert.rejects(doc.snapshot('', ''), /the cursor of an entry/);
  await assert.rejects(doc.read(cursor).next(), /another log/);
  for (const damaged of ['?', cursor.slice(0, -1), `B${cursor.slice(1)}`]) await assert.rejects(feed.read(damaged).next(), /damaged/);
});

test('Go reads the entries, snapshots and cursors of this package, and the reverse', async (t) => {
  const file = join(scratch(), 'identity');
  const program = await buildProgram('internal/test/testdata/sdk/logpeer');
  const w = await World.start(t);
  const identity = await Identity.generate({ extractable: true });
  writeFileSync(file, await identity.export(), { mode: 0o600 });
  const log = await open(w.ann, true);
  await w.ann.client.invite(w.ann.group, identity.key);
  await write(log, '1');
  const early = await expect(log, '', '1');
  await write(log, '2');
  await w.ann.client.expel(w.ann.group, w.bob.client.key);
  await log.snapshot((await expect(log, '', '1 2')).cursor, '12');
  await log.append(['3', 'é']);
  const last = await expect(log, '', 'SNAPSHOT 12 3 é');

  const cat = await w.member();
  await w.ann.client.setAdmins(w.ann.group, [cat.client.key]);
  const ids = [];
  for (let i = 0; i < 12; i++) ids.push(await post(await open(w.ann), `m${i}`)); // more runs than a cursor keeps
  await until(() => cat.group.admins.length > 0);
  await (await open(cat)).delete(ids[10]!);
  await w.ann.client.setAdmins(w.ann.group, [identity.key]);
  const feed = await open(w.ann);
  const page = await feed.latest(11);

  const { stdout } = await promisify(execFile)(program, [w.relay.url, file, w.ann.group.owner, w.ann.group.id, early.cursor, ids[11]!], { timeout: 60_000 });
  const listed = page.entries.map((e) => `${e.id} [${e.texts}] gap=false\n`).join('');
  assert.equal(stdout, `[12] gap=false snapshot=true\n[3 é] gap=false snapshot=false\n${last.cursor}\n${listed}${page.cursor}\n`);
  await expect(log, '', 'SNAPSHOT state of go from go');
  await w.ann.client.setAdmins(w.ann.group, []);
  assert.equal((await expect(feed, page.cursor, 'DELETED')).deleted, ids[11]);
  await expect(feed, '', 'm0 m1 m2 m3 m4 m5 m6 m7 m8 m9 DELETED DELETED');
});

test('the decoders accept damaged input, or call it malformed', async (t) => {
  const pick = seeded(t);
  const id = new Uint8Array(32);
  const cursor = new Cursor(id, new Uint8Array(24).fill(1)).with({
    recent: [{ run: 'ab'.repeat(16), number: 7, author: 'cd'.repeat(8), time: 5, horizon: 3 }], older: [{ run: 'ef'.repeat(16), number: 2 }],
  });
  const text = fromBase64url(cursor.toString())!;
  const decoders: [Bytes, (b: Bytes) => unknown][] = [
    [cursor.encodeV1(), (b) => assert.deepEqual(Cursor.decodeV1(id, b).encodeV1(), b)],
    [text, (b) => b.length === 0 || assert.deepEqual(fromBase64url(Cursor.parse(id, base64url(b)).toString()), text)],
    [concat(Uint8Array.of(1), u32(3), utf8('one'), Uint8Array.of(9), u32(0), new Uint8Array(4)), decodeTrailer],
    [encodeSnapshot(cursor, utf8('state')), (b) => decodeSnapshot(id, b).time.toISOString()],
    [numbered(1, 'item'), (b) => decodeEntry(b).time.toISOString()],
  ];
  for (const [seed, decode] of decoders) {
    await decode(seed);
    for (let i = 0; i < 3000; i++) {
      const b = seed.slice(0, pick(3) === 0 ? pick(seed.length) : seed.length);
      for (let n = pick(3); n > 0; n--) b[pick(seed.length)] = pick(256);
      try {
        await decode(b);
      } catch (err) {
        assert.ok(err instanceof SottoError && err.code === 'malformed', `${Buffer.from(b).toString('hex')}: ${err}`);
      }
    }
  }
});
