// Stored files, against the Go relay and the Go client.

import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { createReadStream, readdirSync } from 'node:fs';
import { after, before, test, type TestContext } from 'node:test';
import { inspect } from 'node:util';
import { WebSocket } from 'ws';
import { Channels } from '../src/channel/index.js';
import { Op } from '../src/files/conn.js';
import { eraseFile, type FileContent, type FileRef as Ref, openFile, parseRef, putFile } from '../src/files/index.js';
import { decodeRef, FileRef } from '../src/files/ref.js';
import type { Client, WebSocketClass } from '../src/index.js';
import { decodeFrame, type Frame, Type } from '../src/wire/frame.js';
import { buildPeer, closeClients, freePort, newClient, type Relay, scratch, startPeer, startRelay, until } from './relay.js';

const mib = 1 << 20;
const content = (size: number) => Buffer.alloc(size, Uint8Array.from({ length: 251 }, (_, i) => i));
const sum = (b: Uint8Array) => createHash('sha256').update(b).digest('hex');
const sumOf = async (blob: Blob) => sum(new Uint8Array(await blob.arrayBuffer()));
const read = async (client: Client, ref: Ref | string) => sumOf(await (await openFile(client, ref)).blob());
const segmentsIn = (dir: string) => readdirSync(dir, { recursive: true, encoding: 'utf8' }).filter((path) => /[0-9a-f]{32}[/\\]\w+$/.test(path));

async function* pieces(b: Uint8Array, size = 50_000): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < b.length; at += size) yield b.subarray(at, at + size);
}

/** A client whose file frames a test can see, change, or hold back. */
class Tap {
  client!: Client;
  socket!: WebSocket;
  readonly sent: Frame[] = [];
  onSend?: (f: Frame) => void;
  /** It may change the reply. If it returns a promise, the reply waits for that. */
  onReply?: (f: Frame) => unknown;

  static async at(relay: Relay): Promise<Tap> {
    const tap = new Tap();
    class Socket extends WebSocket {
      override send(data: Buffer): void {
        const f = decodeFrame(data);
        tap.socket = this;
        super.send(data);
        if (f.type !== Type.file) return;
        tap.sent.push(f);
        tap.onSend?.(f);
      }

      override emit(event: string, ...args: unknown[]): boolean {
        const f = event === 'message' ? decodeFrame(new Uint8Array(args[0] as ArrayBuffer)) : undefined;
        const held = f?.type === Type.fileReply && tap.onReply?.(f);
        if (held instanceof Promise) void held.then(() => super.emit(event, ...args));
        return held instanceof Promise || super.emit(event, ...args);
      }
    }
    tap.client = await newClient(relay, { WebSocket: Socket as unknown as WebSocketClass });
    return tap;
  }

  of(op: number): Frame[] {
    return this.sent.filter((f) => f.payload[0] === op);
  }
}

async function ownRelay(t: TestContext, ...args: string[]): Promise<Relay> {
  const own = await startRelay(['--log-level', 'error', ...args]);
  t.after(() => own.stop('SIGKILL'));
  return own;
}

let relay: Relay;
let ann: Client;

before(async () => {
  relay = await startRelay(['--data', scratch(), '--limits', 'off']);
  ann = await newClient(relay);
});

after(() => closeClients().then(() => relay.stop()));

test('onStart gets the token, and nothing is sent if it fails', async () => {
  const tap = await Tap.at(relay);
  await assert.rejects(putFile(tap.client, content(1), { onStart: () => Promise.reject(new Error('no room')) }), /no room/);
  assert.deepEqual(tap.sent, []);
  const tokens: string[] = [];
  const ref = await putFile(tap.client, content(1), { onStart: (token) => tokens.push(token) });
  assert.deepEqual(tokens, [ref.token]);
});

test('Go and the SDK read and erase the files of each other, at the boundary sizes', async (t) => {
  const peer = await startPeer(await buildPeer(), relay, ann.key);
  t.after(peer.stop);
  const channels = new Channels(ann);
  const go = async (command: string) => new TextDecoder().decode(await channels.call(peer.key, 'calls', command));
  const [chunk, segment] = [65_536 - 1024, mib - 1024];
  // The padding of the last size takes two chunks.
  for (const size of [0, 1, chunk - 1, chunk, chunk + 1, segment - 1, segment, segment + 1, 2 * mib - 5000, 4 * mib + 1]) {
    const bytes = content(size);
    for (const source of [bytes, pieces(bytes)]) {
      const ref = await putFile(ann, source, { name: 'é.jpg', type: 'image/jpeg' });
      assert.equal(await go(`open ${ref}`), `é.jpg image/jpeg ${ref.expires} ${sum(bytes)}`, `${size}`);
    }
    const text = await go(`put ${size}`);
    assert.equal(parseRef(text).toStringWithToken(), text);
    const file = await openFile(ann, text);
    assert.deepEqual([file.name, file.type, file.size, await sumOf(await file.blob())], ['é.jpg', 'image/jpeg', size, sum(bytes)]);
    await eraseFile(ann, text);
    await assert.rejects(go(`open ${text}`), /not found/);
  }
});

