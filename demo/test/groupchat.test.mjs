// A group's chat, without a browser.

import assert from 'node:assert/strict';
import { EventEmitter, once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';
import { buildSotto, programAt, Relay, scratch } from './kit.mjs';

const outfile = join(scratch(), 'groupchat.mjs');
const entryPoints = ['', 'history/', 'files/'].map((dir) => `../../sdk/js/src/${dir}index.ts`);
const modules = ['./groups/groupchat.ts', './groups/grouprecord.ts', ...entryPoints];
const contents = modules.map((path) => `export * from '${path}';`).join('');
await build({ stdin: { contents, resolveDir: fileURLToPath(new URL('../src', import.meta.url)) }, outfile, format: 'esm', bundle: true });
const sdk = await import(outfile);
const { Client, GroupChat, hasOnlyFile, Identity, MemoryStorage, newRecord, openLog } = sdk;
const WebSocket = createRequire(new URL('../../sdk/js/', import.meta.url))('ws');

const changes = new EventEmitter();

async function until(holds) {
  while (!holds()) await once(changes, 'change');
}

async function follow(t, client, { url, key }, group, record) {
  const onChange = () => changes.emit('change');
  const options = { storage: new MemoryStorage(), self: client.key, client: () => client, onChange };
  const host = {
    options, name: 'Ann', relay: { url, key },
    place: (what, id) => `${what}/${id}`, recallName: () => undefined, write: async () => undefined,
  };
  const chat = new GroupChat(host, group.name, record);
  t.after(() => chat.stop());
  chat.follow(client.group(group.name));
  await until(() => chat.isCurrent);
  return chat;
}

test('the messenger leaves the chat’s log and its format to the SDK', () => {
  const source = fileURLToPath(new URL('../src', import.meta.url));
  for (const name of readdirSync(source, { recursive: true }).filter((path) => path.endsWith('.ts'))) {
    const code = readFileSync(join(source, name), 'utf8');
    for (const [call] of code.matchAll(/\bopenLog(\(| as ).*/g)) assert.match(call, /\bnoteLog\b/, `${name} must use openChat`);
    const lowLevel = /\b(encodeMessage|messagesOf|hideToken|findToken)\b|src\/chat\/(?!index)/.exec(code)?.[0];
    assert.equal(lowLevel, undefined, `${name} must use the methods of Chat`);
  }
  const worker = readFileSync(new URL('../dist/worker.js', import.meta.url), 'utf8');
  assert.ok(!worker.includes('deleteByID'), 'the service worker must not bundle Chat');
});

test('a caption is told from the placeholders that earlier releases have stored', () => {
  const isHidden = (text, name) => hasOnlyFile({ text, file: { name } });
  assert.ok(isHidden('[File: a.txt]', 'a.txt'));
  assert.ok(isHidden('[File: a\u202e.txt]', 'a.txt'));
  assert.ok(isHidden('[File: ]', 'file'));
  assert.ok(!isHidden('[File: old.csv] was wrong [see mail]', 'new.csv'));
});

test('the records of earlier releases open whole', { timeout: 120_000 }, async (t) => {
  const relay = new Relay(buildSotto());
  await relay.start();
  const client = await programAt(t, sdk, relay);
  t.after(() => relay.stop());
  for (const version of [1, 2]) {
    const group = await client.createGroup();
    const log = await openLog(client, group, 'chat');
    for (const text of ['dropped', 'kept']) await log.append(text);
    const { entries: [entry], cursor } = await log.latest(1);
    await log.append('new');
    const line = (text) => ({ id: text, from: client.key, at: entry.time.getTime(), text });
    const record = {
      version, title: 'Family', names: { [client.key]: 'Ann' }, cursor, unread: 0, last: 1, shortened: true,
      lines: [{ ...line('kept'), ...(version === 2 && { entry: entry.id }) }], unsent: [line('unsent')],
    };
    const chat = await follow(t, client, relay, group, record);
    await until(() => record.unsent.length === 0);
    await chat.loadEarlier();
    assert.deepEqual(record.lines.map(({ text }) => text), ['dropped', 'kept', 'new', 'unsent']);
    assert.deepEqual((await log.latest(1)).entries[0].texts, ['{"name":"Ann","title":"Family","text":"unsent"}']);
  }
});

test('a file that was uploaded before a move is posted with a copy at the new relay', { timeout: 120_000 }, async (t) => {
  const program = buildSotto();
  const [former, relay] = [new Relay(program), new Relay(program)];
  await Promise.all([former.start(), relay.start()]);
  const [uploader, client] = await Promise.all([programAt(t, sdk, former), programAt(t, sdk, relay)]);
  t.after(() => Promise.all([former.stop(), relay.stop()]));
  const chat = await follow(t, client, relay, await client.createGroup(), newRecord('Family'));
  const content = new Blob(['content']);
  const ref = await sdk.putFile(uploader, content);
  const file = { ref: String(ref), name: 'a', size: ref.size, type: '' };
  chat.record.unsent.push({ id: 'a', from: client.key, at: 1, text: '[File: a]', file, upload: ref.toStringWithToken() });
  await chat.files.keep('a', content);
  await chat.files.keepOnly(chat.fileIDs);
  chat.outgoing.flush();
  await until(() => chat.record.lines.length > 0);
  assert.equal(sdk.parseRef(chat.record.lines[0].file.ref).relay, relay.key);
});

test('two devices share a new group’s title and their messages, and do not argue about the name', { timeout: 120_000 }, async (t) => {
  const relay = new Relay(buildSotto());
  await relay.start();
  const identity = await Identity.generate();
  const clients = [0, 1].map(() => new Client({ url: relay.url, WebSocket, identity, storage: new MemoryStorage(), sharedIdentity: true }));
  t.after(() => Promise.all(clients.map((client) => client.close())).then(() => relay.stop()));
  for (const client of clients) await client.connect();
  const group = await clients[0].createGroup();
  const log = await openLog(clients[0], group, 'chat');

  const laptop = await follow(t, clients[1], relay, group, newRecord('')); // before the creator has written
  await (await openLog(clients[1], clients[1].group(group.name), 'chat')).append('first'); // after anything that it has queued
  const phone = await follow(t, clients[0], relay, group, newRecord('Family'));
  phone.say('from the phone');
  await until(() => laptop.record.lines.length === 2);

  laptop.groups.name = 'Anna';
  laptop.updateName();
  await until(() => phone.record.names[identity.key] === 'Anna');
  for (const chat of [phone, laptop]) chat.seen(0);
  laptop.say('from the laptop');
  await until(() => [phone, laptop].every((chat) => chat.record.lines.length === 3));

  const items = (await log.latest(50)).entries.slice(1).map((entry) => JSON.parse(entry.texts[0]));
  assert.deepEqual(items, [
    { name: 'Ann', title: 'Family' }, { name: 'Ann', title: 'Family', text: 'from the phone' },
    { name: 'Anna', title: 'Family' }, { name: 'Anna', title: 'Family', text: 'from the laptop' },
  ]);
  for (const { record } of [phone, laptop]) assert.deepEqual([record.unread, record.unsent], [0, []]);
});
