// The rules by which devices merge their chats, without a browser.

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';
import { scratch } from './kit.mjs';

const outfile = join(scratch(), 'copies.mjs');
const modules = [
  'direct/book', 'direct/chat', 'direct/deletedmessages', 'direct/earlyreceipts', 'direct/expiry',
  'devices/copies', 'devices/copyformat', 'devices/copyreader', 'devices/readmarks',
];
const contents = modules.map((name) => `export * from './${name}.ts';`).join('');
await build({ stdin: { contents, resolveDir: fileURLToPath(new URL('../src', import.meta.url)) }, bundle: true, format: 'esm', outfile });
const {
  Book, Chat, Copies, CopyReader, countAfter, decodeItem, DeletedMessages, EarlyReceipts, encodeItem, expiryOf, markOf,
} = await import(outfile);

const chat = 'ab'.repeat(32);
const bytes = (text) => new TextEncoder().encode(text);
const theirs = (id, at) => ({ id: `${chat}/${id}`, mine: false, at, kind: 'text', text: id, progress: 'received' });
const mine = (id, at, progress = 'written') => ({ ...theirs(id, at), mine: true, progress });
const copyOf = (message, after) => ({ type: 'message', chat, message, after: after && `${chat}/${after}` });

const twoDays = 2 * 86_400_000;

function memory() {
  const kept = new Map();
  return {
    get: async (name) => structuredClone(kept.get(name)), set: async (name, value) => void kept.set(name, structuredClone(value)),
    list: async () => [], delete: async (name) => void kept.delete(name),
  };
}

function device() {
  const book = new Book({ set: async () => {}, delete: async () => {}, list: async () => [] }, 'me', () => {});
  const [deleted, leftovers] = [new DeletedMessages(memory(), 'me', book), []];
  const reader = new CopyReader({
    book, deleted, onLeftover: (place) => leftovers.push(place), onMessage() {}, onRemove() {}, onProblem: assert.fail,
  });
  let count = 0;
  const takeFrom = (log, items) => reader.take(log, items.map((item) => ({ id: `${count++}`, data: bytes(encodeItem(item)) })));
  const take = (...items) => takeFrom('contacts', items);
  return { book, deleted, leftovers, take, takeFrom, texts: () => book.talk(chat).map(({ text }) => text) };
}

test('an answer stays behind its question although the clocks differ, and a second copy adds nothing', async () => {
  const { book, take, texts } = device();
  await take(copyOf(mine('question', 5000)), copyOf(theirs('answer', 1000), 'question'), copyOf(theirs('old', 10)));
  await take(copyOf(theirs('answer', 1000), 'question'));
  assert.deepEqual(texts(), ['old', 'question', 'answer']);
  assert.deepEqual([book.get(chat).unread, book.talk(chat)[2].copyPlaces], [2, 'contacts/1 contacts/3']);
});

test('the state of a message ends the same in any order, and an earlier attempt does not undo a later one', async () => {
  const states = [{ progress: 'stored' }, { progress: 'failed', note: 'expired' }, { progress: 'stored', attempt: 1 }];
  for (const order of ['012', '021', '102', '120', '201', '210']) {
    const { book, take } = device();
    await take(copyOf(mine('m', 1)), ...[...order].map((i) => ({ type: 'state', chat, id: `${chat}/m`, state: states[i] })));
    const [{ progress, attempt, note }] = book.talk(chat);
    assert.deepEqual([progress, attempt, note], ['stored', 1, undefined], order);
  }
});

test('deletions remove what is unread too, and a copy that comes late is erased instead of shown', async () => {
  const { book, deleted, leftovers, take, texts } = device();
  await take(...['a', 'b', 'c'].map((id, i) => copyOf(theirs(id, i))), { type: 'delete', chat, id: `${chat}/c` });
  assert.deepEqual([texts(), book.get(chat).unread], [['a', 'b'], 2]);
  deleted.add(`${chat}/late`);
  await take(copyOf(theirs('late', 9)), { type: 'clear', chat, until: 0 });
  assert.deepEqual([texts(), leftovers], [['b'], ['contacts/4']]);
  await take({ type: 'clear', chat, until: 1 });
  assert.equal(book.get(chat), undefined);
});

