import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as wait } from 'node:timers/promises';
import { base64url, concat, fromBase64url, u32, u64 } from '../src/util/bytes.js';
import { Cursor } from '../src/history/cursor.js';
import { seal, type Trailer } from '../src/history/frames.js';
import { entryID, nameRun } from '../src/history/id.js';
import { type Log, openLog, type Page } from '../src/history/index.js';
import { logID } from '../src/history/logid.js';
import { advance, burstRuns, judge, type Progress, type Stamp } from '../src/history/progress.js';
import { encodeFrame, type Frame, newFrame, Type } from '../src/wire/frame.js';
import { type Person, World } from './historykit.js';
import { describe, expect, follow, numbered, open, post, submit, write } from './logkit.js';

const describePage = (page: Page) => page.entries.flatMap(describe).join(' ');

/** Describes all pages, the latest first. */
async function pages(log: Log, n: number): Promise<string[]> {
  const all = [await log.latest(n)];
  while (all.at(-1)!.more) all.push(await all.at(-1)!.earlier(n));
  return all.map(describePage);
}

/** Seals an entry, by default of the run zero, as a member could. */
async function forge(p: Person, number: number, item?: string, trailer: Trailer = {}, run = 0): Promise<Frame> {
  const [port, log, body] = [p.client.logPort, await logID(p.group, 'notes', false), numbered(number, item ?? '')];
  body[7] = run;
  return port.retry(async (link) => seal(port.identity, await port.view(link, p.group), log, item ? body : body.slice(0, 21), { trailer }));
}

async function forgedID(p: Person, number: number) {
  const head = numbered(number, '');
  return entryID(await logID(p.group, 'notes', false), await nameRun(p.client.logPort.identity.public, head), head);
}

/** Submits a DELETE that has only a notice. */
function submitNotice(p: Person, notice: Frame): Promise<Frame> {
  const payload = concat(u64(0n), u32(encodeFrame(notice).length), encodeFrame(notice));
  return submit(p, newFrame(Type.delete, { id: notice.id, sender: notice.sender, payload }));
}

test('a feed is read in pages from its end', async (t) => {
  const w = await World.start(t, '--limit', 'log-entries=6');
  const logs = [await open(w.ann), await open(w.bob)] as const;
  for (const log of logs) assert.deepEqual(await pages(log, 2), ['']);
  await write(logs[0], '1 2');
  await logs[1].append([]);
  await write(logs[1], '3');
  const id = await post(logs[0], '4');
  await write(logs[0], '5');
  const opened = [];
  for (const log of logs) {
    assert.deepEqual(await pages(log, 2), ['4 5', '2 3', '1']);
    const [latest, end] = [await log.latest(2), await log.latest(0)];
    assert.equal(latest.entries[0]!.id, id);
    assert.equal(describePage(await log.upTo(latest.entries[0]!.cursor, 3)), '2 3 4');
    assert.deepEqual([describePage(end), describePage(await end.earlier(1))], ['', '5']);
    opened.push({ log, latest, end });
  }
  await write(logs[1], '6 7');
  for (const { log, latest, end } of opened) {
    await expect(log, latest.cursor, '6 7');
    await expect(log, end.cursor, '6 7');
    assert.deepEqual(await pages(log, 3), ['5 6 7', 'GAP 3 4']);
  }
  await write(logs[1], '8 9');
  for (const { latest } of opened) assert.equal(describePage(await latest.earlier(2)), 'GAP');

  const { cursor } = opened[0]!.latest;
  await assert.rejects(logs[0].upTo(cursor.slice(0, 30) + (cursor[30] === 'A' ? 'B' : 'A') + cursor.slice(31), 1), /damaged/);
  for (const n of [-1, 1.5, 10_001, '5', undefined]) await assert.rejects(logs[0].latest(n as number), /a whole number from 0 to 10000/);
  await assert.rejects((await open(w.ann, true)).latest(1), /only a feed has pages/);
});

test('a relay whose store cannot delete gives a clear error', async (t) => {
  const w = await World.start(t);
  w.bob.tamper = (frame) => Buffer.from(frame.toString('latin1').replace('"delete"', '"absent"'), 'latin1');
  w.bob.client.disconnect();
  await w.bob.client.connect();
  const id = await post(await open(w.ann), '1');
  await assert.rejects((await open(w.bob)).delete(id), { code: 'unsupported-version' });
});

