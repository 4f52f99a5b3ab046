// The log of a FileStorage: its syncs and size, damage, failures of the disk, kills, and the migration from format v1.

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import fs from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import type { SottoError } from '../src/index.js';
import { FileStorage } from '../src/node/index.js';
import { type Change, decodeChanges, decodeLog, encodeFrame, encodeHeader, headerSize } from '../src/node/logformat.js';
import { encodeRecord, fileNameOf, logName } from '../src/node/recordfile.js';
import { loadFullSDK } from './bundle.js';
import { watchDisk } from './diskfaults.js';
import { scratch } from './relay.js';
import { seeded } from './seeded.js';

const released = fileURLToPath(new URL('../../test/released', import.meta.url));
const lastWithRecordFiles = loadFullSDK('0536fc56');
const logIn = (dir: string): string => join(dir, logName);
const diskFull = (): Error => Object.assign(new Error('no space left on device'), { code: 'ENOSPC' });

function copyOf(source: string): string {
  const dir = scratch();
  fs.cpSync(source, dir, { recursive: true, filter: (path) => !/(lock-\w{12}|\.gitattributes)$/.test(path) });
  fs.chmodSync(dir, 0o700);
  return dir;
}

function filesIn(dir: string): Record<string, Buffer> {
  return Object.fromEntries(fs.readdirSync(dir).map((name) => [name, fs.readFileSync(join(dir, name))]));
}

async function contentOf(dir: string, version: Pick<typeof FileStorage, 'open'> = FileStorage): Promise<Record<string, unknown>> {
  const storage = await version.open(dir);
  const content = Object.fromEntries(await storage.list(''));
  await storage.close();
  return content;
}

/** Starts a process with `FileStorage`, `watchDisk` and `dir`. */
function start(dir: string, code: string) {
  const program = `
    import { FileStorage } from '../src/node/index.js';
    import { watchDisk } from './diskfaults.js';
    const dir = ${JSON.stringify(dir)};
    ${code}`;
  const cwd = new URL('.', import.meta.url);
  return spawn(process.execPath, ['--input-type=module', '-e', program], { cwd, stdio: ['ignore', 'pipe', 'inherit'] });
}

test('a write takes one sync, which concurrent changes share', async (t) => {
  const storage = await FileStorage.open(scratch());
  let syncs = 0;
  t.after(await watchDisk((name) => void (syncs += Number(name === 'fdatasync' || name === 'sync'))));
  await storage.set('a', 1);
  assert.equal(syncs, 1);
  const calls = Array.from({ length: 500 }, (_, i) => [storage.set(`b/${i}`, i), storage.get(`b/${i}`), storage.delete('a')]);
  await Promise.all(calls.flat());
  assert.equal(syncs, 2);
  await Promise.all([storage.delete('a'), storage.add('b/1', 2)]);
  assert.equal(syncs, 2, 'nothing has changed');
  await storage.close();
});

test('overlapping calls have the results of consecutive ones', async (t) => {
  const below = seeded(t);
  const dir = scratch();
  const storage = await FileStorage.open(dir);
  const model = new Map<string, number>();
  const checks: Promise<void>[] = [];
  const expect = (call: Promise<unknown>, want: unknown) => checks.push(call.then((got) => assert.deepEqual(got, want)));
  for (let i = 0; i < 1000; i++) {
    const name = ['a', 'b', 'c', 'card/d'][below(4)]!;
    const operation = below(5);
    if (operation === 0) expect(storage.get(name), model.get(name));
    if (operation === 1) expect(storage.list('c'), [...model].filter(([key]) => key[0] === 'c').toSorted());
    if (operation === 2) expect(storage.add(name, i), !model.has(name));
    if (operation === 3) expect(storage.set(name, i), undefined);
    if (operation === 4) expect(storage.delete(name), undefined);
    if (operation === 3 || (operation === 2 && !model.has(name))) model.set(name, i);
    if (operation === 4) model.delete(name);
    if (below(40) === 0) await checks[below(checks.length)];
  }
  await Promise.all([...checks, storage.close()]);
  assert.deepEqual(await contentOf(dir), Object.fromEntries(model));
});

test('50,000 handled letters take less than 10 MiB', async () => {
  const dir = scratch();
  const storage = await FileStorage.open(dir);
  const name = (i: number) => `seen/${'a'.repeat(64)}/${String(i).padStart(96, '0')}`;
  await Promise.all(Array.from({ length: 50_000 }, (_, i) => storage.set(name(i), 1798294046454)));
  await storage.close();
  assert.deepEqual(fs.readdirSync(dir), [logName]);
  assert.ok(fs.statSync(logIn(dir)).size < 10 << 20);
  assert.equal(Object.keys(await contentOf(dir)).length, 50_000);
});

