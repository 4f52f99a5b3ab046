// Stores the attachments of chats between two at the relay, or finds that they have to travel as live transfers.

import { openFile, putFile } from '../../../sdk/js/src/files/index.js';
import type { Client, Key } from '../../../sdk/js/src/index.js';
import { type Book, mostFileBytes } from './book.js';
import { type Entry, isLarge, notes } from './entry.js';
import type { FileTokens } from './filetokens.js';
import { PlainError } from '../util/problems.js';
import { hasCode, inSteps, isRefusal } from '../util/storedfiles.js';
import { keptFileName, messageOf, plainName, size } from '../util/text.js';

/** Large files have their own turn, so that they hold up no photo. */
const mostAtOnce = { small: 4, large: 2 };

/** How a file gets to its recipient. */
export type Route = 'stored' | 'live';

export interface UploadsOptions {
  book: Book;
  tokens: FileTokens;
  client(): Client;
  /** An upload has ended, in whatever way. */
  onEnd(): void;
}

export class Uploads {
  private readonly running = new Map<Entry, AbortController>();
  /** These are being deleted, which takes a moment, or have been cancelled. */
  private readonly stopped = new WeakSet<Entry>();
  private readonly routes = new WeakMap<Entry, Route>();

  constructor(private readonly options: UploadsOptions) {}

  /** Returns undefined until the file is at the relay, or is known not to go there. */
  routeOf(e: Entry): Route | undefined {
    return e.signed ? 'live' : this.routes.get(e);
  }

  /** Refuses a file above `mostFileBytes` if its recipient has a page. Without a connection, the upload finds that out. */
  async refuseForPage(to: Key, file: File): Promise<void> {
    const client = this.options.client();
    if (!client.connected || !(await client.fetchesFiles(to).catch(() => false))) return;
    throw new PlainError(`${plainName(file.name)} was not sent. They can take files of up to ${size(mostFileBytes)}.`);
  }

  /** Begins to upload a file that has no route yet, if it is its turn. */
  start(to: Key, e: Entry): void {
    const isHere = e.ref !== undefined || this.options.book.files.has(e.id);
    if (!isHere || this.stopped.has(e) || this.routeOf(e) !== undefined || this.running.has(e)) return;
    const alike = [...this.running.keys()].filter((other) => isLarge(other) === isLarge(e));
    if (alike.length < mostAtOnce[isLarge(e) ? 'large' : 'small']) void this.run(to, e);
  }

  stop(e: Entry): void {
    this.running.get(e)?.abort();
    this.routes.delete(e);
    this.stopped.add(e);
  }

  /** Lets another attempt choose its route anew. */
  reset(e: Entry): void {
    this.routes.delete(e);
    this.stopped.delete(e);
  }

  private async run(to: Key, e: Entry): Promise<void> {
    const { book, onEnd } = this.options;
    const stop = new AbortController();
    this.running.set(e, stop);
    try {
      const route = await this.store(to, e, stop.signal);
      if (!stop.signal.aborted) this.routes.set(e, route);
    } catch (err) {
      if (stop.signal.aborted || hasCode(err, 'closed')) return; // the next client starts it again
      await book.change(to, e.id, () => ({ progress: 'failed', note: messageOf(err) })).catch(() => undefined); // it is shown
    } finally {
      this.running.delete(e);
      setTimeout(onEnd); // a client that is closing may still count as connected
    }
  }

  private async store(to: Key, e: Entry, signal: AbortSignal): Promise<Route> {
    const { book, tokens } = this.options;
    const client = this.options.client();
    if (e.ref !== undefined && (await isStored(client, e.ref, signal))) return 'stored';
    const blob = book.files.get(e.id);
    if (blob === undefined) throw new Error(notes.fileMissing);
    e.ref = undefined;
    if (!(await client.fetchesFiles(to, signal))) return 'live';
    if (blob.size > mostFileBytes) throw new Error(`${notes.tooLarge} ${size(mostFileBytes)}`);
    try {
      const ref = await putFile(client, blob, {
        name: keptFileName(e.text),
        signal,
        onStart: (token) => tokens.begin(e.id, token),
        onProgress: inSteps((done) => void book.change(to, e.id, () => ({ done }), false)),
      });
      await tokens.complete({ id: e.id, token: ref.token!, relay: ref.relay, expires: ref.expires });
      signal.throwIfAborted();
      await book.change(to, e.id, () => ({ ref: String(ref), loss: undefined, progress: 'sending' }));
      return 'stored';
    } catch (err) {
      await tokens.discard(e.id);
      if (isRefusal(err) || hasCode(err, 'internal', 'not-here')) return 'live';
      throw err;
    }
  }
}

/** Reports whether the upload of an earlier visit or attempt can still be fetched at the present relay. */
async function isStored(client: Client, ref: string, signal: AbortSignal): Promise<boolean> {
  try {
    const file = await openFile(client, ref, { signal });
    await file.stream.cancel();
    return true;
  } catch (err) {
    if (isRefusal(err) || hasCode(err, 'not-found', 'not-here')) return false;
    throw err;
  }
}