test('an author or an admin deletes an entry for everybody', async (t) => {
  const w = await World.start(t);
  const [anns, bobs] = [await open(w.ann), await open(w.bob)];
  const live = follow(anns);
  const [own, spam, kept] = [await post(bobs, 'own'), await post(bobs, 'spam'), await post(anns, 'kept')];
  await live.has('own spam kept');
  await assert.rejects(bobs.delete([own, kept]), { code: 'denied' });
  await bobs.delete(own);
  await anns.delete([spam, spam]);

  w.bob.client.disconnect();
  const unsent = await bobs.post('unsent');
  await bobs.delete(unsent.id);
  await assert.rejects(unsent.stored, { code: 'aborted' });
  await w.bob.client.connect();
  await bobs.append([]);

  w.bob.tamper = (frame) => (frame[2] === Type.logReply ? undefined : frame);
  const unconfirmed = await bobs.post('unconfirmed');
  await live.has('own spam kept DELETED DELETED unconfirmed');
  await w.bob.client.close();
  await anns.delete(unconfirmed.id);
  await write(await open(await w.person(w.bob.options)), 'back');

  const cat = await w.member();
  await expect(await open(cat), '', 'kept DELETED DELETED DELETED back');
  assert.deepEqual(await pages(await open(cat), 1), ['back', 'kept', '']);
  assert.deepEqual(cat.errors, []);

  await submit(cat, await forge(cat, 1, undefined, { deletes: fromBase64url(kept) }));
  await expect(anns, '', 'kept DELETED DELETED DELETED back');
  assert.match(w.ann.errors.at(-1)!.message, /neither the author nor an admin/);

  for (const bad of ['', '?', kept.slice(1), 7]) await assert.rejects(anns.delete(bad as string), { code: 'malformed' });
  await assert.rejects((await openLog(w.ann.client, w.ann.group, 'other')).delete(kept), /another log/);
  await assert.rejects(anns.delete(`${kept.slice(0, 26)}BA${kept.slice(28)}`), { code: 'not-found' });
});

test("an omission between a writer's sessions is a gap, and so is a snapshot that overstates a number", async (t) => {
  const w = await World.start(t);
  const anns = await open(w.ann);
  await post(anns, 'pay');
  const omitted = Buffer.from(fromBase64url(await post(anns, "don't"))!.subarray(6, 22));
  await w.ann.client.close();
  const ann = await w.person(w.ann.options);
  await post(await open(ann), 'do');
  const bobs = await open(w.bob);
  await expect(bobs, '', "pay don't do");
  w.bob.tamper = (frame) => {
    const at = frame.indexOf(omitted);
    if (at >= 0) frame[at + 60]! ^= 1; // within its signature
    return frame;
  };
  await expect(bobs, '', 'pay GAP do');
  assert.deepEqual(await pages(bobs, 1), ['do', 'pay GAP']);

  const [doc, id] = [await open(ann, true), await logID(ann.group, 'notes', true)];
  await write(doc, '1');
  const at = Cursor.parse(id, (await expect(doc, '', '1')).cursor);
  at.progress.recent[0]!.number += 10;
  await (await open(w.bob, true)).snapshot(at.toString(), '1');
  await write(doc, '2 3');
  await expect(doc, '', 'SNAPSHOT 1 GAP 2 3');
});