test('the log stays within twice its content and 8 MiB, and takes large values', async () => {
  const dir = scratch();
  const storage = await FileStorage.open(dir);
  const value = '€'.repeat(100_000);
  for (let i = 0; i < 60; i++) {
    await storage.set('a', value + i);
    assert.ok(fs.statSync(logIn(dir)).size < 10 << 20);
  }
  const large = new Uint8Array(13 << 20).fill(7);
  await Promise.all([storage.set('b', large), storage.set('c', large), storage.delete('b')]);
  assert.deepEqual(await contentOf(copyOf(dir)), { a: value + 59, c: large }, 'a copy that is made while it is open');
  await storage.delete('c');
  await storage.close();
  assert.ok(fs.statSync(logIn(dir)).size < 1 << 20);
  assert.deepEqual(await contentOf(dir), { a: value + 59 });
});

test('the keys of a deleted card and of a replaced identity leave the file at once', async () => {
  const dir = scratch();
  const storage = await FileStorage.open(dir);
  await Promise.all([storage.set('card/a/1', 'old card'), storage.set('identity', 'old identity'), storage.set('other', 1)]);
  await storage.delete('card/a/1');
  assert.ok(!fs.readFileSync(logIn(dir)).includes('old card'));
  await storage.set('identity', 'new');
  assert.ok(!fs.readFileSync(logIn(dir)).includes('old identity'));
  await storage.close();
  assert.deepEqual(await contentOf(dir), { identity: 'new', other: 1 });
});

/** Returns the log of a new directory after its first write, and after its second. */
async function twoWrites(dir: string): Promise<Buffer[]> {
  const logs: Buffer[] = [];
  for (const name of ['a', 'b']) {
    const storage = await FileStorage.open(dir);
    await storage.set(name, 'secret');
    await storage.close();
    logs.push(fs.readFileSync(logIn(dir)));
  }
  return logs;
}

test('a damaged or newer log is refused and left unchanged', async () => {
  const dir = scratch();
  const [, good] = await twoWrites(dir);
  const newer = Buffer.from(good);
  newer.write('v3', newer.indexOf('v2'));
  createHash('sha256').update(newer.subarray(0, headerSize - 8)).digest().copy(newer, headerSize - 8, 0, 8);
  const flipped = (at: number) => good.map((x, i) => (i === at ? x ^ 1 : x));
  for (const [content, code, message] of [
    [Buffer.alloc(0), 'malformed', /header is incomplete; restore the directory from a backup, or move it away/],
    [flipped(15), 'malformed', /header is invalid/],
    [flipped(headerSize + 20), 'malformed', /entry at byte 41 is invalid/],
    [flipped(good.length - 1), 'malformed', /entry at byte 72 is invalid/],
    [good.subarray(0, 72), 'malformed', /only 72 of 103 bytes/],
    [newer, 'unsupported-version', /upgrade the client/],
  ] as const) {
    fs.writeFileSync(logIn(dir), content);
    await assert.rejects(FileStorage.open(dir), { code, message });
    await assert.rejects(FileStorage.open(dir), (err: Error) => err.message.includes(logIn(dir)) && !/secre/.test(err.message));
    assert.deepEqual(filesIn(dir), { [logName]: content });
  }
});

test('only a torn write is dropped, and a whole one whose header a power cut has undone is kept', async () => {
  const dir = scratch();
  const [first, second] = await twoWrites(dir);
  for (let end = first.length; end <= second.length; end++) {
    fs.writeFileSync(logIn(dir), Buffer.concat([first, second.subarray(first.length, end), Buffer.alloc(end % 2 * 100)]));
    const isWhole = end === second.length;
    assert.deepEqual(await contentOf(dir), isWhole ? { a: 'secret', b: 'secret' } : { a: 'secret' });
    assert.deepEqual(fs.readFileSync(logIn(dir)), isWhole ? second : first);
  }
});

test('fuzz: the decoder notices any change to the committed part, and takes nothing from garbage after it', (t) => {
  const below = seeded(t);
  const changes: Change[] = [['a', '1'], ['é\ud800', '{"b":"€"}'], ['a', undefined]];
  const first = encodeFrame({ generation: 7n, offset: headerSize }, changes);
  const second = encodeFrame({ generation: 7n, offset: headerSize + first.length }, changes);
  const good = Buffer.concat([encodeHeader({ generation: 7n, offset: headerSize + first.length + second.length }), first, second]);
  const mutate = (b: Buffer): Buffer => {
    const at = below(b.length + 1);
    const inserted = below(4) === 0 ? first : Buffer.from(Array.from({ length: below(4) }, () => [0, 255, below(256)][below(3)]!));
    return Buffer.concat([b.subarray(0, at), inserted, b.subarray(at + [0, inserted.length, below(b.length)][below(3)]!)]);
  };
  const decode = (b: Buffer): Change[] => {
    const found: Change[] = [];
    const read = (offset: number, length: number): Buffer => {
      assert.ok(offset + length <= b.length);
      return b.subarray(offset, offset + length);
    };
    decodeLog({ path: 'log', size: b.length, read }, (change) => found.push(change));
    return found;
  };
  for (let i = 0; i < (process.env.TEST_FULL_SIZE ? 100_000 : 5000); i++) {
    const changed = mutate(good);
    if (changed.subarray(0, good.length).equals(good)) assert.deepEqual(decode(changed), [...changes, ...changes]);
    else assert.throws(() => decode(changed), { code: 'malformed' });

    const decoded = decodeChanges(mutate(first.subarray(12))); // as if its checksum were right
    if (decoded) assert.deepEqual(decodeChanges(encodeFrame({ generation: 0n, offset: 0 }, decoded).subarray(12)), decoded);
  }
});

