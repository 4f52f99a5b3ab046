// Which frames a client marks as quiet (spec push.md).

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import * as Y from 'yjs';
import { hex, utf8 } from '../src/util/bytes.js';
import { openLog } from '../src/history/index.js';
import { Identity } from '../src/index.js';
import { Flag, type Frame, isLetter, markQuiet, Type } from '../src/wire/frame.js';
import { SottoProvider } from '../src/yjs/index.js';
import { agree, recorded } from './groupsetup.js';
import { collect, Disk } from './helpers.js';
import { closeClients, newClient, type Relay, scratch, startRelay, until } from './relay.js';

let relay: Relay;
before(async () => void (relay = await startRelay(['--data', scratch()])));
after(() => closeClients().then(() => relay.stop()));

const isLoud = (f: Frame): boolean => Buffer.from(f.id).toString('latin1', 9, 12) !== 'shh';
const letters = (sent: Frame[]): Frame[] => sent.filter((f) => isLetter(f.type));
const loudTo = (sent: Frame[]): string[] => letters(sent).filter(isLoud).map((f) => hex(f.payload.subarray(0, 32)));
const isQuiet = (f: Frame): boolean => (f.flags & Flag.quiet) !== 0;
const entries = (sent: Frame[]): boolean[] => sent.splice(0).filter((f) => f.type === Type.append).map(isQuiet);

test('letters are quiet on request, and notices and all of a file but its offer always', async () => {
  const [a, b] = [recorded(), recorded()];
  const ann = await newClient(relay, a);
  const bob = await newClient(relay, { ...b, acceptFile: () => true, acceptUnsealed: true });
  bob.on('message', (m) => m.text === 'unwanted' && bob.discard(m));
  const refused = collect(ann, 'refused');
  await ann.send(bob.key, 'hush', { quiet: true, until: 'read' });
  await ann.send(bob.key, 'hush', { quiet: true, protection: 'signed', until: 'read' });
  await ann.send(bob.key, 'unwanted', { until: 'queued' }); // the discard can overtake the relay's receipt
  await until(() => refused.length === 1);
  await ann.sendFile(bob.key, new Blob([new Uint8Array(300_000)]), { name: 'zeros' });
  assert.deepEqual(letters(a.sent).map(isLoud), [false, false, true, true, false, false]);
  assert.ok(letters(b.sent).length >= 3);
  assert.deepEqual(loudTo(b.sent), []);
  assert.ok(isLoud({ id: markQuiet(utf8('012345678shh0123'), false) } as Frame));
});

test('of the letters about a group, only the first to a new member is loud', async () => {
  const [a, b, c] = [recorded(), recorded(), recorded()];
  const [ann, bob, cat] = [await newClient(relay, a), await newClient(relay, { ...b, acceptGroup: () => true }), await newClient(relay, { ...c, acceptGroup: () => true })];
  const group = await ann.createGroup();
  await ann.invite(group, bob.key);
  await ann.setAdmins(group, [bob.key]);
  await agree(ann, bob);
  await bob.invite(bob.groups[0]!, cat.key);
  await agree(ann, bob, cat);
  await cat.leaveGroup(cat.groups[0]!);
  await until(() => group.members.length === 1);
  await agree(ann, bob);
  assert.deepEqual([a, b, c].map(({ sent }) => loudTo(sent)), [[bob.key], [cat.key], []]);
  const ids = [a, b, c].flatMap(({ sent }) => letters(sent).map((f) => hex(f.id)));
  assert.equal(new Set(ids).size, ids.length);
});

test('entries are quiet on request, also after a restart, and empty ones and those of Yjs always', async () => {
  const a = recorded();
  const options = { ...a, identity: await Identity.generate(), storage: new Disk() };
  let ann = await newClient(relay, options);
  const log = await openLog(ann, await ann.createGroup(), 'chat');
  await log.append('loud', new AbortController().signal);
  await log.append('hush', { quiet: true });
  await log.append([]);
  assert.deepEqual(entries(a.sent), [false, true, true]);
  await assert.rejects(log.append('x', { quiet: 'yes' as never }), /the option quiet must be true or false/);

  ann.disconnect();
  await until(() => !ann.connected);
  await log.post('hush', { quiet: true });
  await log.post('loud');
  await ann.close();
  ann = await newClient(relay, options);
  await (await openLog(ann, ann.groups[0]!, 'chat')).latest(1);
  assert.deepEqual(entries(a.sent), [true, false]);

  const doc = new Y.Doc();
  const provider = new SottoProvider(ann, ann.groups[0]!, 'notes', doc);
  doc.getText().insert(0, 'milk');
  await provider.flush();
  provider.destroy();
  assert.deepEqual(new Set(entries(a.sent)), new Set([true]));
});
