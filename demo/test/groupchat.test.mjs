// A group's chat on two devices of one identity, without a browser.

import assert from 'node:assert/strict';
import { EventEmitter, once } from 'node:events';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';
import { buildSotto, Relay, scratch } from './kit.mjs';

const outfile = join(scratch(), 'groupchat.mjs');
const modules = ['./groupchat.ts', './grouprecord.ts', '../../sdk/js/src/index.ts', '../../sdk/js/src/history/index.ts'];
const contents = modules.map((path) => `export * from '${path}';`).join('');
await build({ stdin: { contents, resolveDir: fileURLToPath(new URL('../src', import.meta.url)) }, outfile, format: 'esm', bundle: true });
const { Client, GroupChat, Identity, MemoryStorage, newRecord, openLog } = await import(outfile);
const WebSocket = createRequire(new URL('../../sdk/js/', import.meta.url))('ws');

test('two devices share a new group’s title and their messages, and do not argue about the name', { timeout: 120_000 }, async (t) => {
  const relay = new Relay(buildSotto());
  await relay.start();
  const identity = await Identity.generate();
  const clients = [0, 1].map(() => new Client({ url: relay.url, WebSocket, identity, storage: new MemoryStorage(), sharedIdentity: true }));
  t.after(() => Promise.all(clients.map((client) => client.close())).then(() => relay.stop()));
  for (const client of clients) await client.connect();
  const group = await clients[0].createGroup();
  const log = await openLog(clients[0], group, 'chat');

  const changes = new EventEmitter();
  async function until(holds) {
    while (!holds()) await once(changes, 'change');
  }
  async function follow(client, title) {
    const options = {
      storage: new MemoryStorage(), identity, self: identity.key, client: () => client, onChange: () => changes.emit('change'),
    };
    const host = { options, name: 'Ann', place: (what, id) => `${what}/${id}`, recallName: () => undefined, write: async () => undefined };
    const chat = new GroupChat(host, group.name, newRecord(title));
    t.after(() => chat.stop());
    chat.follow(client.group(group.name));
    await until(() => chat.isCurrent);
    return chat;
  }

  const laptop = await follow(clients[1], ''); // it hears of the group before its creator has written
  await (await openLog(clients[1], clients[1].group(group.name), 'chat')).append('first'); // after anything that it has queued
  const phone = await follow(clients[0], 'Family');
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
