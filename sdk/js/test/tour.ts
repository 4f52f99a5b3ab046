// Uses every kind of object that the SDK gives to an application, after passing it through a function.

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import * as Y from 'yjs';
import { allowAll, Channels } from '../src/channel/index.js';
import { openChat } from '../src/chat/index.js';
import { DeviceLog, SharedMap } from '../src/devices/index.js';
import { openFile, putFile, Spool } from '../src/files/index.js';
import { openLog } from '../src/history/index.js';
import { type Client, Identity, type Letter, loadOrCreateIdentity, type Publication, type Storage } from '../src/index.js';
import { JsonClient, type JsonMessage } from '../src/json/index.js';
import { Links } from '../src/links/index.js';
import { FileStorage } from '../src/node/index.js';
import { invite, join } from '../src/pairing/index.js';
import { Service } from '../src/service/index.js';
import { SottoProvider } from '../src/yjs/index.js';
import { closeClients, newClient, next, type Relay, scratch, until, WebSocket } from './relay.js';

export type Holder = <T extends object>(value: T) => T;

/** Returns bytes of Node's own realm, whatever the global Uint8Array is. */
const bytesOf = (text: string): Uint8Array => Buffer.from(text);
const textOf = (bytes: Uint8Array | undefined): string => new TextDecoder().decode(bytes);

async function letters(ann: Client, bob: Client, held: Holder): Promise<void> {
  const seen: string[] = [];
  const off = bob.on('message', (raw: Letter) => {
    const letter = held(raw);
    seen.push(`${letter.text} ${letter.attempt} ${letter.signal.aborted}`);
    if (letter.attempt === 1) bob.retryAfter(letter, 0);
  });
  const options = held({ until: 'read', signal: AbortSignal.timeout(10_000) } as const);
  await ann.send(bob.key, bytesOf('raw'), options);
  await ann.send(bob.key, held({ name: 'file', bytes: bytesOf('file') }), options);
  assert.deepEqual(seen, ['raw 1 false', 'raw 2 false', 'file 1 false', 'file 2 false']);
  off();

  const service = held(new Service(bob, allowAll));
  service.handle('echo', (request) => bytesOf(held(request).letter.signal.aborted ? '' : request.text));
  service.run();
  assert.equal(held(await held(new Service(ann)).request(bob.key, 'echo', bytesOf('ping'), { timeout: 10_000 })).text, 'ping');
}

async function groups(ann: Client, bob: Client, held: Holder): Promise<void> {
  const group = held(await ann.createGroup());
  const chat = held(await openChat(ann, group, held({ name: 'Ann', title: 'Family' })));
  const request = held(await held(new Links(bob)).join(held(await held(new Links(ann)).create(group))));
  const joined = held(await request.wait());
  const message = held(await chat.post('hello'));
  const page = held(await held(await openChat(bob, joined)).latest(5));
  assert.ok(JSON.stringify(page).includes('hello'));
  await chat.delete(message);

  const log = held(await openLog(ann, group, 'notes'));
  await held(await log.post(held([bytesOf('entry')]))).stored;
  assert.equal(held(await log.latest(1)).entries[0]!.texts[0], 'entry');

  const anns = held(new SottoProvider(ann, group, 'list', new Y.Doc()));
  const bobs = held(new SottoProvider(bob, joined, 'list', new Y.Doc()));
  anns.doc.getText().insert(0, 'milk');
  await until(() => bobs.doc.getText().toString() === 'milk');
  for (const provider of [anns, bobs]) provider.destroy();

  const heard: Publication[] = held([]);
  await held(bob.topics(joined, 'blinded')).subscribe('news', (p) => heard.push(p));
  await bob.join('hall', (p) => heard.push(p), held({ group: joined }));
  await held(await ann.join('hall', () => undefined, { group })).send(bytesOf('room'));
  await ann.topics(group, 'blinded').publish('news', bytesOf('topic'));
  await until(() => heard.length === 2);
  assert.deepEqual([...heard].map((p) => p.text), ['room', 'topic']);
  held(await ann.watch(bob.key)).close();
}

async function devices(ann: Client, held: Holder): Promise<void> {
  const map = held(await SharedMap.open(ann, 'settings'));
  await map.set('theme', held({ dark: true }));
  await map.flush();
  await held(ann.records).update('note', () => bytesOf('note'));
  const log = held(new DeviceLog(ann, 'notes'));
  const taken: string[] = [];
  log.follow((entries) => taken.push(...entries.map(({ data }) => textOf(data))));
  await log.append(bytesOf('copy'));
  await until(() => taken[0] === 'copy');
}

async function channelsAndFiles(ann: Client, bob: Client, held: Holder): Promise<void> {
  const invitation = held(invite(ann));
  const [waited, joined] = held(await Promise.all([invitation.wait(), join(bob, invitation.code)]));
  await waited.send(bytesOf('channel'));
  assert.equal(textOf(await joined.receive()), 'channel');
  void held(await held(new Channels(bob)).listen('echo', allowAll)).serve((body) => bytesOf(textOf(body))).catch(() => undefined);
  assert.equal(textOf(await new Channels(ann).call(bob.key, 'echo', bytesOf('call'))), 'call');

  const file = held(await openFile(bob, held(await putFile(ann, bytesOf('milk')))));
  const spool = held(await Spool.open(file.size));
  await file.stream.pipeTo(spool.stream);
  assert.equal(spool.blob().size, 4);
  await spool.discard();
}

async function json(relay: Relay, storage: Storage, held: Holder): Promise<void> {
  const client = held(new JsonClient({ url: `${relay.url}/json`, identity: await Identity.generate(), storage, WebSocket }));
  const messages = next<JsonMessage>((f) => client.on('message', f));
  await client.connect();
  await client.send(client.address!, bytesOf('box'));
  assert.equal(held(await messages)[0]!.text, 'box');
  await client.close();
}

/** Runs the whole tour twice, so that the second round uses what the first round has stored. */
export async function tour(relay: Relay, held: Holder): Promise<void> {
  const directory = scratch();
  const errors: string[] = [];
  for (let round = 0; round < 2; round++) {
    const storage = held(await FileStorage.open(directory));
    const identity = held(await loadOrCreateIdentity(storage));
    const ann = held(await newClient(relay, held({ identity, storage })));
    const bob = held(await newClient(relay, { identity: await Identity.fromSeed(randomBytes(32)) }));
    for (const client of [ann, bob]) client.on('error', (err) => errors.push(held(err).message));
    assert.equal(ann.groups.length, round);
    await letters(ann, bob, held);
    await groups(ann, bob, held);
    await devices(ann, held);
    await channelsAndFiles(ann, bob, held);
    await json(relay, storage, held);
    await closeClients();
    await storage.close();
  }
  assert.deepEqual(errors, []);
}
