// The JavaScript bot of docs/bots.md.

import assert from 'node:assert/strict';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { after, before, test } from 'node:test';
import { chatLog, encodeMessage, openChat } from '../src/chat/index.js';
import { openLog } from '../src/history/index.js';
import { Identity, type Letter } from '../src/index.js';
import { Links } from '../src/links/index.js';
import { closeClients, idleClient, newClient, next, type Relay, scratch, startRelay } from './relay.js';
import { root } from './vectors.js';

let relay: Relay;
before(async () => void (relay = await startRelay(['--data', scratch()])));
after(() => closeClients().then(() => relay.stop()));

test('the bot of the guide answers in a group and in a chat between two', async (t) => {
  const guide = readFileSync(new URL('docs/bots.md', root), 'utf8');
  const code = /```js\n([^]*?)```/.exec(guide)![1]!.replaceAll(/'@sotto-relay\/client\/(\w+)'/g, "'../src/$1/index.js'");
  const program = new URL('guidebot.mjs', import.meta.url);
  writeFileSync(program, `${code}export { pingBot };`);
  t.after(() => rmSync(program));
  const { pingBot } = await import(program.href);

  const ann = idleClient(relay, { identity: await Identity.generate() });
  const links = new Links(ann);
  await ann.connect();
  const group = await ann.createGroup();
  const room = await openChat(ann, group, { name: 'Ann' });
  await (await openChat(ann, group, { name: 'early' })).post('ping'); // before the bot has joined
  const warn = t.mock.method(console, 'warn', () => {});
  const bot = idleClient(relay, { identity: await Identity.generate() });
  const ended = assert.rejects(pingBot(bot, (await links.create(group)).url), { code: 'not-in-room' });
  for await (const entry of (await openLog(ann, group, chatLog)).read()) if (entry.from === bot.key) break;
  const longName = 'n'.repeat((32 << 10) - encodeMessage({ name: '', text: 'ping' }).length);
  await (await openChat(ann, group, { name: longName })).post('ping');
  await (await openChat(bot, bot.group(group.name), { name: 'itself' })).post('ping');
  await room.post('ping');
  for await (const m of room.read()) {
    if (m.name !== 'Bot') continue;
    assert.equal(m.text, 'pong, Ann');
    break;
  }

  const blocker = await newClient(relay);
  await blocker.block(bot.key);
  await blocker.send(bot.key, 'ping');
  const answers = next<Letter>((f) => ann.on('message', f));
  await ann.send(bot.key, 'ping');
  assert.equal((await answers)[0]!.text, 'pong');
  assert.equal(warn.mock.callCount(), 2);
  await ann.expel(group, bot.key);
  await ended;
});
