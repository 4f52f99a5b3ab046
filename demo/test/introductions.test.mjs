// How people are named, how contacts without a name get one, and the wait for the contacts, without a browser.

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { setImmediate as settle } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';
import { scratch } from './kit.mjs';

const outfile = join(scratch(), 'people.mjs');
const modules = [
  'direct/book', 'devices/choices', 'games/table', 'people/introductions', 'notifications/notices', 'people/people',
  '../../sdk/js/src/store/storage',
];
const contents = modules.map((name) => `export * from './${name}.ts';`).join('');
const resolveDir = fileURLToPath(new URL('../src', import.meta.url));
await build({ stdin: { contents, resolveDir }, outfile, format: 'esm', bundle: true });
const { Book, Choices, groupNotice, Introductions, isPlay, MemoryStorage, People } = await import(outfile);

const [annKey, benKey, eveKey] = ['a', 'b', 'e'].map((digit) => digit.repeat(64));

/** Returns the parts of a page. Its letters collect in `sent`. */
function pageOf(self, name, storage = new MemoryStorage()) {
  const page = { self, storage, records: [], sent: [], peerHasFlag: true };
  const client = {
    connected: true,
    fetchesFiles: async () => page.peerHasFlag,
    send: async (_, { json }) => page.sent.push(json),
  };
  page.book = new Book(storage, self, () => {});
  page.groups = { name, options: { self }, list: () => page.records.map((record) => ({ record })) };
  page.people = new People(page.book, page.groups, { has: async () => false }, assert.ifError);
  page.introductions = new Introductions({
    storage, self, people: page.people, client: () => client, ownName: () => page.groups.name,
    contactsArrived: async () => {}, onError: assert.ifError,
  });
  return page;
}

async function check(page) {
  page.introductions.check();
  await settle();
}

async function deliver(from, to) {
  await check(from);
  for (const letter of from.sent.splice(0)) {
    assert.ok(isPlay(letter) && letter.left, 'a released page would show or answer it');
    await to.introductions.take(from.self, letter);
  }
}

/** Opens the shared map on a client whose relay answers with `read`. */
async function share(page, read) {
  const choices = new Choices({
    ...page, blocks: { names: async () => [] }, requests: {}, isShared: () => true, onError: assert.ifError,
  });
  page.groups.adoptName = async () => {};
  await choices.listen({
    key: page.self, on() {}, records: { read },
    logPort: { retry() {}, storage: page.storage, stopped: () => new Error('it uploads nothing') },
    recordTable: { load() {}, use() {}, onChange() {}, merges: new Map(), cached: () => new Uint8Array(0) },
  });
  return choices;
}

test('a member goes by its name without being a contact, and a former one is a stranger', () => {
  const { people, records } = pageOf(annKey, 'Ann');
  records.push({ title: 'Family', names: { [benKey]: 'Ben', [eveKey]: 'Eve' }, members: [annKey, benKey] });
  assert.deepEqual(people.get(benKey), { key: benKey, name: 'Ben', label: 'Ben', known: false, group: 'Family' });
  assert.deepEqual(people.get(eveKey), { key: eveKey, name: 'Eve', label: 'Eve (stranger)', known: false });
});

test('a member cannot pass for the user, or for a contact under either of its names', async () => {
  const { people, records, book } = pageOf(annKey, 'Ann');
  await book.add(benKey, 'Dad');
  records.push({ title: 'Club', names: {} }, { title: 'Family', names: { [benKey]: 'Ben' } });
  for (const name of ['You', 'ANN', 'Ben', 'Dad']) {
    records[0].names[eveKey] = name;
    assert.equal(people.label(eveKey), `Contact eeeeee: ${name}`);
  }
  assert.equal(groupNotice('id', records[0], eveKey, 'hi', book.list()).body, 'Dad eeeeee…eeee: hi');
});

test('a group names a contact that has no name, and no other', async () => {
  const ann = pageOf(annKey, 'Ann');
  await ann.book.add(benKey, 'Contact bbbbbb');
  await ann.book.add(eveKey, 'Aunt');
  ann.records.push({ title: 'Family', names: { [benKey]: 'Ben', [eveKey]: 'Eve' } });
  await check(ann);
  ann.people.learn(eveKey, 'Eve');
  assert.deepEqual([ann.book.get(benKey).name, ann.book.get(eveKey).name, ann.sent], ['Ben', 'Aunt', []]);
});

test('without a group, a contact is asked once, and answers when it has a name', async () => {
  const [ann, ben] = [pageOf(annKey, 'Ann'), pageOf(benKey, '')];
  await ann.book.add(benKey, 'Contact bbbbbb');
  await ben.book.add(annKey, 'Ann');
  ann.peerHasFlag = false;
  await check(ann);
  assert.deepEqual(ann.sent, []);

  ann.peerHasFlag = true;
  ann.introductions.heardFrom(benKey);
  await deliver(ann, ben);
  ann.introductions.heardFrom(benKey);
  await settle();
  assert.deepEqual([ann.sent, ben.sent], [[], []]);

  const later = pageOf(benKey, 'Ben', ben.storage);
  await later.book.loadContacts();
  await deliver(later, ann);
  assert.equal(ann.book.get(benKey).name, 'Ben');
});

test('a stranger is not told the name', async () => {
  const [ann, eve] = [pageOf(annKey, 'Ann'), pageOf(eveKey, 'Eve')];
  await eve.book.add(annKey, '');
  await deliver(eve, ann);
  await check(ann);
  assert.deepEqual([ann.sent, await ann.storage.list('')], [[], []]);
});

test('a learned name is shared beside the typed one, which wins', async () => {
  const ann = pageOf(annKey, 'Ann');
  const choices = await share(ann);
  await ann.book.add(benKey, '');
  ann.people.learn(benKey, 'Ben');
  choices.compareAll();
  assert.equal(ann.book.get(benKey).name, 'Ben');
  assert.equal(choices.map.get(`contact/${benKey}`)[0], '');
  await choices.map.set(`contact/${benKey}`, ['Dad', 1]);
  choices.compareAll();
  assert.equal(ann.book.get(benKey).name, 'Dad');
});

test('the wait for the contacts ends at a relay without records, and at one that does not answer', async (t) => {
  const without = await share(pageOf(annKey, 'Ann'), () => Promise.reject(new Error('no records')));
  await without.contactsArrived();

  const timer = new AbortController();
  t.mock.method(AbortSignal, 'timeout', () => timer.signal);
  const silent = await share(pageOf(annKey, 'Ann'), (_, { signal }) => new Promise((__, reject) => (signal.onabort = reject)));
  const arrived = silent.contactsArrived();
  assert.equal(await Promise.race([arrived, settle('waiting')]), 'waiting');
  timer.abort();
  await arrived;
});