test('runs that a cursor has forgotten', () => {
  const entry = (run: string, number: number, time: number, previous?: Stamp): Stamp => ({ run, number, time, author: 'ann', fresh: true, ...(previous && { previous }) });
  const crowd = Array.from({ length: 16 }, (_, i): Stamp => ({ run: `other ${i}`, number: 1, time: 60_000, author: String(i >> 1), fresh: true }));
  const after = (...read: Stamp[]) => [...read, ...crowd].reduce<Progress>((p, s) => advance(p, s, true), { recent: [], older: [], claimed: 0, partial: false });
  const a1 = entry('a', 1, 10);
  const [a2, b1] = [entry('a', 2, 30, a1), entry('b', 1, 20, a1)];
  assert.equal(judge(after(a1, entry('late', 1, 5)), a2), 'unverified');
  assert.equal(judge(after(a1, entry('late', 1, 5), entry('c', 1, 20)), a2), 'unverified');
  assert.equal(judge(after(a1, entry('c', 1, 40)), entry('a', 3, 50, a2)), 'afterGap');
  assert.equal(judge(after(a1, b1, a2), b1), 'suspect');
  assert.equal(judge(after(a1), entry('a', 3, 50)), 'afterGap');
  assert.equal(judge(after(a1, b1), entry('c', 1, 0, b1)), 'inOrder', 'the clock is set back');
  assert.equal(judge(after(a1, entry('c', 1, 0)), entry('d', 1, 1)), 'inOrder', 'likewise, without a storage');
});

test('pages check a writer whose run their cursor has forgotten', async (t) => {
  const w = await World.start(t);
  const [daemon, bobs] = [await open(w.ann), await open(w.bob)];
  await write(daemon, '1 2');
  const omitted = Buffer.from(fromBase64url(await post(daemon, '3'))!.subarray(6, 22));
  await wait(2);
  const sessions = burstRuns + 2;
  for (let run = 1; run <= sessions; run++) await submit(w.ann, await forge(w.ann, 1, 's', {}, run));
  const others = 's '.repeat(sessions);
  await post(daemon, '4');
  assert.deepEqual(await pages(bobs, sessions + 3), [`2 3 ${others}4`, '1']);
  w.bob.tamper = (frame) => {
    const at = frame.indexOf(omitted);
    if (at >= 0) frame[at + 60]! ^= 1; // within its signature
    return frame;
  };
  assert.deepEqual(await pages(bobs, sessions + 3), [`1 2 ${others}GAP 4`]);
});

test('a queued entry that is too large leaves no gap', async (t) => {
  const w = await World.start(t);
  const log = await open(w.ann);
  const results = await Promise.allSettled(['1', new Uint8Array((4 << 20) - 100), '2'].map((item) => log.append(item)));
  assert.deepEqual(results.map((r) => r.status), ['fulfilled', 'rejected', 'fulfilled']);
  await expect(log, '', '1 2');
});

test('an admin can delete all copies of an entry, wherever its author has put them', async (t) => {
  const w = await World.start(t);
  const [anns, bobs] = [await open(w.ann), await open(w.bob)];
  await submit(w.bob, await forge(w.bob, 1, 'hidden'));
  await Promise.all(Array.from({ length: 32 }, () => bobs.append([])));
  await wait(2);
  for (let i = 0; i < 17; i++) await submit(w.bob, await forge(w.bob, 1, 'copy'));
  const id = base64url(await forgedID(w.bob, 1));
  await anns.delete(id);
  await expect(anns, '', 'hidden DELETED DELETED');
  assert.deepEqual((await (await anns.latest(0)).earlier(1)).entries, []);
  await anns.delete(id);
  await expect(anns, '', 'DELETED DELETED DELETED');
});

test('an entry that is still to come is not taken for a trimmed one', async (t) => {
  const w = await World.start(t, '--limit', 'log-entries=2');
  const [anns, bobs] = [await open(w.ann), await open(w.bob)];
  const trimmed = await post(bobs, '1');
  await write(bobs, '2 3');
  w.bob.client.disconnect();
  await assert.rejects(anns.delete((await bobs.post('4')).id), { code: 'not-found' });
  await anns.delete(trimmed);
  await expect(anns, '', 'GAP 3 DELETED');
});

test("a member can neither take another's numbers, nor store what cannot be deleted", async (t) => {
  const w = await World.start(t);
  const anns = await open(w.ann);
  const run = fromBase64url(await post(anns, '1'))!.subarray(22);
  await submit(w.bob, await forge(w.bob, 1, undefined, { replaces: concat(w.ann.client.logPort.identity.public, run, u32(2)) }));
  await submitNotice(w.bob, await forge(w.bob, 1, 'undeletable'));
  await write(anns, '2');
  await expect(anns, '', '1 2');

  const id = await forgedID(w.bob, 2);
  await submit(w.bob, await forge(w.bob, 1, undefined, { deletes: id }));
  await submit(w.bob, await forge(w.bob, 2, 'announced'));
  assert.deepEqual(await pages(anns, 5), ['1 2']);
});

