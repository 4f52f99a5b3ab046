// The one writer that a client has for each log. With one for each call of `openLog`, a busy client would have more runs
// at once than a cursor remembers.

import { hex } from '../util/bytes.js';
import type { LogPort } from '../logport.js';
import { dropRefused } from './refused.js';
import type { Source } from './source.js';
import { Writer } from './writer.js';

type Writers = Map<string, WeakRef<Writer>>;

/** A writer stays for as long as the application refers to its log, or it has unconfirmed entries. */
const clients = new WeakMap<LogPort, Writers>();

const cleanup = new FinalizationRegistry<{ writers: Writers; key: string }>(({ writers, key }) => {
  if (writers.get(key)?.deref() === undefined) writers.delete(key);
});

/** Returns the client's writer for the log of a source, once that has resumed. It may have an earlier source. */
export async function sharedWriter(source: Source): Promise<Writer> {
  const writers: Writers = clients.get(source.port) ?? new Map();
  clients.set(source.port, writers);
  const key = hex(source.id);
  if (!writers.has(key)) await dropRefused(source);
  let writer = writers.get(key)?.deref();
  if (writer === undefined) {
    writer = new Writer(source, source.port.storage.persistent);
    writers.set(key, new WeakRef(writer));
    cleanup.register(writer, { writers, key });
  }
  if (source.foundEmpty) writer.source.foundEmpty = true; // it may have been erased meanwhile; the writer checks that again
  await writer.resume();
  return writer;
}