test('whichever calls to the disk fail, a confirmed change lasts, and writes work again afterwards', async () => {
  const steps: [string, unknown][] = [['a', 1], ['card/b', 2], ['a', 3], ['card/b', undefined], ['c', 4], ['a', undefined]];
  for (const failures of process.env.TEST_FULL_SIZE ? [1, 2, 3, 4, Infinity] : [1, 3]) {
    for (let first = 0, calls = 1; first < calls; first++) {
      const dir = scratch();
      const storage = await FileStorage.open(dir);
      const confirmed = new Map<string, unknown>();
      calls = 0;
      const stop = await watchDisk(() => {
        const index = calls++;
        if (index >= first && index < first + failures) throw diskFull();
      });
      for (const [name, value] of steps) {
        const call = value === undefined ? storage.delete(name) : storage.set(name, value);
        const read = storage.get(name);
        await call.then(() => confirmed.set(name, value), (err: SottoError) => assert.equal(err.code, 'ENOSPC'));
        assert.equal(await read, confirmed.get(name));
      }
      stop();
      await storage.delete('absent');
      const want = Object.fromEntries([...confirmed].filter(([, value]) => value !== undefined));
      assert.deepEqual(await contentOf(copyOf(dir)), want, `${failures} failures from call ${first}`);
      await storage.set('last', 5);
      await storage.close();
      assert.deepEqual(await contentOf(dir), { ...want, last: 5 });
    }
  }
});

test('a failed compaction is a warning, and is tried again only after the log has grown', async (t) => {
  const dir = scratch();
  const storage = await FileStorage.open(dir);
  const warn = t.mock.method(process, 'emitWarning', () => undefined);
  const stop = await watchDisk((name) => {
    if (name === 'rename') throw diskFull();
  });
  await storage.set('a', 'x'.repeat(9 << 20));
  for (let i = 0; i < 5; i++) await storage.set('a', i);
  stop();
  assert.equal(warn.mock.callCount(), 1);
  assert.match(String(warn.mock.calls[0]!.arguments[0]), /cannot remove deleted values.*no space/);
  await storage.close();
  assert.ok(fs.statSync(logIn(dir)).size < 100);
  assert.deepEqual(await contentOf(dir), { a: 4 });
});

test('a write fails if the directory has been removed', async () => {
  const dir = scratch();
  const storage = await FileStorage.open(dir);
  await storage.set('identity', 0);
  fs.rmSync(dir, { recursive: true });
  for (const name of ['a', 'identity']) {
    await assert.rejects(storage.set(name, 1), { code: 'malformed', message: /removed or replaced/ });
  }
  await storage.close();
});

test('nothing that was confirmed is lost when the process is killed', async (t) => {
  const below = seeded(t);
  const dir = scratch();
  const lanes = [0, 1, 2, 3];
  const confirmed = lanes.map(() => -1);
  for (let kills = process.env.TEST_FULL_SIZE ? 200 : 5; kills > 0; kills--) {
    // Each lane adds a record, and deletes the one before it. The large values and the cards cause rewrites.
    const child = start(dir, `
      const storage = await FileStorage.open(dir);
      await Promise.all(${JSON.stringify(confirmed)}.map(async (last, lane) => {
        const name = (n) => (lane === 0 && n % 8 === 0 ? 'card/' : 'other/') + lane + '/' + n;
        for (let n = last + 1; ; n++) {
          await storage.set(name(n), { lane, n, padding: 'x'.repeat(lane === 1 ? 400_000 : n % 5000) });
          await storage.delete(name(n - 1));
          process.stdout.write(lane + ' ' + n + ',');
        }
      }));`);
    let output = '';
    child.stdout.on('data', (data: Buffer) => (output += data.toString()));
    const closed = once(child, 'close');
    await Promise.race([once(child.stdout, 'data'), closed]);
    setTimeout(() => child.kill('SIGKILL'), below(150));
    assert.deepEqual(await closed, [null, 'SIGKILL']);
    for (const [, lane, n] of output.matchAll(/(\d) (\d+),/g)) confirmed[Number(lane)] = Number(n);

    // Check a copy of the directory, so that the next process still has to recover the original.
    const copy = copyOf(dir);
    const values = Object.values(await contentOf(copy)) as { lane: number; n: number }[];
    fs.rmSync(copy, { recursive: true });
    for (const lane of lanes.filter((l) => confirmed[l]! >= 0)) {
      const found = values.filter((value) => value.lane === lane).map(({ n }) => n - confirmed[lane]!);
      assert.match(found.toSorted().join(), /^(0|0,1|1)$/, `lane ${lane} was at ${confirmed[lane]}`);
    }
  }
  t.diagnostic(`confirmed: ${confirmed.join(', ')}`);
});

