// The letters for attachments and deletions, and the words of a message's row, without a browser.

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { crc32 } from 'node:zlib';
import { build } from 'esbuild';
import { scratch } from './kit.mjs';

const outfile = join(scratch(), 'letters.mjs');
const modules = ['devices/copyformat', 'direct/entrywords', 'direct/filetokens', 'direct/letters', 'groups/outgoing'];
const contents = modules.map((name) => `export * from './${name}.ts';`).join('');
const resolveDir = fileURLToPath(new URL('../src', import.meta.url));
await build({ stdin: { contents, resolveDir }, bundle: true, format: 'esm', outfile });
const {
  attachmentLetter, availabilityOf, copyOf, decodeUploadItem, entryOf, explanationOf, FileTokens, Outgoing, parseAttachment,
  retractedBy, retractionLetter, stateWord, summaryOf,
} = await import(outfile);

const chat = 'ab'.repeat(32);
const id = 'cd'.repeat(16);

function refWith({ kind = 1, expiry = 1n } = {}) {
  const bytes = Buffer.alloc(133, kind);
  bytes.writeBigUInt64BE(7n, 113);
  bytes.writeBigUInt64BE(expiry, 121);
  bytes.writeUInt32BE(crc32(bytes.subarray(0, 129)), 129);
  return bytes.toString('base64url');
}

test('an attachment has a harmless name, no token, and any expiry', () => {
  const names = { 'a].png': 'a].png', '../x\ny': '.._x_y', '\u202egpj.exe': 'gpj.exe', '': 'file' };
  for (const [name, shown] of Object.entries(names)) assert.equal(summaryOf(attachmentLetter(name, refWith())), shown);
  assert.equal(Buffer.from(parseAttachment(attachmentLetter('a', refWith({ kind: 2 }))).ref, 'base64url')[0], 1);
  assert.deepEqual([1n, 2n ** 48n - 1n].map((expiry) => availabilityOf(refWith({ expiry }))), ['', '']);
  const inDays = (days) => availabilityOf(refWith({ expiry: BigInt(Math.floor(Date.now() / 1000) + days * 86_400) }));
  assert.match(inDays(364), /^available until/);
  assert.equal(inDays(366), '');
});

test('a letter with any character replaced is a text, or names the same file', () => {
  const letter = attachmentLetter('photo.png', refWith());
  for (let i = 0; i < letter.length; i++) {
    for (const other of ['', '\n', ']', '-', '\0', '\ud800']) {
      const file = parseAttachment(letter.slice(0, i) + other + letter.slice(i + 1));
      if (file === undefined) continue;
      assert.deepEqual([file.ref, file.size], [refWith(), 7]);
      assert.doesNotMatch(file.text, /\p{C}/u);
    }
  }
});

test('the copy of an attachment is a text, which becomes the attachment again', () => {
  const entry = { id: `${chat}/${id}`, mine: true, at: 1, kind: 'file', text: 'a', size: 7, ref: refWith(), progress: 'read' };
  const message = copyOf(entry);
  assert.equal(message.kind, 'text');
  assert.deepEqual(entryOf({ chat, message, attachment: entry.ref }), entry);
});

test('only the other side’s sealed letter deletes, and only by the id of a letter', () => {
  const letter = { mine: false, kind: 'text', text: retractionLetter(id) };
  assert.equal(retractedBy(chat, letter), `${chat}/${id}`);
  assert.equal(summaryOf(letter.text), 'Asked to delete a message.');
  const changes = [{ mine: true }, { note: 'not sealed (signed)' }, { text: retractionLetter(crypto.randomUUID()) }];
  for (const change of changes) assert.equal(retractedBy(chat, { ...letter, ...change }), undefined);
});

test('the tokens of files outlast the expiry in their references, which the relay may have extended', async () => {
  const stored = new Map();
  const storage = {
    list: async () => [...stored], set: async (...pair) => stored.set(...pair), delete: async (name) => stored.delete(name),
  };
  const tokens = new FileTokens(storage, chat, assert.fail);
  await tokens.begin(id, id);
  await tokens.complete({ id, token: id, relay: chat, expires: 1 });
  await new Promise(setImmediate);
  assert.deepEqual([...stored.values()].map(({ token }) => token), [id]);

  const record = { unsent: [] };
  const outgoing = new Outgoing(record, {}, { changed() {} });
  for (const entry of ['a', 'b']) outgoing.arrived({ upload: refWith({ kind: 2 }) }, entry);
  assert.deepEqual(Object.keys(record.uploads), ['a', 'b']);
});

test('a shared token with any field of another type is refused', () => {
  const decode = (item) => decodeUploadItem(Buffer.from(JSON.stringify(item) ?? ''));
  const item = { version: 1, type: 'upload', id, token: id, relay: chat, expires: 1 };
  assert.deepEqual(decode(item), item);
  for (const wrong of [undefined, null, [], {}, true]) {
    assert.equal(decode(wrong), undefined);
    for (const name of Object.keys(item)) assert.equal(decode({ ...item, [name]: wrong }), undefined, name);
  }
});

test('the notes that releases have stored become short sentences, with the note as their details', () => {
  for (const [mine, note, sentence] of [
    [true, 'cancelled: the file was refused: the recipient has too many transfers in progress; send it again', /busy/],
    [true, 'cancelled: the file was refused', /did not accept/],
    [true, 'it has expired after 30 days at the relay, without a receipt', /in time/],
    [true, 'inbox-full', /unread messages/],
    [true, 'interrupted', /closed too early/],
    [true, 'anything else', /went wrong/],
    [false, 'cancelled: the sender has restarted, and offers the file again', /Ask for it again/],
    [false, 'this page takes files of up to 268.4 MB; ask for a smaller one', /too large/],
  ]) {
    const { text, details } = explanationOf({ mine, progress: 'failed', note });
    assert.match(text, sentence);
    assert.equal(details, note);
  }
  for (const [mine, note] of [[true, 'cancelled'], [false, 'refused']]) {
    const entry = { mine, progress: 'failed', note };
    assert.deepEqual([stateWord(entry), explanationOf(entry)], [note, undefined]);
  }
});
