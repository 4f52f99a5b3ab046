// Contacts and talks, without a browser.

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';
import { scratch } from './kit.mjs';

const dir = scratch();
const entryPoints = [fileURLToPath(new URL('../src/direct/book.ts', import.meta.url))];
await build({ entryPoints, outfile: join(dir, 'book.mjs'), format: 'esm', bundle: true });
const { Book } = await import(join(dir, 'book.mjs'));

test('no chat is deleted to make room, and strangers take none from contacts', async () => {
  const storage = { get: async () => undefined, set: async () => {}, delete: async () => {}, list: async () => [] };
  const book = new Book(storage, 'me', () => {});
  const message = (id) => ({ id, mine: false, at: 1, kind: 'text', text: 'hello', progress: 'received' });
  for (let n = 0; n < 500; n++) await book.put(`stranger ${n}`, message(`${n}`));
  assert.equal(book.hasPlaceFor('eve'), false);
  assert.equal(book.hasPlaceFor('stranger 3'), true);
  for (let n = 0; n < 500; n++) await book.add(`contact ${n}`, '');
  assert.equal(book.list().length, 1000);
  await assert.rejects(book.add('eve', ''), /too many contacts/);
  await book.remove('stranger 3');
  assert.equal(book.hasPlaceFor('eve'), true);
});

test('a page that another one has taken over from keeps nothing and takes nothing', async () => {
  const kept = new Map();
  const storage = {
    get: async (name) => structuredClone(kept.get(name)), set: async (name, v) => void kept.set(name, structuredClone(v)),
    list: async (prefix) => [...kept].filter(([name]) => name.startsWith(prefix)), delete: async (name) => void kept.delete(name),
  };
  const message = (id) => ({ id, mine: false, at: 1, kind: 'text', text: id, progress: 'received' });
  const old = new Book(storage, 'me', () => {});
  await old.put('ann', message('before'));
  const page = new Book(storage, 'me', () => {});
  old.close();
  await page.loadContacts();
  await page.loadTalks();
  await page.put('ann', message('after'));
  await old.change('ann', 'before', () => ({ progress: 'failed' })); // as its client ends
  await assert.rejects(old.put('ann', message('late')), /another tab/); // so the relay keeps it
  await old.seen('ann');
  const next = new Book(storage, 'me', () => {});
  await next.loadContacts();
  await next.loadTalks();
  assert.deepEqual(next.talk('ann').map((e) => [e.id, e.progress]), [['before', 'received'], ['after', 'received']]);
  assert.equal(next.get('ann').unread, 2);
});

test('a stranger’s full conversation stays full when it has been read', async () => {
  const storage = { get: async () => undefined, set: async () => {}, delete: async () => {}, list: async () => [] };
  const book = new Book(storage, 'me', () => {});
  const put = (id, kind) => book.put('ann', { id: `ann/${id}`, mine: false, at: 1, kind, text: 'x', size: 1, progress: 'done' });
  for (let n = 0; n < 99; n++) await put(n, 'text');
  assert.equal(book.isFull('ann'), false);
  await put('photo', 'file');
  await book.seen('ann');
  assert.equal(book.isFull('ann'), true);
  await book.add('ann', 'Ann');
  assert.equal(book.isFull('ann'), false);
});

test('a message goes before a file that has overtaken it, but not before one of ours', async () => {
  const book = new Book({ set: async () => {} }, 'me', () => {});
  for (const [id, at, kind, mine] of [['ours', 9, 'text', true], ['file', 2, 'file'], ['first', 2, 'text'], ['second', 1, 'text'], ['last', 3, 'text']]) {
    await book.put('ann', { id, mine, at, kind, text: '', progress: 'received' });
  }
  assert.deepEqual(book.talk('ann').map((e) => e.id), ['ours', 'first', 'second', 'file', 'last']);
});

test('a conversation in an unknown format is reported and kept', async () => {
  const contact = { key: 'ann', name: '', known: true, unread: 0, last: 1 };
  for (const [stored, talk] of [[null, []], [{ ...contact, version: 2 }, []], [contact, { version: 2 }], [contact, null]]) {
    const kept = [['demo/contact/me/ann', stored], ['demo/talk/me/ann', talk]];
    const storage = { list: async (prefix) => kept.filter(([name]) => name.startsWith(prefix)), set: assert.fail, delete: assert.fail };
    const book = new Book(storage, 'me', () => {});
    await book.loadContacts();
    await book.loadTalks();
    assert.deepEqual([...book.unreadable], ['ann']);
    await assert.rejects(book.add('ann', ''), /newer version/);
  }
});

test('a conversation in the released format opens', async () => {
  const contact = { key: 'ann', name: 'Ann', known: true, unread: 1, last: 1 };
  const talk = [{ id: 'ann/00', mine: false, at: 1, kind: 'text', text: 'hello', progress: 'received' }];
  const kept = new Map([['demo/contact/me/ann', contact], ['demo/talk/me/ann', talk]]);
  const book = new Book({ get: async (name) => kept.get(name), list: async (prefix) => [...kept].filter(([name]) => name.startsWith(prefix)) }, 'me', () => {});
  await book.loadContacts();
  await book.loadTalks();
  assert.deepEqual([book.list(), book.talk('ann')], [[contact], talk]);
});