test('every released directory is migrated whole, and 0536fc56 then refuses it without changing it', async () => {
  const { FileStorage: earlier } = await lastWithRecordFiles;
  const records = fs.readdirSync(released, { recursive: true, encoding: 'utf8' }).filter((path) => path.endsWith('.record'));
  const sources = new Set(records.filter((path) => !path.endsWith(logName)).map((path) => join(released, dirname(path))));
  assert.ok(sources.size > 20);
  for (const dir of [...[...sources].map(copyOf), scratch()]) {
    const want = await contentOf(dir, earlier);
    assert.deepEqual(await contentOf(dir), want);
    const files = filesIn(dir);
    assert.deepEqual(Object.keys(files), [logName]);
    await assert.rejects(earlier.open(dir), { code: 'unsupported-version', message: /upgrade the client/ });
    assert.deepEqual(filesIn(dir), files);
    assert.deepEqual(await contentOf(dir), want);
  }
});

/** Returns a directory as 0536fc56 leaves it if it is killed during a write. */
function earlierDirectory(): string {
  const dir = scratch();
  for (const name of ['a', 'b', 'c']) fs.writeFileSync(join(dir, fileNameOf(name)), encodeRecord(name, `"${name}"`));
  fs.writeFileSync(join(dir, 'record.tmp'), encodeRecord('a', '"new"').slice(0, -3));
  return dir;
}

/** Checks that 0536fc56 either refuses the directory or can go on in it, and that nothing is lost in either case. */
async function checkInterruptedMigration(dir: string): Promise<'refused' | 'continued'> {
  const want = { a: 'a', b: 'b', c: 'c' };
  const earlier = await (await lastWithRecordFiles).FileStorage.open(dir).catch((err: SottoError) => {
    assert.equal(err.code, 'unsupported-version');
  });
  if (earlier) {
    assert.deepEqual(Object.fromEntries(await earlier.list('')), want);
    await earlier.set('a', 'changed');
    await earlier.close();
    want.a = 'changed';
  }
  assert.deepEqual(await contentOf(dir), want);
  assert.deepEqual(fs.readdirSync(dir), [logName]);
  return earlier ? 'continued' : 'refused';
}

test('a migration may be killed, or fail, at any step', async () => {
  const outcomes = new Set<string>();
  for (let step = 0; ; step++) {
    const killed = earlierDirectory();
    const [code, signal] = await once(start(killed, `
      let calls = 0;
      await watchDisk(() => calls++ === ${step} && process.kill(process.pid, 'SIGKILL'));
      await FileStorage.open(dir);`), 'close');
    if (code === 0) break;
    assert.equal(signal, 'SIGKILL');
    assert.deepEqual(await contentOf(copyOf(killed)), { a: 'a', b: 'b', c: 'c' });
    outcomes.add(await checkInterruptedMigration(killed));

    const failed = earlierDirectory();
    let calls = 0;
    const stop = await watchDisk(() => {
      if (calls++ === step) throw diskFull();
    });
    await assert.rejects(FileStorage.open(failed).finally(stop), { code: 'ENOSPC' });
    await checkInterruptedMigration(failed);
  }
  assert.deepEqual([...outcomes], ['continued', 'refused']);
});

test('record files that were restored beside a log are reported, and both are kept', async () => {
  const dir = earlierDirectory();
  const storage = await FileStorage.open(dir);
  await storage.set('b', 'later');
  await storage.close();
  fs.cpSync(earlierDirectory(), dir, { recursive: true, filter: (path) => !path.endsWith('.tmp') });
  const files = filesIn(dir);
  await assert.rejects(FileStorage.open(dir), { code: 'malformed', message: /differ from its log/ });
  assert.deepEqual(filesIn(dir), files);
});

test('a directory in format v2 opens', async () => {
  const content = await contentOf(copyOf(join(released, 'storage-v2')));
  assert.deepEqual(content, { 'example/é': { bytes: Uint8Array.of(1, 2), list: [1, 'two', true] } });
});