test('what another device has taken is kept whole, even if its sender is not a contact here', async () => {
  for (const log of ['contacts', 'strangers']) {
    const { book, takeFrom } = device();
    await takeFrom(log, Array.from({ length: 300 }, (_, i) => copyOf(theirs(`${i}`, i))));
    assert.equal(book.talk(chat).length, 300);
  }
});

test('a read position is found by its message, and otherwise by its time', () => {
  const messages = [theirs('first message', 30), theirs('second message', 10), theirs('third message', 20)];
  assert.deepEqual(messages.map((message) => countAfter(messages, markOf(message))), [2, 1, 0]);
  assert.deepEqual([5, 15, 40].map((at) => countAfter(messages, [0, at])), [3, 1, 0]);
});

test('a read position tells files apart, although the ids of one sender’s transfers end alike', () => {
  const files = [1, 2].map((n) => theirs(`${n}01020304616e6577`, n));
  assert.equal(countAfter(files, markOf(files[0])), 1);
});

test('texts that a photo has overtaken stay unread when it has been read, on every device', async () => {
  const [phone, laptop] = [device(), device()];
  await phone.book.put(chat, { ...theirs('photo', 3), kind: 'file', progress: 'done' });
  const mark = markOf(phone.book.incoming(chat)[0]);
  for (const text of [theirs('one', 1), theirs('two', 2)]) await phone.book.put(chat, text);
  await laptop.take(...phone.book.talk(chat).map((entry) => copyOf(entry)));
  for (const { book, texts } of [phone, laptop]) {
    assert.deepEqual([texts(), countAfter(book.incoming(chat), mark)], [['one', 'two', 'photo'], 2]);
  }
});

test('only a stored message expires, and not if its recipient has written while it waited', () => {
  const stored = { ...mine('m', 0, 'stored'), storedAt: 100 };
  const expiry = (entry, ...others) => expiryOf(entry, [entry, ...others], 50);
  assert.deepEqual([expiry(stored), expiry(stored, theirs('before', 90), theirs('after', 160))], [150, 150]);
  assert.deepEqual([expiry(stored, theirs('meanwhile', 120)), expiry(mine('m', 0, 'read'))], [Infinity, Infinity]);
  assert.equal(expiry({ ...stored, signed: true }), Infinity);
});

test('a lifetime starts at the relay, also if the receipt comes before the browser has stored the letter', async () => {
  const { book } = device();
  const client = { connected: true, send: async () => ({ id: 'letter', to: chat, status: 'stored' }) };
  const entry = { ...mine('m', 0, 'failed'), storedAt: 100 };
  await book.put(chat, entry);
  const sentAt = Date.now();
  await new Chat({ book, client: () => client }).retry(chat, entry);
  await new Promise(setImmediate);
  assert.equal(entry.progress, 'stored');
  assert.ok(expiryOf(entry, [entry], 50) >= sentAt + 50);
});

test('an item with any field replaced is refused, or can be applied', async () => {
  const file = { ...theirs('f', 1), kind: 'file', progress: 'done', size: 3 };
  const valid = [copyOf(file, 'a'), { type: 'state', chat, id: 'x', state: { progress: 'read' } }, { type: 'clear', chat, until: 1 }];
  valid.push({ type: 'delete', chat, id: 'x', asked: 1 });
  const wrong = [undefined, null, 7, 1e300, '', 'sending', '__proto__', [], {}, true];
  const variants = (value) => (typeof value !== 'object' ? wrong : [...wrong, ...Object.keys(value).flatMap((name) =>
    variants(value[name]).map((field) => ({ ...value, [name]: field })))]);
  let accepted = 0;
  for (const item of valid.flatMap((original) => variants({ version: 1, ...original }))) {
    const decoded = decodeItem(bytes(JSON.stringify(item) ?? ''));
    if (decoded === undefined) continue;
    accepted++;
    const { book, take } = device();
    await take(decoded);
    for (const entry of book.talk(chat)) assert.ok(new Date(entry.at).toISOString() && typeof entry.text === 'string');
  }
  assert.ok(accepted > 10);
  assert.equal(decodeItem(bytes(JSON.stringify({ ...valid[2], version: 2 }))), undefined);
});

