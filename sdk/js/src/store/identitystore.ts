// Saving and loading identities.

import { hex, isBytes, random } from '../util/bytes.js';
import { aFlag, anIdentity, aStorage, check, checkOptions } from '../util/check.js';
import { Identity, type IdentityKeys } from '../crypto/identity.js';
import { mayBeLibgcrypt } from '../crypto/libgcrypt.js';
import { unwrap, wrap, type WrappedKey } from '../crypto/wrap.js';
import { generateX25519 } from '../crypto/x25519.js';
import { SottoError } from '../errors.js';
import { checkPlatform } from '../util/platform.js';
import type { Storage } from './storage.js';

/** The record for a storage that holds CryptoKeys, but not those of X25519. */
interface WrappedIdentity extends Omit<IdentityKeys, 'derived' | 'separate'> {
  version: 2;
  derived: WrappedKey;
  separate?: WrappedKey;
}

/**
 * Stores an identity only if the name has none, and returns whether it did. The identity must be
 * extractable unless `storage.holdsKeys` is true.
 */
export async function saveIdentity(storage: Storage, identity: Identity, name = 'identity'): Promise<boolean> {
  check('the storage', storage, aStorage);
  check('the identity', identity, anIdentity);
  return storage.add(name, await toRecord(storage, identity));
}

/** Stores an identity in place of the one under a name, which is lost. Ask the user first, and close its client. */
export async function replaceIdentity(storage: Storage, identity: Identity, name = 'identity'): Promise<void> {
  check('the storage', storage, aStorage);
  check('the identity', identity, anIdentity);
  await storage.set(name, await toRecord(storage, identity));
}

/** Returns the identity kept under a name, or undefined if there is none. An unreadable one is an `identity` error. */
export async function loadIdentity(storage: Storage, name = 'identity'): Promise<Identity | undefined> {
  await checkPlatform(); // or a stored identity would seem damaged
  check('the storage', storage, aStorage);
  const kept = await storage.get(name);
  if (kept === undefined) return undefined;
  if (typeof kept === 'string') return Identity.import(kept, { extractable: true });
  return (await fromRecord(kept as IdentityKeys).catch(() => undefined)) ?? unreadable(name);
}

/**
 * Loads the identity stored under `options.name` (default "identity"), or generates and stores
 * one. Pages that call it concurrently get the same identity. A new identity is extractable only
 * if requested, or if the storage cannot hold CryptoKeys.
 */
export async function loadOrCreateIdentity(
  storage: Storage, options: { name?: string; extractable?: boolean } = {},
): Promise<Identity> {
  checkOptions(options, { extractable: aFlag });
  const there = await loadIdentity(storage, options.name);
  if (there !== undefined) return there;
  const made = await Identity.generate({ extractable: options.extractable === true || !storage.holdsKeys });
  if (await saveIdentity(storage, made, options.name)) return made;
  return (await loadIdentity(storage, options.name)) ?? unreadable(options.name);
}

async function toRecord(storage: Storage, identity: Identity): Promise<string | IdentityKeys | WrappedIdentity> {
  if (!storage.holdsKeys) return identity.export();
  // A script can decrypt wrapped keys, so they are used only where nothing else works. With libgcrypt, long messages are
  // signed with the decrypted key.
  if (!(await mayBeLibgcrypt()) && (await holdsX25519(storage))) return identity.toKeys();
  const { derived, separate, ...others } = identity.toKeys();
  return { version: 2, ...others, derived: await wrap(derived), ...(separate && { separate: await wrap(separate.private) }) };
}

async function holdsX25519(storage: Storage): Promise<boolean> {
  const name = `probe/${hex(random(8))}`;
  try {
    await storage.set(name, await generateX25519());
    return ((await storage.get(name)) as { private?: unknown } | null | undefined)?.private instanceof CryptoKey;
  } catch (err) {
    if ((err as Error).name === 'DataCloneError') return false;
    throw err;
  } finally {
    await storage.delete(name);
  }
}

/** Returns undefined if the record is in no known format. */
async function fromRecord(record: IdentityKeys | WrappedIdentity | null): Promise<Identity | undefined> {
  if (!(isBytes(record?.public) && record.signing instanceof CryptoKey && record.seed instanceof CryptoKey)) return undefined;
  if (!('version' in record)) return record.derived instanceof CryptoKey ? Identity.fromKeys(record) : undefined;
  const { version, derived, separate, ...others } = record;
  if (version !== 2) return undefined;
  const { extractable } = record.signing;
  return Identity.fromKeys({
    ...others,
    derived: (await unwrap(derived, extractable)).private,
    ...(separate && { separate: await unwrap(separate, extractable) }),
  });
}

function unreadable(name = 'identity'): never {
  throw new SottoError(
    'identity',
    `the stored record ${JSON.stringify(name)} cannot be read, and was left unchanged; ` +
      'upgrade the client or the browser, or delete the record to start with a new address',
  );
}
