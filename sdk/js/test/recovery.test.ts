import 'fake-indexeddb/auto';
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import {
  formatRecoveryKey, Identity, IndexedDBStorage, loadIdentity, loadOrCreateIdentity, parseRecoveryKey, replaceIdentity, saveIdentity,
} from '../src/index.js';
import { readToken } from '../src/util/note.js';

const seed = Uint8Array.from({ length: 32 }, (_, i) => i + 1);
const sum = createHash('sha256').update('sotto-recovery-v1\0').update(seed).digest('hex').slice(0, 8);
const text = `sotto-recovery-v1-01020304-05060708-090a0b0c-0d0e0f10-11121314-15161718-191a1b1c-1d1e1f20-${sum}`;

test('a recovery key restores its identity, however it is typed', async () => {
  const identity = await Identity.fromSeed(seed, { extractable: true });
  assert.equal(await formatRecoveryKey(identity), text);
  for (const typed of [text, ` "${text.toUpperCase()}"\n`, text.replaceAll('-', ' \n'), text.replaceAll('-', '–')]) {
    assert.equal((await parseRecoveryKey(typed)).key, identity.key);
  }
  await assert.rejects(formatRecoveryKey(await parseRecoveryKey(text)), { code: 'identity', message: /has no recovery key/ });
  await assert.rejects(formatRecoveryKey(await identity.withX25519(seed)), { code: 'identity' });
});

test('a changed or cut recovery key is refused, and not quoted', async () => {
  await assert.rejects(parseRecoveryKey(text.replace('v1', 'v2')), { code: 'unsupported-version' });
  const changesDigits = (s: string) => !s.replace('\0', '-').endsWith(text.slice('sotto-recovery-v1'.length));
  for (let i = 0; i < text.length; i++) {
    const changed = [...'07fz\0'].map((c) => text.slice(0, i) + c + text.slice(i + 1));
    for (const bad of [text.slice(0, i), ...changed].filter(changesDigits)) {
      await assert.rejects(parseRecoveryKey(bad), (err: Error) => err.name === 'SottoError' && !/[0-9a-f]{8}/.test(err.message), bad);
    }
  }
});

test('only replaceIdentity replaces a stored identity', async () => {
  const storage = new IndexedDBStorage('recovery');
  const [old, restored] = [await loadOrCreateIdentity(storage), await parseRecoveryKey(text, { extractable: true })];
  assert.equal(await saveIdentity(storage, restored), false);
  assert.equal((await loadOrCreateIdentity(storage, { extractable: true })).key, old.key);
  await replaceIdentity(storage, restored);
  assert.equal(await formatRecoveryKey((await loadIdentity(storage))!), text);
});

test('secrets are read from the same texts as in Go', async () => {
  const readers = {
    recovery: async (kept: string) => (await parseRecoveryKey(kept)).key,
    identity: async (kept: string) => (await Identity.import(kept)).key,
  };
  type Case = { kind: keyof typeof readers; name: string; text: string; want?: string; error?: string };
  const cases = JSON.parse(readFileSync(new URL('../../../../crypto/testdata/kept.json', import.meta.url), 'utf8')) as Case[];
  for (const c of cases.filter(({ kind }) => kind in readers)) {
    const read = readers[c.kind](c.text);
    if (c.error === undefined) assert.equal(await read.catch(String), c.want, c.name);
    else await assert.rejects(read, { message: new RegExp(c.error) }, c.name);
  }
});

test('a token keeps all of its words, but must not be a recovery key', () => {
  assert.equal(readToken(' "Bearer token: 0123456789abcdef #1" '), 'token: 0123456789abcdef #1');
  assert.throws(() => readToken(text), { code: 'malformed' });
});