test('a stranger’s deletions are bounded, and do not displace a contact’s', async () => {
  const { book } = device();
  await book.add(chat, 'Ann');
  const copies = new Copies({ storage: { set: async () => {} }, self: 'me', book });
  await copies.withdraw(chat, `${chat}/early`);
  for (let n = 0; n < 1000; n++) await copies.withdraw('eve', `eve/${n}`);
  assert.deepEqual([`${chat}/early`, 'eve/0', 'eve/999'].map((id) => copies.isDeleted({ id, at: 1 })), [true, false, true]);
});

test('a device judges another’s deletion by the age of the message, whichever it reads first', async () => {
  const message = copyOf(theirs('m', 5));
  for (const [asked, isKept] of [[5 + twoDays, false], [6 + twoDays, true]]) {
    const request = { type: 'delete', chat, id: `${chat}/m`, asked };
    for (const items of [[message, request], [request, message], [request, message, request]]) {
      const { take, texts } = device();
      await take(...items);
      assert.deepEqual(texts().map((text) => text.slice(0, 16)), isKept ? ['m', '[Asked to delete'] : []);
    }
  }
});

test('deletions outlast a visit with their times, and those of earlier releases apply to any message', async () => {
  const storage = memory();
  await storage.set('demo/withdrawn-v1/me', ['earlier']);
  const [first, second] = [1, 2].map(() => new DeletedMessages(storage, 'me', device().book));
  await first.load();
  await first.store('timed', 10 + twoDays);
  await second.load();
  assert.deepEqual([['earlier', 1], ['timed', 10], ['timed', 9]].map(([id, at]) => second.has({ id, at })), [true, true, false]);
});

test('a letter or an offer with the id of an old message does not replace it', async () => {
  const { book } = device();
  await book.add(chat, 'Ann');
  await book.put(chat, theirs('old', 1));
  const client = { acknowledgeAfter: (_, work) => work };
  const page = new Chat({ book, copies: new Copies({ book }), client: () => client });
  const letter = { from: chat, id: 'old', time: new Date(), protection: 'sealed', bytes: bytes('new'), text: 'new', name: 'new.png' };
  for (const type of ['text', 'file']) await page.receive({ ...letter, type });
  assert.equal(await page.offers.offered({ ...letter, transfer: 'old', size: 1e9 }), false);
  await page.offers.file({ from: chat, transfer: 'old', error: new Error('cancelled') });
  assert.deepEqual(book.talk(chat), [theirs('old', 1)]);
});

test('the receipts of another device’s messages outlast a visit and a stranger’s flood', async () => {
  const storage = memory();
  const [first, second] = [1, 2].map(() => new EarlyReceipts(storage, 'me', (key) => key === chat, assert.fail));
  first.add({ to: chat, id: 'by the phone', status: 'read' });
  for (const status of ['written', 'read']) first.add({ to: chat, id: 'a move in a game', status });
  for (let n = 0; n < 2000; n++) first.add({ to: 'eve', id: `${n}`, status: 'read' });
  await new Promise(setImmediate);
  await second.load();
  const found = [[chat, 'by the phone'], [chat, 'a move in a game'], ['eve', '0'], ['eve', '1999']].map((key) => second.take(...key));
  assert.deepEqual(found.map((receipt) => receipt?.status), ['read', undefined, undefined, 'read']);
});

test("the copy of an unsigned letter stays out of a contact's conversation, also if an earlier release has made it", () => {
  const chatFor = (note) => decodeItem(bytes(encodeItem(copyOf({ ...theirs('a', 1), note })))).chat;
  const chats = ['clear', 'unsigned', 'signed'].map((protection) => chatFor(`not sealed (${protection}): relays could read it`));
  assert.deepEqual(chats, ['0'.repeat(64), '0'.repeat(64), chat]);
});
