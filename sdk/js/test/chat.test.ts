// The messenger's chat format (spec chat.md).

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { utf8 } from '../src/util/bytes.js';
import { chatLog, encodeMessage, type Message, messagesOf, openChat } from '../src/chat/index.js';
import { openFile } from '../src/files/index.js';
import { type Entry, openLog } from '../src/history/index.js';
import { closeClients, newClient, type Relay, scratch, startRelay } from './relay.js';
import { seeded } from './seeded.js';
import { cases } from './vectors.js';

let relay: Relay;
before(async () => void (relay = await startRelay(['--data', scratch()])));
after(() => closeClients().then(() => relay.stop()));

const vectors = cases('relay/client/chat/testdata/items.json');

function parse(item: Uint8Array): Pick<Message, 'name' | 'title' | 'text' | 'file'> {
  const { name = '', title, text, file } = messagesOf({ items: [item] } as Entry)[0]!;
  return { name, title, text, file };
}

test('items are read and written as in Go', () => {
  for (const { why, item, isCanonical, message } of vectors) {
    assert.deepEqual(parse(utf8(item)), { file: undefined, ...message }, why);
    if (isCanonical) assert.equal(encodeMessage(message), item, why);
  }
});

test('a damaged item yields a message that survives being written again', (t) => {
  const below = seeded(t);
  for (let run = 0; run < 2000; run++) {
    const item = utf8(vectors[below(vectors.length)]!.item);
    item[below(item.length)] = below(256);
    const message = parse(item);
    assert.deepEqual(parse(utf8(encodeMessage(message))), message);
  }
});

test('the owner deletes a member’s file', async () => {
  const [ann, bot] = [await newClient(relay), await newClient(relay)];
  const group = await ann.createGroup();
  const anns = await openChat(ann, group, { title: 'Team' });
  await ann.invite(group, bot.key);
  const bots = await openChat(bot, bot.group(group.name), { name: 'Bot' });
  await assert.rejects(bots.post('a'.repeat(32 << 10)), { code: 'too-large' });
  const { id } = await bots.postFile(new File(['content'], 'a.txt'));
  const m = (await anns.read().next()).value!;
  assert.deepEqual([m.id, m.from, m.name, m.title, m.text, m.file!.name], [id, bot.key, 'Bot', 'Team', '', 'a.txt']);
  assert.equal(await (await (await openFile(ann, m.file!.ref)).blob()).text(), 'content');
  assert.equal(await anns.delete(m), true);
  await assert.rejects(openFile(ann, m.file!.ref), { code: 'not-found' });

  const { file } = await bots.upload(new File(['content'], 'b.txt'));
  const pending = await bots.queue('without a token', { ...file, erase: undefined });
  await pending.stored;
  const literal: Message = { id: pending.id, from: bot.key, time: new Date(), name: '', title: '', text: '', file: undefined };
  assert.equal(await anns.delete(literal), false);
});

test('a reader that resumes inside an entry misses nothing', async () => {
  const ann = await newClient(relay);
  const group = await ann.createGroup();
  const room = await openChat(ann, group);
  const log = await openLog(ann, group, chatLog);
  for (const items of [['a'], ['b', 'c', encodeMessage({ name: 'Ann' })], ['d']]) await log.append(items);
  const resumed: string[] = [];
  for await (const m of room.read()) {
    if (m.text === 'd') break;
    resumed.push((await room.read(m.cursor).next()).value!.text);
  }
  assert.deepEqual(resumed, ['b', 'b', 'd']);
});
