import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, cpSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { inspect } from 'node:util';
import { build } from 'esbuild';
import { loadOrCreateIdentity, SottoError } from '../src/index.js';
import { FileStorage } from '../src/node/index.js';
import { decodeRecord, encodeRecord, fileNameOf, logName } from '../src/node/recordfile.js';
import { watchDisk } from './diskfaults.js';
import { collect } from './helpers.js';
import { closeClients, idleClient, newClient, scratch, startRelay, until } from './relay.js';
import { seeded } from './seeded.js';

/** Runs code in another process, with `sdk`, `WebSocket` and an open `storage`, until it prints something. */
async function inProcess(dir: string, code: string): Promise<{ child: ChildProcess; output: string }> {
  const program = `
    import { WebSocket } from 'ws';
    import * as sdk from '../src/index.js';
    import { FileStorage } from '../src/node/index.js';
    const storage = await FileStorage.open(${JSON.stringify(dir)});
    process.stdin.resume().on('end', () => process.exit());
    ${code}`;
  const child = spawn(process.execPath, ['--input-type=module', '-e', program], { cwd: new URL('.', import.meta.url), stdio: ['pipe', 'pipe', 'inherit'] });
  const [output] = await Promise.race([once(child.stdout, 'data'), once(child, 'exit')]);
  assert.ok(output instanceof Buffer, 'the process failed');
  return { child, output: output.toString().trim() };
}

async function kill(child: ChildProcess): Promise<void> {
  child.kill('SIGKILL');
  await once(child, 'exit');
}

test('any name and value survives a restart, in the order of the calls', async () => {
  const dir = scratch();
  const storage = await FileStorage.open(dir);
  const names = ['a/../../x', 'a/A', 'a/a', `a/${'long'.repeat(200)}`, 'a/\ud800\n'];
  for (const name of names) await storage.set(name, { name, bytes: Buffer.of(0, 255) });
  const calls = Promise.all([storage.add('b', 1), storage.add('b', 2), storage.set('c', 'secret'), storage.get('c'), storage.delete('c')]);
  await assert.rejects(storage.set('d', undefined), { code: 'malformed' });
  assert.doesNotMatch(inspect(storage), /long/);
  await storage.close();
  assert.deepEqual(await calls, [true, false, undefined, 'secret', undefined]);
  await assert.rejects(storage.get('b'), { code: 'closed' });

  const again = await FileStorage.open(dir);
  assert.deepEqual(await again.list('a/'), names.map((name) => [name, { name, bytes: Uint8Array.of(0, 255) }]));
  assert.deepEqual([await again.get('b'), await again.get('c')], [1, undefined]);
  await again.close();
});

test('the identity, the pin and the outbox survive a killed process', async (t) => {
  const relay = await startRelay();
  t.after(() => closeClients().then(() => relay.stop()));
  const friend = await newClient(relay);
  const received = collect(friend, 'message');
  const dir = scratch();
  const { child, output: key } = await inProcess(dir, `
    const client = new sdk.Client({ url: '${relay.url}', WebSocket, storage, identity: await sdk.loadOrCreateIdentity(storage) });
    await client.connect();
    await client.send('${friend.key}', 'before', { until: 'read' });
    await new Promise((resolve) => { client.once('disconnected', resolve); client.disconnect(); });
    await client.send('${friend.key}', 'queued', { until: 'queued' });
    console.log(client.key);`);
  await kill(child);
  assert.equal(received.length, 1);

  const storage = await FileStorage.open(dir);
  const client = idleClient(relay, { storage, identity: await loadOrCreateIdentity(storage) });
  const logins = collect(client, 'connected');
  await client.connect();
  await until(() => received.length === 2);
  assert.deepEqual(received.map((m) => [m.from, m.text]), [[key, 'before'], [key, 'queued']]);
  assert.deepEqual([client.key, logins[0]!.firstContact], [key, false]);
  await client.close();
  await storage.close();
});

test('a directory has one user at a time, however long its path is', async () => {
  for (const dir of [scratch(), join(scratch(), 'long'.repeat(40))]) {
    const { child } = await inProcess(dir, 'console.log("open");');
    await assert.rejects(FileStorage.open(dir), { code: 'denied', message: /in use by another process/ });
    await kill(child);
    const storage = await FileStorage.open(dir);
    await assert.rejects(FileStorage.open(dir), { code: 'denied' });
    await storage.close();
    assert.deepEqual(readdirSync(dir), [logName]);
    const results = await Promise.allSettled([1, 2, 3, 4].map(() => FileStorage.open(dir)));
    assert.ok(results.filter((r) => r.status === 'fulfilled').length <= 1);
  }
});

