// The records of an identity (spec records.md).

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { after, before, test } from 'node:test';
import { type Bytes, concat, fromBase64url, fromUTF8, utf8 } from '../src/util/bytes.js';
import { decodePlaintext, encodePlaintext, RecordSealer } from '../src/identityrecords/seal.js';
import { type Client, type ClientOptions, Identity, type RecordEvents, SottoError } from '../src/index.js';
import { Type } from '../src/wire/frame.js';
import { recorded } from './groupsetup.js';
import { collect, Disk } from './helpers.js';
import { closeClients, idleClient, newClient, next, type Relay, startRelay, until } from './relay.js';
import { root } from './vectors.js';

let relay: Relay;
before(async () => void (relay = await startRelay()));
after(() => closeClients().then(() => relay.stop()));

const device = (identity: Identity, options: Partial<ClientOptions> = {}) =>
  newClient(relay, { identity, secondary: true, ...options });
const set = (client: Client, name: string, text: string) => client.records.update(name, () => utf8(text));
const textOf = (data: Bytes | undefined) => data && fromUTF8(data);

test('sealing is that of the shared vector', async () => {
  const v = JSON.parse(readFileSync(new URL('relay/client/internal/records/testdata/vector.json', root), 'utf8'));
  const sealer = new RecordSealer(await Identity.fromSeed(fromBase64url(v.seed)!));
  const sealed = fromBase64url(v.sealed)!;
  const opened = (await sealer.open(v.id, v.version, sealed))!;
  assert.deepEqual([opened.name, textOf(opened.data)], [v.name, v.text]);
  const again = await sealer.seal(opened.name, opened.data, opened);
  assert.deepEqual([again.id, again.sealed.length], [v.id, sealed.length]);
  assert.equal(await sealer.open(v.id, again.version, sealed), undefined);
});

test('a truncated plaintext is refused', () => {
  const b = encodePlaintext('name', utf8('data'));
  for (let size = 0; size < 14; size++) assert.throws(() => decodePlaintext(b.slice(0, size)), SottoError);
});

test('devices that write at once lose nothing, and are told of changes', async () => {
  const identity = await Identity.generate();
  const [phone, laptop] = [await device(identity), await device(identity)];
  const append = (client: Client) => client.records.update('count', (old) => concat(old ?? utf8(''), utf8('x')));
  await Promise.all([phone, laptop, phone, laptop, phone, laptop].map(append));
  assert.equal(textOf(await laptop.records.read('count')), 'xxxxxx');
  const changed = next<RecordEvents['change']>((f) => laptop.records.on('change', f));
  await phone.records.delete('count');
  assert.deepEqual(await changed, [{ name: 'count', data: undefined }]);
});

test('a login costs no request without records, and one with them', async () => {
  const [identity, storage, { WebSocket, sent }] = [await Identity.generate(), new Disk(), recorded()];
  const requests = () => sent.filter((f) => f.type === Type.request && fromUTF8(f.payload)!.includes('_record')).length;
  let client = await device(identity, { storage, WebSocket });
  await client.capabilities();
  assert.equal(requests(), 0);
  await set(client, 'a', '1');
  await client.close();
  assert.equal(textOf((await idleClient(relay, { identity, storage }).records.cached()).get('a')), '1');
  sent.length = 0;
  client = await device(identity, { storage, WebSocket });
  await client.recordTable.refresh();
  assert.equal(requests(), 1);
});

test('a device restores what the relay has lost, and merges what has diverged', async () => {
  const [identity, storage] = [await Identity.generate(), new Disk()];
  const union = (own: Bytes, theirs: Bytes) => Uint8Array.from(new Set([...own, ...theirs])).sort();
  let phone = await device(identity, { storage });
  await set(phone, 'kept', 'yes');
  await phone.recordTable.update('set', () => utf8('ab'));
  await phone.erase();
  await phone.close();
  const laptop = await device(identity);
  await laptop.recordTable.update('set', (old) => union(old, utf8('c')));
  phone = idleClient(relay, { identity, storage });
  phone.recordTable.merges.set('set', union);
  const errors = collect(phone, 'error');
  await phone.connect();
  await until(() => textOf(laptop.recordTable.cached('set')) === 'abc');
  await phone.recordTable.refresh();
  assert.deepEqual([textOf(await laptop.records.read('kept')), errors], ['yes', []]);
});

test('limits and bad arguments give clear errors', async () => {
  const client = await device(await Identity.generate());
  await assert.rejects(set(client, '', 'x'), { code: 'malformed' });
  await assert.rejects(client.records.update('a', () => 'text' as never), { code: 'malformed' });
  await assert.rejects(set(client, 'a', 'x'.repeat(40_001)), { code: 'too-large' });
  for (let i = 0; i < 66; i++) { // deletions give way to new records
    await set(client, `brief ${i}`, 'x');
    await client.records.delete(`brief ${i}`);
  }
  for (const name of 'abc') await set(client, name, 'x'.repeat(40_000));
  await assert.rejects(set(client, 'd', 'x'.repeat(8001)), { code: 'quota' });
});
