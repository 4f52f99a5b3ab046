// This SDK must open what the writers in releasedrecord.ts write with a release.

import assert from 'node:assert/strict';
import { chmodSync, cpSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { mock, test, type TestContext } from 'node:test';
import * as Y from 'yjs';
import { utf8 } from '../src/util/bytes.js';
import { type Chat, type Message, openChat } from '../src/chat/index.js';
import { DeviceLog, type DeviceLogEntry, SharedMap } from '../src/devices/index.js';
import { openFile, parseRef } from '../src/files/index.js';
import { Cursor } from '../src/history/cursor.js';
import { type Log, openLog } from '../src/history/index.js';
import { logID } from '../src/history/logid.js';
import {
  type Client, type ClientOptions, type DeadLetter, deadLetters, type Identity, loadIdentity, parseRecoveryKey, revive,
} from '../src/index.js';
import { Links, passOf } from '../src/links/index.js';
import { FileStorage } from '../src/node/index.js';
import { connectWhenNeeded, handlePush, pushState, resumePush } from '../src/push/index.js';
import { Schedule } from '../src/push/schedule.js';
import { allow, parse, Service } from '../src/service/index.js';
import { Records } from '../src/store/records.js';
import { isLetter } from '../src/wire/frame.js';
import { ReceiptStatus } from '../src/wire/payload.js';
import { SottoProvider } from '../src/yjs/index.js';
import { type FullSDK, loadFullSDK } from './bundle.js';
import { FakeRelay } from './fakerelay.js';
import { collect, requestIn } from './helpers.js';
import { fakeRegistration, fakeUser, fakeWorker } from './pushkit.js';
import { PushService } from './pushservice.js';
import { closeClients, idleClient, newClient, type Relay, scratch, until } from './relay.js';
import { handledLetters, type Party, writeBatchRecords, type WrittenInBatches } from './releasedbatches.js';
import {
  type Device, guestFlags, pushOf, runWorker, token, writeDeviceRecords, type WrittenByDevices,
} from './releaseddevices.js';
import { type Editor, editors, writeRefusedEdits, type WrittenByEditors } from './releasededits.js';
import { writeMoveRecords, type WrittenByMove } from './releasedmoves.js';
import { jobHeaders, type Peer, writePoolRecords, type WrittenWithPools } from './releasedpools.js';
import { type ReleasedRelay, releases, releasesFrom, startReleasedRelay } from './releasedprograms.js';
import { writePassedRefusal } from './releasedrefusals.js';
import { attachment, pushFlags, type Role, writeRecords, type Written } from './releasedwriter.js';
import { edit } from './yjskit.js';

type NewClient = (options: Partial<ClientOptions> & { identity: Identity }) => Client | Promise<Client>;
type Writer<W> = (sdk: FullSDK, relay: ReleasedRelay, service: PushService, dir: string) => Promise<W>;
type StorageName = Role | Device | Party | Peer | Editor | 'mover' | 'asker';

/** Connects a client to its storage in a directory. */
async function resume(t: TestContext, dir: string, role: StorageName, create: NewClient) {
  chmodSync(join(dir, role), 0o700);
  const storage = await FileStorage.open(join(dir, role));
  const client = await create({ storage, identity: (await loadIdentity(storage))! });
  t.after(() => client.close().then(() => storage.close()));
  const links = new Links(client);
  const errors = collect(client, 'error');
  await client.connect();
  return { client, storage, links, errors };
}

async function readAll(log: Log, cursor?: string): Promise<string[]> {
  const texts: string[] = [];
  for await (const entry of log.read(cursor)) {
    assert.equal(entry.gap, false);
    texts.push(...entry.texts);
    if (entry.caughtUp) break;
  }
  return texts;
}

/** Copies recorded storages, and sets the date to that of their recording. */
function recorded<W extends { time: number }>(t: TestContext, name: string) {
  const fixtures = new URL('../../test/released/', import.meta.url);
  const written = JSON.parse(readFileSync(new URL(`written-${name}.json`, fixtures), 'utf8')) as W;
  const dir = scratch();
  cpSync(new URL(`storage-${name}`, fixtures), dir, { recursive: true });
  mock.timers.enable({ apis: ['Date'], now: written.time });
  t.after(() => mock.timers.reset());
  return { written, dir };
}

/** Has a release write its records anew, since those of a relay expire, and then starts the current relay on its data. */
async function upgraded<W>(t: TestContext, commit: string, write: Writer<W>, moreFlags: string[] = []) {
  const service = await PushService.start();
  t.after(() => service.close());
  const dir = scratch();
  const old = await startReleasedRelay(commit, [...pushFlags(service), ...moreFlags]);
  const written = await write(await loadFullSDK(commit), old, service, dir);
  const relay = await old.upgrade();
  t.after(() => closeClients().then(() => relay.stop()));
  return { written, dir, relay, service };
}

async function firstMessage(chat: Chat, cursor?: string): Promise<Message> {
  for await (const message of chat.read(cursor, AbortSignal.timeout(60_000))) return message;
  assert.fail('the chat has ended');
}

/** Returns the entries of the device log that a client has yet to take. */
async function takeCopies(client: Client): Promise<string[]> {
  const taken: DeviceLogEntry[] = [];
  new DeviceLog(client, 'copies').follow((entries) => taken.push(...entries));
  await until(() => taken.length > 0);
  return taken.map(({ data }) => new TextDecoder().decode(data));
}

for (const commit of releases) {
  test(`the records that commit ${commit} wrote open whole`, async (t) => {
    const { written, dir } = recorded<Written>(t, commit);
    const { keys } = written;
    const start = (role: Role) => resume(t, dir, role, async (options) => (await FakeRelay.start()).client(options));
    const maker = await start('maker');
    const member = await start('member');
    const waiting = await start('waiting');
    const declined = await start('declined');

    for (const { client } of [maker, member]) {
      const groups = client.groups.map((g) => [g.name, g.epoch, g.members, g.admins]);
      assert.deepEqual(groups, [[written.group, written.epoch, [keys.member], [keys.member]]]);
    }
    const group = maker.client.group(written.group);
    assert.equal(Cursor.parse(await logID(group, 'chat', false), written.cursor).toString(), written.cursor);

    const links = (await maker.links.list(group)).map(({ link, uses, used, status }) => [link.url, uses, used, status]);
    const [open, guarded, revoked] = written.links;
    assert.deepEqual(links, [[open, 2, 1, 'open'], [guarded, 1, 0, 'open'], [revoked, 1, 0, 'revoked']]);
    assert.deepEqual((await maker.links.requests()).map((r) => [r.from, r.name]), [[keys.waiting, 'Waiting']]);
    assert.deepEqual((await waiting.links.pending()).map((p) => [p.link.url, p.error]), [[guarded, undefined]]);
    assert.deepEqual((await declined.links.pending()).map((p) => [p.link.url, p.error?.reason]), [[guarded, 'declined']]);

    fakeUser('granted');
    const { logs, muted } = await pushState(member.client, fakeRegistration(() => assert.fail()).registration);
    assert.deepEqual([logs, muted], [[{ group: written.group, name: 'chat' }], [keys.declined]]);

    const ref = parseRef(written.file.ref);
    assert.deepEqual([ref.relay, ref.size], [written.relay, attachment.length]);
    assert.deepEqual([ref.token, ref.expires], [written.file.token, written.file.expires]);
    assert.equal((await parseRecoveryKey(written.recoveryKey)).key, keys.member);
    assert.deepEqual([maker, member, waiting, declined].flatMap((p) => p.errors), []);
  });

  test(`clients and a relay of ${commit} go on after an upgrade`, async (t) => {
    const { written, dir, relay, service } = await upgraded(t, commit, writeRecords);
    const start = (role: Role) => resume(t, dir, role, (options) => idleClient(relay, options));

    const maker = await start('maker');
    const group = maker.client.group(written.group);
    const chat = await openLog(maker.client, group, 'chat');
    assert.deepEqual(await readAll(chat, written.cursor), ['three']);
    const file = await openFile(maker.client, written.file.ref);
    assert.deepEqual([file.name, file.type, await (await file.blob()).text()], ['a.txt', 'text/plain', attachment]);

    // The absent member's worker opens a push with the stored subscription and keys.
    service.pushes.length = 0;
    await chat.append('four');
    await until(() => service.pushes.length > 0);
    const storage = await FileStorage.open(join(dir, 'member'));
    const shown = await fakeWorker(storage).push(service.pushes[0]!.plaintext);
    await storage.close();
    assert.equal(shown.body, 'four');

    const waiting = await start('waiting');
    const [pending] = await waiting.links.pending();
    await maker.links.approve(group, written.keys.waiting);
    const history = ['one', 'two', 'three', 'four'];
    assert.deepEqual(await readAll(await openLog(waiting.client, await pending!.wait(), 'chat')), history);
    const newcomer = new Links(await newClient(relay));
    assert.equal((await (await newcomer.join(written.links[0]!)).wait()).name, written.group);

    const recovered = await newClient(relay, { identity: await parseRecoveryKey(written.recoveryKey), acceptGroup: () => true });
    await until(() => recovered.groups.length > 0);
    assert.deepEqual(await readAll(await openLog(recovered, recovered.groups[0]!, 'chat')), history);
    assert.deepEqual([maker.errors, waiting.errors], [[], []]);
  });
}

for (const commit of releasesFrom('d6342203')) {
  test(`the records that devices of ${commit} wrote open whole`, async (t) => {
    const { written, dir } = recorded<WrittenByDevices>(t, `devices-${commit}`);
    const relay = await FakeRelay.start({
      // A shared device waits for the capabilities, which say that there is no record for its former cards.
      onFrame: (f, conn) => (requestIn(f).t === 'capabilities' ? conn.respond(f, {}) : undefined),
    });
    const start = (device: Device) => resume(t, dir, device, (options) => relay.client({ ...options, sharedIdentity: true }));
    const phone = await start('phone');
    const laptop = await start('laptop');

    const kinds = [
      { device: phone, names: ['devicecursor', 'lasting', 'pushdevice', 'pushgroup', 'pushschedule', 'record'] },
      { device: laptop, names: ['mapchange', 'pushlists'] },
    ];
    for (const { device, names } of kinds) {
      const records = new Records(device.storage, assert.ifError);
      for (const name of names) assert.notDeepEqual(await records.list(`${name}/`), [], name);
    }

    assert.deepEqual((await phone.client.records.cached()).get('note'), utf8('noted'));
    const map = await SharedMap.open(phone.client, 'settings');
    assert.deepEqual([map.get('theme'), map.isDeleted('deleted')], [{ dark: true }, true]);
    assert.deepEqual(phone.client.groups.map((g) => g.name), [written.group]);
    assert.equal(passOf(written.link), written.pass);

    const connect = connectWhenNeeded({ url: () => assert.fail('the worker has stored the keys') });
    const { registration } = fakeRegistration(() => assert.fail());
    assert.deepEqual(await runWorker(handlePush, { storage: phone.storage, connect }, registration, written.push), ['pushed']);
    const schedule = await Schedule.load(phone.storage, phone.client.key, {});
    assert.deepEqual([schedule.isDue, schedule.isIdle], [false, false]);
    assert.deepEqual([phone.errors, laptop.errors], [[], []]);
  });

  test(`devices, a guest and a private relay of ${commit} go on after an upgrade`, async (t) => {
    const { written, dir, relay, service } = await upgraded(t, commit, writeDeviceRecords, guestFlags());
    const identity = await parseRecoveryKey(written.recoveryKeys.owner);
    const shared = { identity, token, sharedIdentity: true, acceptGroup: () => true };
    const start = (device: Device) => resume(t, dir, device, (options) => idleClient(relay, { ...shared, ...options }));

    // A new device finds everything at the relay, with nobody else online.
    const tablet = idleClient(relay, shared);
    const links = new Links(tablet);
    const letters = collect(tablet, 'message');
    const errors = collect(tablet, 'error');
    await tablet.connect();
    const accepted = await tablet.acceptedGroups();
    assert.equal(accepted.find(({ alias }) => alias === 'home')?.group.name, written.group);
    assert.deepEqual(await tablet.records.read('note'), utf8('noted'));
    const map = await SharedMap.open(tablet, 'settings');
    assert.deepEqual([map.get('theme'), map.isDeleted('deleted')], [{ dark: true }, true]);
    assert.deepEqual(await takeCopies(tablet), ['taken', 'not taken']);
    await until(() => letters.length > 0);
    assert.equal(letters[0]!.text, 'to the former card');

    const group = tablet.group(written.group);
    const chat = await openChat(tablet, group);
    const first = await firstMessage(chat);
    assert.deepEqual([first.name, first.title, first.text], ['Ann', 'Family', 'one']);
    const posted = await firstMessage(chat, written.cursor);
    assert.deepEqual([posted.name, posted.file?.name], ['Guest', 'a.txt']);
    assert.equal(await chat.delete(posted), true, "the owner can erase the guest's file");
    assert.deepEqual((await links.list(group)).map(({ link, uses, used }) => [link.url, uses, used]), [[written.link, 2, 1]]);

    // The laptop sends what it has changed offline, and the phone continues where it was.
    const laptop = await start('laptop');
    await SharedMap.open(laptop.client, 'settings');
    await until(() => map.get('unsent') === true);
    await resumePush(laptop.client, fakeRegistration(() => assert.fail()).registration);
    const phone = await start('phone');
    assert.deepEqual(await takeCopies(phone.client), ['not taken']);
    const browser = fakeRegistration((key) => service.subscribe(key));
    await resumePush(phone.client, browser.registration);
    assert.deepEqual([errors, laptop.errors, phone.errors], [[], [], []]);
    tablet.disconnect();
    await laptop.client.close();
    await phone.client.close();

    // The phone has kept its id, so its new subscription has replaced the earlier one.
    const guest = await newClient(relay, { identity: await parseRecoveryKey(written.recoveryKeys.guest) });
    const friend = await newClient(relay, { token });
    const push = await pushOf(service, async () => {
      await guest.send(identity.key, 'muted', { until: 'stored' });
      await friend.send(identity.key, 'not muted', { until: 'stored' });
    });
    assert.equal((await fakeWorker(phone.storage).push(push)).body, 'not muted');
    assert.deepEqual(service.pushes.map(({ endpoint }) => endpoint), [browser.endpoint()]);

    // A device that has not made the link admits the holder of its pass.
    const newcomer = new Links(await newClient(relay, { token: written.pass }));
    const request = await newcomer.join(written.link);
    await tablet.connect();
    assert.equal((await request.wait(AbortSignal.timeout(60_000))).name, written.group);
  });
}

/** Repeats the letters that the consumer has handled, and returns the text and deadline of all that reach its listener. */
async function consume(producer: Client, consumer: Client) {
  const letters = collect(consumer, 'message');
  await producer.sendBatch([...handledLetters(consumer.key), { to: consumer.key, body: 'end' }]);
  await until(() => letters.at(-1)?.text === 'end');
  return letters.slice(0, -1).map(({ text, deadline }) => [text, deadline?.getTime()]);
}

for (const commit of releasesFrom('fa4b8bfe')) {
  test(`the batches and deadlines that ${commit} wrote open whole`, async (t) => {
    const { written, dir } = recorded<WrittenInBatches>(t, `batches-${commit}`);
    const { early, late } = written.deadlines;
    mock.timers.setTime(early);
    const relay = await FakeRelay.start();
    const consumer = await resume(t, dir, 'consumer', (options) => relay.client(options));
    const toConsumer = await relay.conn();
    toConsumer.respond(await toConsumer.request('capabilities'), {}); // letters with a deadline wait for this answer
    relay.behave.onFrame = (frame, conn) => {
      if (requestIn(frame).t === 'capabilities') conn.respond(frame, {});
      if (!isLetter(frame.type)) return;
      toConsumer.send(frame.type, frame);
      conn.receipt(frame.id, ReceiptStatus.handed);
    };
    const refused: unknown[] = [];
    const producer = await resume(t, dir, 'producer', async (options) => {
      const client = await relay.client(options);
      client.on('refused', ({ id, error }) => refused.push([id, error.detail]));
      return client;
    });

    const letters = await consume(producer.client, consumer.client);
    assert.deepEqual(letters, [['first', undefined], ['third', undefined], ['single', late]]);
    assert.deepEqual(refused, [[written.urgentID, 'deadline']]);
    assert.deepEqual(consumer.client.groups.map((g) => [g.name, g.readOnly, g.canWrite]), [[written.group, true, false]]);
    assert.deepEqual([producer.errors, consumer.errors], [[], []]);
  });

  test(`batches, deadlines and a signed move of ${commit} outlast an upgrade`, async (t) => {
    const { written, dir, relay } = await upgraded(t, commit, writeBatchRecords);
    const { early, late } = written.deadlines;
    const start = (party: Party) => resume(t, dir, party, (options) => idleClient(relay, options));
    const consumer = await start('consumer');
    const producer = await start('producer');
    assert.deepEqual(await consume(producer.client, consumer.client), [
      ['at the relay', late], ['first', undefined], ['urgent', early], ['third', undefined], ['single', late],
    ]);

    const group = consumer.client.group(written.group);
    const chat = await openChat(consumer.client, group);
    const { messages } = await chat.latest(10);
    assert.deepEqual(messages.map(({ text }) => text), ['before the move']);
    assert.deepEqual(chat.title, written.title);
    assert.deepEqual([group.moved?.url, group.moved?.relayKey], [written.move.url, written.move.relayKey]);
    assert.deepEqual([producer.errors, consumer.errors], [[], []]);
  });
}

for (const commit of releasesFrom('0536fc56')) {
  test(`the record of a move that ${commit} wrote opens whole`, async (t) => {
    const { written, dir } = recorded<WrittenByMove>(t, `moves-${commit}`);
    chmodSync(join(dir, 'mover'), 0o700);
    const storage = await FileStorage.open(join(dir, 'mover'));
    t.after(() => storage.close());
    const taken = { version: 1, serial: written.serial, members: [written.keys.kept, written.keys.removed].toSorted() };
    const moves = await new Records(storage, assert.ifError).list('move/');
    assert.deepEqual(moves, [[`move/${written.group}/${written.formerRelay}`, taken]]);
  });

  test(`announcing a move of ${commit} after an upgrade spares those who have joined at the new relay`, async (t) => {
    const dir = scratch();
    const oldFormer = await startReleasedRelay(commit);
    const oldDestination = await startReleasedRelay(commit);
    const written = await writeMoveRecords(await loadFullSDK(commit), oldFormer, oldDestination, dir);
    const former = await oldFormer.upgrade();
    const destination = await oldDestination.upgrade();
    t.after(() => closeClients().then(() => Promise.all([former.stop(), destination.stop()])));

    const { kept, removed, newcomer } = written.keys;
    const mover = await resume(t, dir, 'mover', (options) => idleClient(destination, options));
    const atFormer = await newClient(former, { identity: (await loadIdentity(mover.storage))! });
    const group = mover.client.group(written.group);
    assert.deepEqual(await mover.client.announceMove(group, atFormer, destination.url), [removed]);
    assert.deepEqual(group.members.toSorted(), [kept, newcomer].toSorted());
    assert.deepEqual(mover.errors, []);
  });
}

/** Starts a worker of a pool, and returns it with the body and the attempt of each job that it has run. */
async function startWorker(relay: Relay, { recoveryKeys, producer }: WrittenWithPools) {
  const worker = idleClient(relay, { identity: await parseRecoveryKey(recoveryKeys.pool), pool: true });
  const runs: [string, number][] = [];
  const service = new Service(worker, allow(producer));
  service.handle('work', ({ text, attempt, headers }) => {
    assert.deepEqual({ ...headers }, jobHeaders);
    runs.push([text, attempt]);
  });
  service.run();
  await worker.connect();
  return { worker, runs };
}

for (const commit of releasesFrom('68a70bdd')) {
  test(`the letters and the job that ${commit} has queued with letter keys open whole`, async (t) => {
    const { written, dir } = recorded<WrittenWithPools>(t, `pools-${commit}`);
    const relay = await FakeRelay.start();
    const reader = await resume(t, dir, 'reader', (options) => relay.client(options));
    const letters = collect(reader.client, 'message');
    const toReader = await relay.conn();
    relay.behave.onFrame = (frame, conn) => {
      if (!isLetter(frame.type)) return;
      toReader.send(frame.type, frame);
      conn.receipt(frame.id, ReceiptStatus.handed);
    };
    const producer = await resume(t, dir, 'producer', (options) => relay.client(options));

    await until(() => letters.length === 3);
    assert.deepEqual(letters.slice(0, 2).map(({ text }) => text), ['first in the outbox', 'second in the outbox']);
    const job = parse(letters[2]!)!;
    assert.deepEqual([job.from, job.subject, { ...job.headers }, job.text], [written.producer, 'work', jobHeaders, 'queued']);
    assert.deepEqual([producer.errors, reader.errors], [[], []]);
  });

  test(`a pool, letters with letter keys and a former card of ${commit} outlast an upgrade`, async (t) => {
    const { written, dir, relay } = await upgraded(t, commit, writePoolRecords);
    const start = (peer: Peer) => resume(t, dir, peer, (options) => idleClient(relay, options));

    // The producer empties its outbox, and is gone before anybody could ask it to seal a letter again.
    const producer = await start('producer');
    await producer.client.shutdown();
    const reader = await start('reader');
    const letters = collect(reader.client, 'message');
    await until(() => letters.length === 5);
    assert.deepEqual(letters.slice(0, 4).map(({ text }) => text), [
      'first at the relay', 'second at the relay', 'first in the outbox', 'second in the outbox',
    ]);

    const sharer = await parseRecoveryKey(written.recoveryKeys.sharer);
    const newDevice = await newClient(relay, { identity: sharer, sharedIdentity: true });
    const inherited = collect(newDevice, 'message');
    await until(() => inherited.length > 0);
    assert.equal(inherited[0]!.text, 'to the former card');

    const { worker, runs } = await startWorker(relay, written);
    const sender = await newClient(relay, { identity: (await loadIdentity(producer.storage))! });
    await new Service(sender).submit(worker.key, 'work', 'finished', { idempotencyKey: 'finished', until: 'read' });
    const dead: DeadLetter[] = [];
    for await (const job of deadLetters(worker)) dead.push(job);
    assert.deepEqual(dead.map(({ cause, letter }) => [cause, parse(letter!)!.text]), [['attempts', 'dead']]);
    await revive(worker, dead[0]!);
    await until(() => runs.length === 3);
    assert.deepEqual(runs.toSorted(), [['dead', 1], ['requested', 1], ['waiting', 1]], 'without the finished job');
    assert.deepEqual([producer.errors, reader.errors], [[], []]);
  });

  test(`the refused edits that ${commit} wrote open whole`, async (t) => {
    const { written, dir } = recorded<WrittenByEditors>(t, `edits-${commit}`);
    for (const editor of editors) {
      const { client } = await resume(t, dir, editor, async (options) => (await FakeRelay.start()).client(options));
      const doc = new Y.Doc();
      const provider = new SottoProvider(client, client.group(written.group), 'notes', doc);
      provider.on('error', () => undefined); // the fake relay has no logs
      t.after(() => provider.destroy());
      await until(() => provider.refused && doc.getMap('edits').size > 0);
      assert.deepEqual([doc.getMap('edits').toJSON(), client.group(written.group).canWrite], [{ [editor]: 'edited' }, true]);
      client.disconnect(); // or closing would wait for the fake relay
    }
  });

  test(`the refused edits of ${commit} wait for sendAgain after an upgrade`, async (t) => {
    const { written, dir, relay } = await upgraded(t, commit, writeRefusedEdits);
    const open = async (name: Editor) => {
      const { client } = await resume(t, dir, name, (options) => idleClient(relay, options));
      return edit(t, { client, group: client.group(written.group) });
    };
    const [first, second] = [await open('open'), await open('closed')];
    for (const { provider } of [first, second]) await assert.rejects(provider.flush(), { detail: 'read-only' });

    await first.provider.sendAgain();
    await until(() => second.doc.getMap('edits').has('open'));
    assert.equal(first.doc.getMap('edits').has('closed'), false);
    await second.provider.sendAgain();
    await until(() => first.doc.getMap('edits').has('closed'));
    assert.deepEqual(first.doc.getMap('edits').toJSON(), { open: 'edited', closed: 'edited' });
  });

  test(`a refusal that a device of ${commit} has passed on reaches the asking device after an upgrade`, async (t) => {
    const { dir, relay } = await upgraded(t, commit, writePassedRefusal);
    const { links, errors } = await resume(t, dir, 'asker', (options) => idleClient(relay, { ...options, sharedIdentity: true }));
    const [pending] = await links.pending();
    await assert.rejects(pending!.wait(AbortSignal.timeout(20_000)), { reason: 'declined' });
    assert.deepEqual(errors, []);
  });
}
