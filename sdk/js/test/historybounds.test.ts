// Readers end against a relay that goes on for ever, and see no gap when one author has many writers.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as wait } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { base64url, type Bytes, concat, fromBase64url, u32, u64, utf8, view } from '../src/util/bytes.js';
import { SottoError } from '../src/errors.js';
import { Cursor } from '../src/history/cursor.js';
import { encodeItems, Mode, seal, setEntryHead, type Trailer } from '../src/history/frames.js';
import { entryID, frameID, nameRun } from '../src/history/id.js';
import { type Log, openLog } from '../src/history/index.js';
import { logID } from '../src/history/logid.js';
import { advance, judge, type Progress, type Stamp } from '../src/history/progress.js';
import { limits } from '../src/history/walk.js';
import { type Client, Identity } from '../src/index.js';
import { decodeLogReply } from '../src/session/loglinks.js';
import type { LogLink, LogReply } from '../src/logport.js';
import { encodeFrame, type Frame, newFrame, Type } from '../src/wire/frame.js';
import { type Person, World } from './historykit.js';
import { describe, expect, follow, open, post, submit } from './logkit.js';

setFlagsFromString('--expose-gc');
const gc = runInNewContext('gc') as () => void;

type Answer = (mode: number, seq: bigint) => Promise<Partial<LogReply>>;

/** Opens the feed with a client whose relay answers each READ of entries with one reply, as `answer` says. */
async function scripted(p: Person, answer: Answer): Promise<Log> {
  const port = p.client.logPort;
  const roster = await port.retry((real) => port.view(real, p.group));
  let replies = 0;
  const call = async (f: Frame): Promise<LogReply> => {
    const reply: LogReply = { last: true, caughtUp: false, snapshotWanted: false, roster: new Uint8Array(16), entries: [] };
    const mode = f.payload[32]!;
    if (mode !== Mode.follow && mode !== Mode.before) return reply;
    if (++replies > 1000) return { ...reply, error: new SottoError('denied', 'the reader goes on for ever') };
    return { ...reply, ...(await answer(mode, view(f.payload).getBigUint64(33))) };
  };
  const link = {
    signal: new AbortController().signal, offers: () => true, forget: () => undefined, call,
    send: async (f: Frame, onReply?: (reply: LogReply) => void) => onReply?.(await call(f)),
  } as unknown as LogLink;
  const logPort = {
    patience: port.patience, work: port.work,
    identity: port.identity, storage: port.storage, isOffline: () => false, onError: () => undefined,
    host: async () => undefined, ending: () => link.signal, view: async () => roster, retry: (f: (link: LogLink) => unknown) => f(link),
  };
  return openLog({ logPort } as unknown as Client, p.group, 'notes');
}

/** Answers with one more entry in the direction of the read. */
const endless = (entry: (seq: number) => Promise<Bytes>): Answer => async (mode, after) => {
  const seq = mode === Mode.follow ? after + 1n : (after || 2n ** 30n) - 1n;
  return { entries: [{ seq, frame: await entry(Number(seq)) }] };
};

/** Makes a member's entries in the feed. */
async function author(p: Person) {
  const port = p.client.logPort;
  const log = await logID(p.group, 'notes', false);
  const roster = await port.retry((link) => port.view(link, p.group));
  const body = (number: number, items: Bytes[], run = 0, time = Date.now()) => {
    const b = encodeItems(items);
    setEntryHead(b, u64(BigInt(run)), number, time, true);
    return b;
  };
  const idOf = async (b: Bytes) => entryID(log, await nameRun(port.identity.public, b), b);
  const frame = async (b: Bytes, trailer: Trailer = {}) => {
    return seal(port.identity, roster, log, b, { id: frameID(await idOf(b)), trailer });
  };
  return {
    log, body, frame,
    id: (number: number) => idOf(body(number, [])),
    stored: async (number: number, items: Bytes[], trailer?: Trailer) => encodeFrame(await frame(body(number, items), trailer)),
  };
}

async function paged(log: Log, n: number): Promise<string> {
  const all = [await log.latest(n)];
  while (all[0]!.more) all.unshift(await all[0]!.earlier(n));
  return all.flatMap((page) => page.entries.flatMap(describe)).join(' ');
}