test('what a former admin has deleted stays deleted, and a page omits an entry that came with its notice', async (t) => {
  const w = await World.start(t);
  const [anns, bobs] = [await open(w.ann), await open(w.bob)];
  await w.ann.client.setAdmins(w.ann.group, [w.bob.client.key]);
  await post(bobs, '1');
  await bobs.delete(await post(anns, 'deleted'));
  await w.ann.client.setAdmins(w.ann.group, []);
  await expect(anns, '', '1 DELETED');

  await submit(w.bob, await forge(w.bob, 1, 'announced'));
  await submit(w.bob, await forge(w.bob, 2, undefined, { deletes: await forgedID(w.bob, 1) }));
  assert.deepEqual(await pages(anns, 5), ['1']);
});

test('deleting and starting at the end download no other entries, and a new admin can delete at once', async (t) => {
  const w = await World.start(t);
  const [anns, bobs] = [await open(w.ann), await open(w.bob)];
  const ids = [await post(bobs, 'own'), await post(anns, 'other')];
  await anns.append(new Uint8Array(100_000));
  let bytes = 0;
  w.bob.tamper = (frame) => {
    bytes += frame.length;
    return frame[2] === Type.logReply ? frame : undefined; // so that no letter tells him
  };
  await w.ann.client.setAdmins(w.ann.group, [w.bob.client.key]);
  const end = await bobs.latest(0);
  await bobs.delete(ids);
  assert.ok(bytes < 20_000, `${bytes} bytes`);
  await expect(bobs, end.cursor, 'DELETED DELETED');
  assert.deepEqual(w.bob.errors, []);

  const cat = await w.member();
  const spam = await post(await open(cat), 'spam');
  await bobs.latest(0);
  await w.ann.client.expel(w.ann.group, cat.client.key);
  await bobs.latest(0);
  bytes = 0;
  await bobs.delete([spam, ids[0]!]);
  assert.ok(bytes < 20_000, `${bytes} bytes`);
});

test('a deletion whose confirmation is lost is resent as the same entry', async (t) => {
  const w = await World.start(t);
  const [anns, bobs] = [await open(w.ann), await open(w.bob)];
  await post(anns, '1');
  const [live, id] = [follow(anns), await post(bobs, 'secret')];
  await live.has('1 secret');
  w.bob.tamper = (frame) => (frame[2] === Type.logReply && frame.length < 200 ? undefined : frame); // only the lookup is answered
  const deleting = assert.rejects(bobs.delete(id), { code: 'closed' });
  await live.has('1 secret DELETED');
  await bobs.post('2');
  await live.has('1 secret DELETED 2');
  await w.bob.client.close();
  await deleting;
  const records = await w.bob.options.storage!.list('append/');
  assert.deepEqual(records.map(([, record]) => 'deletion' in (record as object)), [true, false]);
  await post(await open(await w.person(w.bob.options)), '3');
  await expect(anns, '', '1 DELETED 2 3');
  assert.deepEqual(await pages(anns, 1), ['3', '2', '1']);
});

test('a reader is told when all entries have expired, and can ask for the lifetimes', async (t) => {
  const w = await World.start(t, '--limit', 'log-ttl=100y', '--limit', 'file-ttl=2y', '--limit', 'brep-inbox-ttl=3w');
  const day = 24 * 3600 * 1000;
  assert.deepEqual(await w.ann.client.lifetimes(), { letters: 21 * day, logs: 36_500 * day, files: 730 * day });
  const log = await open(w.ann);
  const flags = async (): Promise<boolean[]> => {
    for await (const entry of log.read()) return [entry.expired, (await log.latest(5)).expired];
    return [];
  };
  assert.deepEqual(await flags(), [false, false]);

  await w.restart(w.data, '--limit', 'log-ttl=1s');
  await write(log, 'old');
  while ((await log.latest(5)).entries.length > 0) await wait(100);
  assert.deepEqual(await flags(), [true, true]);
});