test('every kind of content is stored, and anything else is refused', async () => {
  const bytes = content(mib + 7);
  const blob = new Blob([bytes]);
  const padded = Buffer.concat([Buffer.of(1), bytes, Buffer.of(2)]);
  for (const source of [blob, blob.stream(), await blob.arrayBuffer(), new DataView(padded.buffer, 1, bytes.length)]) {
    assert.equal(await read(ann, await putFile(ann, source as FileContent)), sum(bytes));
  }
  for (const wrong of ['text', undefined, {}, Promise.resolve(blob), createReadStream(new URL(import.meta.url), 'utf8')]) {
    await assert.rejects(putFile(ann, wrong as FileContent), { code: 'malformed', message: /the content/ });
  }
  for (const options of [{ size: -1 }, { size: 0.5 }, { size: 0 }, { size: 4 }, { ttl: -1 }, { name: 'é'.repeat(383) }, { type: 'a'.repeat(256) }]) {
    await assert.rejects(putFile(ann, pieces(content(3)), options), { code: 'malformed' }, inspect(options));
  }
  await assert.rejects(putFile(ann, createReadStream(`${scratch()}/none`)), { code: 'ENOENT' });
});

test('names are safe in a path, and a Blob has no type that runs scripts', async () => {
  for (const [name, type, wantedName, wantedType] of [
    ['cat.png', 'image/png', 'cat.png', 'image/png'],
    ['../\u202egpj.exe\n', 'text/html', '.._gpj.exe_', 'application/octet-stream'],
    [`${'a'.repeat(761)}.svg`, 'image/svg+xml', `${'a'.repeat(251)}.svg`, 'application/octet-stream'],
    ['', 'audio/webm;codecs=opus,text/html', '', 'audio/webm'],
  ]) {
    const file = await openFile(ann, await putFile(ann, new File(['x'], name, { type })));
    assert.deepEqual([file.name, file.type, (await file.blob()).type], [wantedName, type, wantedType]);
  }
});

test('the token stays out of the text, and erases the file', async () => {
  const start = Date.now();
  const ref = await putFile(ann, content(5), { ttl: 3_600_000 });
  assert.ok(ref.expires >= start + 3_598_000 && ref.expires <= Date.now() + 3_602_000);
  assert.deepEqual([ref.size, ref.relay, JSON.stringify(ref)], [5, relay.key, `"${ref}"`]);
  assert.equal(inspect(ref), `FileRef ${inspect({ relay: ref.relay, size: 5, expires: ref.expires })}`);
  assert.equal(parseRef(String(ref)).token, undefined);
  assert.equal(parseRef(` <https://relay.example/file/#${ref.toStringWithToken()}>\r\n`).token, ref.token);
  await assert.rejects(eraseFile(ann, String(ref)), { code: 'malformed', message: /has no token/ });
  await eraseFile(ann, ref.token!.toUpperCase());
  await eraseFile(ann, ref);
  await assert.rejects(openFile(ann, ref), { code: 'not-found' });
});

test('a download fetches nothing until it is read, reads ahead only a little, and can be stopped', async () => {
  const [tap, ref] = [await Tap.at(relay), await putFile(ann, content(8 * mib))];
  const reads = async () => tap.client.capabilities().then(() => tap.client.capabilities()).then(() => tap.of(Op.read).length);
  const reader = (await openFile(tap.client, ref)).stream.getReader();
  assert.equal(await reads(), 1);
  await reader.read();
  await reader.read();
  await until(() => tap.of(Op.read).length >= 13);
  await reader.cancel();
  assert.equal(await reads(), 13);

  const stop = new AbortController();
  const file = await openFile(tap.client, ref, { signal: stop.signal, onProgress: (done) => done > mib && stop.abort(new Error('enough')) });
  await assert.rejects(file.blob(), /enough/);
  assert.equal(await read(tap.client, ref), sum(content(8 * mib)));

  const orphan = await openFile(tap.client, ref);
  await tap.client.close();
  await assert.rejects(orphan.blob(), { code: 'closed' });
});

test('an altered file fails before the last of its content', async () => {
  const size = 300_000;
  const ref = await putFile(ann, content(size));
  const changed = (fields: object) => new FileRef({ ...decodeRef(ref), ...fields });
  const refuses = async (what: Ref, alter?: Tap['onReply']) => {
    const tap = await Tap.at(relay); // a shared one would still get the replies that an earlier download has requested ahead
    tap.onReply = alter;
    let got = 0;
    await assert.rejects(openFile(tap.client, what, { onProgress: (done) => (got = done) }).then((file) => file.blob()), { code: 'unopened' });
    assert.ok(got < what.size);
  };
  for (const fields of [{ hash: new Uint8Array(32) }, { key: new Uint8Array(32) }, { size: 130_048 }, { size: 2 * size }]) await refuses(changed(fields));

  let first: Uint8Array | undefined;
  await refuses(ref, (f) => f.payload.length === (first ??= f.payload.slice()).length && f.payload.set(first)); // repeats a chunk
  await refuses(ref, (f) => f.payload.length < 65_536 && f.payload[100]++);
});

