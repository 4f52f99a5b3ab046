// How the page gets at a file: in a session, or else as an outsider.

import {
  eraseFile, erasePublicFile, type FileRef, openFile, type OpenFileOptions, openPublicFile, type StoredFile,
} from '../../../sdk/js/src/files/index.js';
import { Client, type Identity, IndexedDBStorage } from '../../../sdk/js/src/index.js';
import { byID } from '../util/dom.js';
import { relayBeside } from '../relays.js';
import { Tokens } from '../tokens.js';

/** A way to read and to erase one file. */
export interface Access {
  /** The file's name, made fit to be shown. */
  name: string;
  open(options?: OpenFileOptions): Promise<StoredFile>;
  erase(signal: AbortSignal): Promise<void>;
}

/** Beside the page, also behind a proxy that has a path. */
const relayURL = (): string => relayBeside(location.href);

/** Returns the token that the messenger in this browser has for the page's own relay, if any. */
export async function messengersToken(): Promise<string | undefined> {
  try {
    const databases = await indexedDB.databases();
    if (databases.length === 0) return undefined; // asking would leave a database in an outsider's browser
    return await new Tokens(new IndexedDBStorage()).get(relayURL());
  } catch {
    return undefined; // the page works without storage
  }
}

async function nameOf(opening: Promise<StoredFile>): Promise<string> {
  const { name, stream } = await opening;
  await stream.cancel();
  // Invisible characters and long gaps could hide the extension.
  return name.replace(/(?!\p{Join_Control})\p{Cf}/gu, '').replace(/[\s\u2800\u3164]+/g, ' ').trim() || 'file';
}

export async function logIn(ref: FileRef, identity: Identity, token: string | undefined): Promise<Access> {
  const client = new Client({ url: relayURL(), relay: ref.relay, identity, secondary: true, token, backoff: { max: 5000 } });
  client.on('connected', () => {
    byID('offline').textContent = '';
    client.erase().catch(() => undefined); // or each visit would leave a card at the relay
  });
  client.on('disconnected', ({ retryIn }) => {
    const notice = 'The relay cannot be reached. Check your connection; this page keeps trying.';
    byID('offline').textContent = retryIn === undefined ? '' : notice;
  });
  try {
    await client.connect();
    return {
      name: await nameOf(openFile(client, ref)),
      open: (options) => openFile(client, ref, options),
      erase: (signal) => eraseFile(client, ref, { signal }),
    };
  } catch (err) {
    await client.close();
    throw err;
  }
}

export async function asOutsider(ref: FileRef): Promise<Access> {
  return {
    name: await nameOf(openPublicFile(relayURL(), ref)),
    open: (options) => openPublicFile(relayURL(), ref, options),
    erase: (signal) => erasePublicFile(relayURL(), ref, { signal }),
  };
}