test('every way of reading ends against a relay that goes on for ever', async (t) => {
  const w = await World.start(t);
  await open(w.ann);
  const a = await author(w.ann);
  const defaults = { ...limits };
  t.after(() => Object.assign(limits, defaults));
  Object.assign(limits, { entries: 70, held: 50, repeats: 20 });

  const item = [utf8('item')];
  const same = { entries: [{ seq: 5n, frame: await a.stored(1, item) }] };
  const cycle = await Promise.all([1, 2, 3, 4, 5].map((number) => a.stored(number, item)));
  const gone = { error: new SottoError('not-found', 'the anchor is gone') };
  const relays: Record<string, Answer> = {
    repeats: endless(async () => same.entries[0]!.frame),
    cycles: endless(async (seq) => cycle[seq % cycle.length]!),
    invalid: endless(async () => encodeFrame(newFrame(Type.append))),
    empty: endless((seq) => a.stored(seq, [])),
    deleted: endless(async (seq) => a.stored(seq, [], { deletes: await a.id(seq - 1) })),
    'no entry': async () => ({}),
    'same seq': async () => same,
    'loses each anchor': async (mode, seq) => (mode === Mode.follow && seq !== 0n ? gone : same),
  };
  const ways: Record<string, (log: Log) => Promise<unknown>> = {
    latest: (log) => log.latest(50),
    upTo: (log) => log.upTo(new Cursor(a.log, concat(u64(2n ** 20n), new Uint8Array(16))).toString(), 50),
    earlier: (log) => paged(log, 1),
    delete: async (log) => log.delete(base64url(await a.id(2 ** 31))),
    read: (log) => follow(log).ended.then((err) => Promise.reject(err)),
  };
  for (const [relay, answer] of Object.entries(relays)) {
    for (const [way, read] of Object.entries(ways)) {
      if (relay === 'deleted' && way === 'read') continue; // each notice is news to the application
      const log = await scripted(w.ann, answer);
      await assert.rejects(read(log), { code: 'malformed', message: /the relay/ }, `${relay}, ${way}`);
    }
  }

  await t.test('and a page holds no content that it omits', async () => {
    Object.assign(limits, { bytes: 20 << 20 });
    const large = new Uint8Array(1 << 20);
    const inUse = async () => {
      gc();
      await wait(20); // buffers are freed in the background
      gc();
      return process.memoryUsage().arrayBuffers;
    };
    for (const entry of [
      () => a.stored(1, [large]),
      (seq: number) => a.stored(seq, [], { admins: large }),
      async (seq: number) => (seq % 2 === 0 ? a.stored(seq, [large]) : a.stored(seq, [], { deletes: await a.id(seq + 1) })),
    ]) {
      const before = await inUse();
      let count = 0;
      let held = 0;
      const log = await scripted(w.ann, endless(async (seq) => {
        if (++count === 19) held = (await inUse()) - before;
        return entry(seq);
      }));
      await assert.rejects(log.latest(50), /without end/);
      assert.ok(count < 50 && held < 7 << 20, `${held} bytes after 19 of ${count} entries`);
    }
  });
});

test('a reply cannot have entries that take no room', () => {
  assert.throws(() => decodeLogReply(concat(new Uint8Array(19), u64(1n), u32(0))), { code: 'malformed' });
});

test('a service opens the log for each request', async (t) => {
  const w = await World.start(t, '--limits', 'off');
  const anns = await open(w.ann);
  const live = follow(anns);
  const withoutStorage = await w.person({ identity: await Identity.generate() });
  await w.ann.client.invite(w.ann.group, withoutStorage.client.key);
  withoutStorage.group = withoutStorage.client.group(w.ann.group.name);
  const words: string[] = [];
  for (const p of [w.bob, withoutStorage]) {
    for (const requests of [20, 200]) {
      const handles = await Promise.all(Array.from({ length: requests }, () => open(p)));
      p.client.disconnect();
      const stored = [];
      for (const log of requests === 20 ? [...handles, ...handles] : handles) {
        await wait(1);
        words.push(String(words.length));
        stored.push((await log.post(words.at(-1)!)).stored);
      }
      await p.client.connect();
      await Promise.all(stored);
    }
  }
  await live.has(words.join(' '));
  await expect(anns, '', words.join(' '));
  assert.equal(await paged(anns, 50), words.join(' '));
});

test('a log that is opened after erasing starts anew', async (t) => {
  const w = await World.start(t);
  const log = await open(w.ann);
  await post(log, 'erased');
  await log.erase();
  await post(await open(w.ann), 'new');
  await expect(log, '', 'new');
});

test('a client forgets the writer of a log that is no longer used', async (t) => {
  const w = await World.start(t);
  const runOf = (id: string) => base64url(fromBase64url(id)!.subarray(22));
  const first = runOf(await post(await open(w.ann), '1'));
  await wait(50);
  gc();
  assert.notEqual(runOf(await post(await open(w.ann), '2')), first);
  await expect(await open(w.bob), '', '1 2');
});

test('processes that post at once leave no gap, but an omitted one does', async (t) => {
  const w = await World.start(t, '--limits', 'off');
  const anns = await open(w.ann);
  await open(w.bob);
  const a = await author(w.bob);
  // Each has a run of its own. They arrive in the reverse order of their times, and the last names an early arrival.
  const bodies = Array.from({ length: 20 }, (_, i) => a.body(1, [utf8(String(i))], i + 1, Date.now() - 100 * i));
  for (const body of bodies) await submit(w.bob, await a.frame(body));
  await submit(w.bob, await a.frame(a.body(1, [utf8('last')], 99), { previous: bodies[5]!.slice(0, 20) }));
  const want = [...bodies.keys(), 'last'].join(' ');
  await expect(anns, '', want);
  for (const n of [3, 50]) assert.equal(await paged(anns, n), want);

  await submit(w.bob, await a.frame(a.body(1, [utf8('after')], 101), { previous: a.body(1, [], 100).slice(0, 20) }));
  await expect(anns, '', `${want} GAP after`);
  assert.deepEqual((await anns.latest(3)).entries.flatMap(describe), ['19', 'last', 'GAP', 'after']);
});

test('a cursor shrinks after a burst', () => {
  const burst = Array.from({ length: 200 }, (_, i): Stamp => ({ run: `${i}`, number: 1, time: 1, author: 'a', fresh: true }));
  let progress = burst.reduce<Progress>((p, s) => advance(p, s, true), { recent: [], older: [], claimed: 0, partial: false });
  assert.equal(progress.recent.length, 1 + 64);
  progress = advance(progress, { run: 'later', number: 1, time: 10_001, author: 'a', fresh: true }, true);
  assert.equal(progress.recent.length, 1 + 8);
  for (const s of burst) assert.match(judge(progress, s), /repeated|suspect/);
});