test('transfers continue across cuts and a killed relay, and their progress only grows', async (t) => {
  const [args, port, bytes] = [['--data', scratch(), '--log-level', 'error'], await freePort(), content(5 * mib)];
  let own = await startRelay(args, port);
  t.after(() => own.stop('SIGKILL'));
  const tap = await Tap.at(own);
  let progress: number[] = [];
  let troubles: (() => unknown)[] = [];
  const onProgress = (done: number, size?: number) => {
    assert.ok(size === bytes.length && done >= (progress.at(-1) ?? 0));
    progress.push(done);
  };
  const cut = () => tap.socket.terminate();
  const restart = async () => (own = await own.stop('SIGKILL').then(() => startRelay(args, port)));
  const disturb = (every: number) => {
    [progress, troubles, tap.sent.length] = [[], [cut, restart, cut], 0];
    tap.onSend = () => tap.sent.length % every === 0 && troubles.shift()?.();
  };
  disturb(25);
  const ref = await putFile(tap.client, bytes, { onProgress });
  assert.deepEqual([troubles.length, progress.at(-1)], [0, bytes.length]);
  assert.ok(progress.length >= 5 * mib / (60 << 10));
  disturb(9);
  assert.equal(await sumOf(await (await openFile(tap.client, ref, { onProgress })).blob()), sum(bytes));
  assert.deepEqual([troubles.length, progress.at(-1)], [0, bytes.length]);
});

test('a failed upload leaves nothing, and releases its source', async (t) => {
  const [dir, bytes] = [scratch(), content(3 * mib)];
  const tap = await Tap.at(await ownRelay(t, '--data', dir));
  const cancelled: unknown[] = [];
  const stalling = () => new ReadableStream({ start: (c) => c.enqueue(bytes), cancel: (reason) => void cancelled.push(reason) });
  const failure = new Error('enough');
  for (const op of [Op.create, Op.segment, Op.data]) {
    const stop = new AbortController();
    tap.onSend = (f) => f.payload[0] === op && stop.abort(failure);
    await assert.rejects(putFile(tap.client, stalling(), { size: 4 * mib, signal: stop.signal }), failure);
  }
  await assert.rejects(putFile(tap.client, stalling(), { onProgress: (done) => assert.ok(done < 1.5 * mib, failure) }), failure);
  assert.deepEqual(cancelled, [failure, failure, failure, failure]);
  await assert.rejects(putFile(tap.client, pieces(bytes), { size: bytes.length + 1 }), /expected 3145729 bytes/);
  assert.equal(tap.of(Op.erase).length, 5);
  await until(() => segmentsIn(dir).length === 0);
  await putFile(tap.client, content(mib));
  assert.equal(segmentsIn(dir).length, 2, 'the test looks in the right place');
});

test('limits, other relays and relays without files have their own codes', async (t) => {
  const relays = await Promise.all(['file-bytes=1MiB', 'file-store-bytes=3MiB', 'file-ttl=0'].map((limit) => ownRelay(t, '--limit', limit)));
  const [small, full, off] = await Promise.all(relays.map((r) => Tap.at(r)));
  await assert.rejects(putFile(small.client, content(2 * mib)), { code: 'too-large', byRelay: true, message: /file-bytes/ });
  await assert.rejects(putFile(full.client, content(4 * mib)), { code: 'storage-full' });
  await assert.rejects(putFile(full.client, content(2 * mib)), { code: 'quota' });
  assert.deepEqual([small.sent.length, full.sent.length], [1, 2]);
  await assert.rejects(putFile(small.client, pieces(content(2 * mib))), { code: 'too-large' });
  await assert.rejects(putFile(off.client, content(1)), { code: 'unsupported-version', message: /files are turned off/ });
  const ref = await putFile(ann, content(1));
  await assert.rejects(openFile(small.client, ref), { code: 'not-here' });
  await assert.rejects(eraseFile(small.client, ref), { code: 'not-here' });
});

test('temporary refusals are repeated, and many transfers share a connection', async () => {
  const tap = await Tap.at(relay);
  const codes = [8, 24]; // overloaded, internal
  tap.onReply = (f) => f.payload[0] === 1 && codes.length > 0 && (f.payload[2] = codes.shift()!);
  await Promise.all(Array.from({ length: 40 }, async (_, i) => {
    const bytes = content(i % 10 === 0 ? mib + i : 300 + i);
    assert.equal(await read(tap.client, await putFile(tap.client, bytes)), sum(bytes));
  }));
  assert.equal(tap.of(Op.create).length, 42);
});

test('uploads put only a window of data ahead of a message', async () => {
  const tap = await Tap.at(relay);
  let release!: () => void;
  const released = new Promise<void>((resolve) => (release = resolve));
  tap.onReply = () => tap.of(Op.data).length > 0 && released;
  const uploads = Promise.all([1, 2, 3].map(() => putFile(tap.client, content(2 * mib))));
  await until(() => tap.of(Op.data).length >= 4);
  await tap.client.send(ann.key, 'hello', { until: 'stored' });
  assert.equal(tap.of(Op.data).reduce((bytes, f) => bytes + f.payload.length - 1, 0), 64 << 10);
  release();
  await uploads;
});
