// The SDK's objects in Vue's reactive state, which wraps what it can in proxies.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { inspect } from 'node:util';
import { reactive, ref } from '@vue/reactivity';
import * as Y from 'yjs';
import { allowAll, Channels } from '../src/channel/index.js';
import { eraseFile, openFile, putFile } from '../src/files/index.js';
import { Identity, type Letter, MemoryStorage } from '../src/index.js';
import { JsonClient } from '../src/json/index.js';
import { FileStorage } from '../src/node/index.js';
import { invite } from '../src/pairing/index.js';
import { SottoProvider } from '../src/yjs/index.js';
import { World } from './historykit.js';
import { next, scratch, startRelay, until, WebSocket } from './relay.js';
import { tour } from './tour.js';

const holders: Record<string, <T extends object>(value: T) => T> = {
  reactive: <T>(value: T) => reactive({ value }).value as T,
  ref: <T>(value: T) => ref(value).value as T,
};

for (const [name, held] of Object.entries(holders)) {
  test(`a provider works inside ${name}`, async (t) => {
    const w = await World.start(t);
    const [ann, bob] = [w.ann, w.bob].map((p) => held(new SottoProvider(held(p.client), held(p.group), 'notes', new Y.Doc())));
    t.after(() => [ann, bob].forEach((provider) => provider.destroy()));
    ann.doc.getText().insert(0, 'milk');
    held(ann.awareness).setLocalStateField('name', 'Ann');
    await ann.flush();
    await until(() => bob.synced && bob.doc.getText().toString() === 'milk' && bob.awareness.getStates().get(ann.doc.clientID)?.name === 'Ann');
    assert.deepEqual([...w.ann.errors, ...w.bob.errors], []);
  });

  test(`clients, groups, storages and channels work inside ${name}`, async (t) => {
    const w = await World.start(t);
    const storage = held(await FileStorage.open(scratch()));
    const identity = held(await Identity.generate());
    const eve = held((await w.person({ identity, storage })).client);
    const ann = held(w.ann.client);
    await ann.invite(held(w.ann.group), eve.key);
    assert.ok(held(w.ann.group).members.includes(identity.key));

    const letters = next<Letter>((f) => eve.on('message', f));
    await ann.send(eve.key, 'hello');
    assert.equal(held(await letters)[0]!.text, 'hello');

    const listener = held(await held(new Channels(eve)).listen('echo', allowAll));
    const [dialed, accepted] = held(await Promise.all([held(new Channels(ann)).dial(eve.key, 'echo'), listener.accept()]));
    await dialed.send(Uint8Array.of(7));
    assert.deepEqual([...(await accepted.receive())!], [7]);

    const stored = held(await putFile(ann, held(new File(['milk'], 'list')), held({ ttl: 60_000 })));
    assert.equal(await (await held(await openFile(eve, stored)).blob()).text(), 'milk');
    await eraseFile(ann, stored.token!);

    const invitation = invite(ann);
    assert.equal(held(invitation).code.toString(), invitation.code.toString());

    const [memory, value] = [held(new MemoryStorage()), { a: 1 }];
    await memory.set('name', value);
    assert.equal(await memory.get('name'), value);

    const json = new JsonClient({ url: w.relay.url, identity, WebSocket });
    assert.equal(held(json), json);
    await eve.close();
    await storage.close();
  });
}

test('all other objects work inside ref', async (t) => {
  const relay = await startRelay(['--data', scratch(), '--log-level', 'error']);
  t.after(() => relay.stop());
  await tour(relay, holders.ref!);
});

test('the tags add nothing to what inspection shows', async () => {
  assert.match(inspect(await Identity.generate()), /^Identity \{/);
  assert.match(inspect(new JsonClient({ url: 'ws://127.0.0.1:1', identity: await Identity.generate(), WebSocket })), /^(<ref \*1> )?JsonClient \{/);
});
