// Deletes messages with their files (spec chat.md, "Deleting").

import { fromHex } from '../util/bytes.js';
import type { Client } from '../client.js';
import type { Key } from '../crypto/identity.js';
import { asError } from '../errors.js';
import { eraseFile, openFile } from '../files/index.js';
import { decodeRef, FileRef } from '../files/ref.js';
import type { Group } from '../groups/group.js';
import type { Log } from '../history/index.js';
import { deleterView } from '../history/readonly.js';
import { type ChatFile, type Message, messagesOf } from './message.js';
import { findToken } from './token.js';

/** What has become of the files of a deleted entry. */
export interface Deletion {
  id: string;
  /** How many files are gone. */
  erased: number;
  /** The files that this client cannot erase. They stay at their relay. */
  kept: { file: ChatFile; reason: string }[];
}

/** What is known about a message that is to be deleted. */
type Target = Pick<Message, 'id'> & Partial<Pick<Message, 'from' | 'file'>>;

/** How many entries are looked up together, so that their round trips overlap. */
const lookupsAtOnce = 8;

/** The state of one call that deletes messages. */
export class Deleter {
  constructor(
    private readonly client: Client,
    private readonly group: Group,
    private readonly log: Log,
    private readonly signal: AbortSignal | undefined,
  ) {}

  async deleteAll(targets: Target[]): Promise<Deletion[]> {
    await this.log.checkWriter(this.signal, deleterView); // a demoted author could still erase its files
    const entries: Target[][] = [];
    for (let i = 0; i < targets.length; i += lookupsAtOnce) {
      const lookups = targets.slice(i, i + lookupsAtOnce).map((target) => this.entryOf(target));
      entries.push(...await Promise.all(lookups));
    }
    if (entries.some((entry) => this.needsAdmin(entry[0]!.from))) await this.log.checkAdmin(this.signal);
    if (entries.length > 0 && entries.flat().every(({ file }) => file === undefined)) return this.deleteTexts(entries);
    const deleted: Deletion[] = [];
    for (const entry of entries) deleted.push(await this.deleteEntry(entry));
    return deleted;
  }

  /**
   * Erases the files of all messages, and then the log, which holds their tokens. It returns the files that it could not erase.
   */
  async eraseChat(): Promise<Deletion['kept']> {
    const kept = new Map<string, Deletion['kept'][number]>(); // by reference, since several messages can have one file
    for await (const entry of this.log.read('', this.signal)) {
      for (const { from, file } of messagesOf(entry)) {
        if (file === undefined) continue;
        const reason = await this.erase(from, file);
        if (reason === undefined) kept.delete(file.ref);
        else kept.set(file.ref, { file, reason });
      }
      if (entry.caughtUp) break;
    }
    await this.log.erase(this.signal);
    return [...kept.values()];
  }

  /** Deletes entries that have no files, all in one call. */
  private async deleteTexts(entries: Target[][]): Promise<Deletion[]> {
    const ids = entries.map((entry) => entry[0]!.id);
    await this.log.delete(ids, this.signal);
    return ids.map((id) => ({ id, erased: 0, kept: [] }));
  }

  /** Returns all messages of a target's entry, or only the target if the relay does not have the entry. */
  private async entryOf(target: Target): Promise<Target[]> {
    const { log, signal } = this;
    try {
      const page = await log.upTo(await log.after(target.id, signal), 1, signal);
      const entry = page.entries.find(({ id }) => id === target.id);
      return entry === undefined ? [target] : messagesOf(entry);
    } catch (err) {
      if (asError(err).code !== 'not-found') throw err;
      return [target];
    }
  }

  /** If the author is unknown, the log decides later. */
  private needsAdmin(author: Key | undefined): boolean {
    return author !== undefined && ![author, this.group.owner].includes(this.client.key);
  }

  /** Erases the files of an entry, and then deletes it. In the other order, an interruption would lose their tokens. */
  private async deleteEntry(entry: Target[]): Promise<Deletion> {
    const deletion: Deletion = { id: entry[0]!.id, erased: 0, kept: [] };
    for (const { from, file } of entry) {
      if (file === undefined) continue;
      const reason = await this.erase(from!, file);
      if (reason === undefined) deletion.erased++;
      else deletion.kept.push({ file, reason });
    }
    await this.log.delete(deletion.id, this.signal);
    return deletion;
  }

  /** Erases a file, or returns why it never can. A rejection means that it may work another time. */
  private async erase(author: Key, file: ChatFile): Promise<string | undefined> {
    const { client, signal } = this;
    const token = await findToken(client, author, file);
    if (token === undefined) return this.whyNoToken(file);
    try {
      // With a bare token, a file at another relay would seem to be gone.
      await eraseFile(client, new FileRef({ ...decodeRef(file.ref), token: fromHex(token, 16) }), { signal });
      return undefined;
    } catch (err) {
      const { code, message } = asError(err);
      if (code === 'not-found') return undefined;
      if (code === 'not-here') return "it is not at the group's relay";
      if (code === 'denied' || code === 'unsupported-version') return `the relay does not erase it: ${message}`;
      throw err;
    }
  }

  /** Returns undefined if the file is gone anyway. */
  private async whyNoToken(file: ChatFile): Promise<string | undefined> {
    try {
      const { stream } = await openFile(this.client, file.ref, { signal: this.signal });
      await stream.cancel();
    } catch (err) {
      if (asError(err).code === 'not-found') return undefined;
    }
    if (!file.erase) return 'the program that posted it has left no way to erase it';
    return 'only its uploader, and those who were admins when it was posted, can erase it';
  }
}
