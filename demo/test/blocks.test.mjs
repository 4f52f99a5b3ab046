// Long chats, which are stored in blocks, without a browser.

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { afterEach, beforeEach, mock, test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';
import { scratch } from './kit.mjs';

const outfile = join(scratch(), 'blocks.mjs');
const modules = ['direct/book', 'devices/copyformat', 'devices/copyreader', 'devices/copywriter', 'direct/deletedmessages'];
const contents = modules.map((name) => `export * from './${name}.ts';`).join('');
const resolveDir = fileURLToPath(new URL('../src', import.meta.url));
await build({ stdin: { contents, resolveDir }, bundle: true, format: 'esm', outfile });
const { Book, CopyReader, CopyWriter, DeletedMessages, encodeItem } = await import(outfile);

const chat = 'ab'.repeat(32);
const idOf = (n) => `${chat}/${n}`;
const message = (n) => ({ id: idOf(n), mine: false, at: n, kind: 'text', text: `<${n}>`, progress: 'received' });
const messages = (from, to) => Array.from({ length: to - from }, (_, i) => message(from + i));
const copyOf = (entry) => ({ type: 'message', chat, message: entry });
const textsOf = (entries) => entries.map(({ text }) => text);
const passTime = () => mock.timers.tick(10_000);

beforeEach(() => mock.timers.enable({ apis: ['setTimeout'] }));
afterEach(() => mock.timers.reset());

/** A storage that fails once it has taken `writesLeft` writes. */
class Disk {
  values = new Map();
  writesLeft = Infinity;
  blocksRead = 0;

  async get(name) {
    if (name.startsWith('demo/block/')) this.blocksRead++;
    const value = structuredClone(this.values.get(name));
    await nextTurn();
    return value;
  }

  async list(prefix) {
    return structuredClone([...this.values].filter(([name]) => name.startsWith(prefix)));
  }

  async set(name, value) {
    if (this.writesLeft-- <= 0) throw new Error('the disk has failed');
    if (value === undefined) this.values.delete(name);
    else this.values.set(name, structuredClone(value));
    await nextTurn();
  }

  delete(name) {
    return this.set(name, undefined);
  }
}

/** Returns a storage with a chat as all releases have stored it. */
function releasedDisk(entries, unread = 0) {
  const disk = new Disk();
  disk.values.set(`demo/contact/me/${chat}`, { key: chat, name: 'Ann', known: true, unread, last: 1 });
  disk.values.set(`demo/talk/me/${chat}`, entries);
  return disk;
}

async function open(disk) {
  const book = new Book(disk, 'me', () => {});
  await book.loadContacts();
  await book.loadTalks();
  return book;
}

async function diskWithBlocks(entries, unread = 0) {
  const disk = releasedDisk(entries, unread);
  await (await open(disk)).save(chat);
  return disk;
}

function take(book, items) {
  const deleted = new DeletedMessages(undefined, 'me', book);
  const reader = new CopyReader({ book, deleted, onLeftover() {}, onMessage() {}, onRemove() {}, onProblem: assert.fail });
  return reader.take('contacts', items.map((item) => ({ id: 'place', data: new TextEncoder().encode(encodeItem(item)) })));
}

test('a long chat opens and takes a message without reading a block, and pages bring all of it', async () => {
  const disk = await diskWithBlocks(messages(0, 5000));
  const book = await open(disk);
  await book.put(chat, message(5000));
  assert.equal(disk.blocksRead, 0);

  book.setView({ key: chat, isScrolledUp: () => true });
  for (let page = 0; page < 24; page++) {
    await book.loadEarlier(chat);
    passTime();
  }
  assert.deepEqual(book.pages(chat).latest, messages(0, 5001));
  book.setView(undefined);
  passTime();
  assert.equal(book.talk(chat).length, 201);
});

test('unread and unsent messages are loaded however old they are, and the view has no gap', async () => {
  const unsent = { ...message(0), mine: true, progress: 'sending', held: 'text' };
  const book = await open(await diskWithBlocks([unsent, ...messages(1, 2000)], 500));
  passTime();
  assert.deepEqual(book.talk(chat)[0], unsent);
  assert.deepEqual(book.pages(chat).latest, messages(1400, 2000));
});

test('a receipt finds an old message in one block, with its file', async () => {
  const photo = { ...message(0), mine: true, kind: 'file', progress: 'stored', sentAs: 'letter' };
  const disk = releasedDisk([photo, ...messages(1, 2000)]);
  disk.values.set(`demo/file/me/${photo.id}`, { version: 2, blob: new Blob(['picture']) });
  await (await open(disk)).save(chat);
  const book = await open(disk);
  assert.equal(book.files.size, 0);
  assert.deepEqual(await book.find(chat, 'letter'), photo);
  assert.equal(await book.files.get(photo.id).text(), 'picture');
  assert.equal(disk.blocksRead, 1);

  await (await open(disk)).remove(chat);
  assert.deepEqual([...disk.values.keys()], []);
});

test('a write that ends after any step loses nothing, and leaves nothing of a deleted message', async () => {
  for (let steps = 0, isDone = false; !isDone; steps++) {
    const disk = await diskWithBlocks(messages(0, 700));
    const book = await open(disk);
    const items = [{ type: 'delete', chat, id: idOf(0) }, ...messages(700, 1000).map(copyOf)];
    disk.writesLeft = steps;
    isDone = await take(book, items).then(() => true, () => false);
    book.close();

    disk.writesLeft = Infinity;
    const next = await open(disk);
    await take(next, items); // the log repeats what was not taken
    assert.deepEqual(textsOf(await next.all(chat)), textsOf(messages(1, 1000)), `after ${steps} steps`);
    assert.ok(!JSON.stringify([...disk.values]).includes('<0>'), `after ${steps} steps`);
  }
});

test('a damaged block is reported and kept, and the rest of the chat works', async () => {
  const disk = await diskWithBlocks(messages(0, 800));
  const name = `demo/block/me/${chat}/2`;
  disk.values.set(name, '[{"id":');
  const book = await open(disk);
  await book.all(chat);
  await take(book, messages(800, 1000).map(copyOf));
  assert.deepEqual(textsOf(book.pages(chat).latest), textsOf([...messages(0, 200), ...messages(400, 1000)]));
  assert.ok(book.pages(chat).isDamaged);
  assert.equal(disk.values.get(name), '[{"id":');
});

test('a letter does not cut a recovered history whose contact has not arrived yet', async () => {
  const book = await open(new Disk());
  await take(book, messages(0, 1500).map(copyOf));
  await book.put(chat, message(1500));
  assert.equal((await book.all(chat)).length, 1501);
});

test('a history is copied for a second device from its start', async () => {
  const book = await open(await diskWithBlocks(messages(0, 1000)));
  book.isCopied = true;
  const copied = [];
  const append = async (item) => {
    copied.push(JSON.parse(item).message.text);
    passTime();
  };
  new CopyWriter({}, { contacts: { append } }, book, assert.fail).look(chat);
  for (let turn = 0; turn < 100; turn++) await nextTurn();
  assert.deepEqual(copied, textsOf(messages(0, 1000)));
});

test('a chat equals a plain list after random changes, failed writes and reloads', async (t) => {
  let state = Number(process.env.SEED ?? 1 + Math.floor(Math.random() * 2 ** 30));
  t.diagnostic(`SEED=${state}`);
  const random = (limit) => (state = (state * 48271) % (2 ** 31 - 1)) % limit;
  const model = new Map(messages(5000, 5500).map((entry) => [entry.at, entry.text]));
  const disk = releasedDisk(messages(5000, 5500));
  let book = await open(disk);
  let clock = 10_000;
  const anyTime = () => [...model.keys()][random(model.size)];
  const add = (entries) => {
    for (const { at, text } of entries) if (!model.has(at)) model.set(at, text);
    return entries;
  };
  const actions = [
    () => Promise.all(add(messages(clock, (clock += random(100)))).map((entry) => book.put(chat, entry))),
    (from = random(6000)) => take(book, add(messages(from, from + random(200))).map(copyOf)),
    (at = anyTime()) => book.put(chat, { ...message(at), text: model.get(at) }),
    (at = anyTime()) => {
      model.set(at, `changed at ${clock}`);
      return book.change(chat, idOf(at), () => ({ text: model.get(at) }));
    },
    (from = anyTime()) => {
      const gone = messages(from, from + random(Math.min(model.size, 250)));
      for (const { at } of gone) model.delete(at);
      return take(book, gone.map(({ id }) => ({ type: 'delete', chat, id })));
    },
    () => book.seen(chat),
    async () => (book = await open(disk)),
  ];
  for (let step = 0; step < 150; step++) {
    if (random(4) === 0) disk.writesLeft = random(6);
    const action = actions[random(actions.length)]();
    const ticking = nextTurn().then(passTime);
    await action.catch((err) => assert.equal(err.message, 'the disk has failed'));
    await ticking;
    const hasFailed = disk.writesLeft < 0;
    disk.writesLeft = Infinity;
    passTime();
    if (hasFailed) await book.save(chat);
  }
  const wanted = [...model].sort(([a], [b]) => a - b).map(([, text]) => text);
  assert.deepEqual(textsOf(await (await open(disk)).all(chat)), wanted);
});
