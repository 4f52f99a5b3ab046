import { SottoError, withUnknownOutcome } from '../errors.js';
import { refusedNames } from '../store/refused.js';
import { base64url, type Bytes, hex } from '../util/bytes.js';
import { entryID, nameRun } from './id.js';
import type { Source } from './source.js';

/** Deletes and reports the stored entries of a log that were unconfirmed when the client lost the right to write. */
export async function dropRefused({ id: log, port, hasReaders }: Source): Promise<void> {
  if (!port.storage.persistent) return;
  const refused = await refusedNames(port.storage, port.identity.key);
  if (refused.size === 0) return;
  for (const [name, record] of await port.storage.list(`append/${port.identity.key}/${hex(log)}/`)) {
    if (!refused.has(name)) continue;
    const { body } = record as { body: Bytes };
    const id = base64url(entryID(log, await nameRun(port.identity.public, body), body));
    await port.storage.delete(name);
    const text = `the entry ${id}, which was queued before the restart, has failed; this client lost the right to write`;
    const err = new SottoError('denied', text, false, hasReaders ? 'read-only' : undefined);
    port.onError(withUnknownOutcome(err, 'the entry may have been stored before that; look for it in the log'));
  }
}