test('a directory that is open to its group is accepted only as fsGroup leaves it in a pod', async (t) => {
  const { env } = process;
  t.after(() => void (process.env = env));
  const dir = scratch();
  const open = async (service: string, mode: number): Promise<void> => {
    process.env = { ...env, KUBERNETES_SERVICE_HOST: service };
    chmodSync(dir, mode);
    await (await FileStorage.open(dir)).close();
  };
  await open('pod', 0o2770);
  await open('pod', 0o2775);
  for (const [service, mode] of [['', 0o2770], ['pod', 0o770], ['pod', 0o2777]] as const) {
    await assert.rejects(open(service, mode), { code: 'denied' });
  }
});

test('a rename that is blocked is repeated on Windows, and only there', async (t) => {
  const storage = await FileStorage.open(scratch());
  const { platform } = process;
  let blocks = 0;
  t.after(await watchDisk((name) => {
    if (name === 'rename' && blocks-- > 0) throw Object.assign(new Error('the file is in use'), { code: 'EPERM' });
  }));
  t.after(() => Object.defineProperty(process, 'platform', { value: platform }));
  await storage.set('identity', 'first');
  blocks = 1;
  await assert.rejects(storage.set('identity', 'second'), { code: 'EPERM' });
  Object.defineProperty(process, 'platform', { value: 'win32' });
  blocks = 3;
  await storage.set('identity', 'third');
  assert.deepEqual([blocks, await storage.get('identity')], [-1, 'third']);
  await storage.close();
});

test('only the owner has access', async () => {
  const dir = join(scratch(), 'new/state');
  const storage = await FileStorage.open(dir);
  await storage.set('a', 1);
  assert.deepEqual(['.', ...readdirSync(dir)].map((name) => statSync(join(dir, name)).mode & 0o777), [0o700, 0o600, 0o600]);
  await storage.close();
  chmodSync(dir, 0o777);
  await assert.rejects(FileStorage.open(dir), { code: 'denied', message: /chmod 700/ });
});

test('a damaged or newer record file is reported and kept, and nothing is migrated', async () => {
  const dir = scratch();
  const path = join(dir, fileNameOf('identity'));
  const good = encodeRecord('identity', '"secret"');
  writeFileSync(join(dir, fileNameOf('intact')), encodeRecord('intact', '1'));
  for (const [content, code] of [
    ['', 'malformed'], [good.slice(0, -2), 'malformed'], [good.replace('secret', 'secreT'), 'malformed'],
    [encodeRecord('other', '1'), 'malformed'], [good.replace('v1', 'v2'), 'unsupported-version'],
  ] as const) {
    writeFileSync(path, content);
    await assert.rejects(FileStorage.open(dir), (err: SottoError) => err.code === code && err.message.includes(path) && !/secre/.test(err.message));
    assert.equal(readFileSync(path, 'utf8'), content);
    assert.deepEqual(new Set(readdirSync(dir)), new Set(['identity', 'intact'].map(fileNameOf)));
  }
});

test('no change to a record file goes unnoticed', (t) => {
  const below = seeded(t);
  const good = encodeRecord('name', '{"a":[1,"é"]}');
  for (let at = 0; at <= good.length; at++) {
    for (const insert of ['', '\n', '"', '0', ' ', String.fromCharCode(below(0x10000))]) {
      for (const changed of [good.slice(0, at) + insert, good.slice(0, at) + insert + good.slice(at + 1)]) {
        if (changed !== good) assert.throws(() => decodeRecord(fileNameOf('name'), changed), SottoError, changed);
      }
    }
  }
});

test('a directory in format v1 opens', async () => {
  const dir = scratch();
  cpSync(new URL('../../test/released/storage-v1', import.meta.url), dir, { recursive: true });
  chmodSync(dir, 0o700);
  assert.deepEqual(await (await FileStorage.open(dir)).list(''), [['example/é', { bytes: Uint8Array.of(1, 2), list: [1, 'two', true] }]]);
});

test('the other entry points bundle for browsers', async () => {
  const entryPoints = ['index.js', 'json/index.js'].map((name) => fileURLToPath(new URL(`../src/${name}`, import.meta.url)));
  const { metafile } = await build({ entryPoints, bundle: true, platform: 'browser', format: 'esm', outdir: 'out', write: false, metafile: true });
  assert.deepEqual(Object.keys(metafile.inputs).filter((path) => path.includes('src/node/')), []);
});
