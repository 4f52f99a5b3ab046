// The records in which the browser stores one chat between two (spec messenger.md, "Stored chats").

import type { Storage } from '../../../sdk/js/src/index.js';
import type { Entry } from './entry.js';
import { hashOf } from '../devices/readmarks.js';

/** What is known of a block without reading it. */
export interface Summary {
  /** It names the block's records. A block that changes gets a new number. */
  number: number;
  count: number;
  /** How many of the entries are the other person's. */
  incoming: number;
  /** The least time of an entry. */
  earliest: number;
  hasPending: boolean;
  hasUncopied: boolean;
}

export interface BlockList {
  version: 1;
  blocks: Summary[];
  /** The record of the recent entries may still have some that are in blocks now. */
  isMoving: boolean;
}

/** The state of a chat at one moment. */
export interface Snapshot {
  blocks: Summary[];
  /** The blocks that are not stored yet, with their entries as JSON. */
  added: { number: number; json: string; hashes: number[] }[];
  recent: Entry[];
}

export const noBlocks: BlockList = { version: 1, blocks: [], isMoving: false };

export class TalkStore {
  /** The hashes of the ids in every stored block, by its number. They are read when they are first needed. */
  private hashes: Promise<Map<number, unknown>> | undefined;
  private lastNumber: number;
  private isClosed = false;

  /** `place` returns the name of the chat's record of a kind. */
  constructor(private readonly storage: Storage, private readonly place: (kind: string) => string, public list: BlockList) {
    this.lastNumber = Math.max(0, ...list.blocks.map(({ number }) => number));
  }

  /** Makes all further writes fail, because another page has taken over. */
  close(): void {
    this.isClosed = true;
  }

  newNumber(): number {
    return ++this.lastNumber;
  }

  /** Returns undefined if the block is missing or damaged. */
  async read(number: number): Promise<{ entries: Entry[]; json: string } | undefined> {
    const json = await this.storage.get(`${this.place('block')}/${number}`);
    if (typeof json !== 'string') return undefined;
    try {
      const entries: unknown = JSON.parse(json);
      return isEntryList(entries) ? { entries, json } : undefined;
    } catch {
      return undefined;
    }
  }

  /** Returns a function that reports whether a block may have one of some ids. */
  async matcher(ids: string[]): Promise<(block: Summary) => boolean> {
    const byNumber = await this.readHashes();
    const wanted = ids.map(shortHashOf);
    return ({ number }) => {
      const hashes = byNumber.get(number);
      return !Array.isArray(hashes) || wanted.some((hash) => hashes.includes(hash));
    };
  }

  /** Stores a snapshot. No entry is lost if that ends after any of its steps. Calls must not overlap. */
  async write({ blocks, added, recent }: Snapshot): Promise<void> {
    if (!this.list.isMoving && JSON.stringify(blocks) === JSON.stringify(this.list.blocks)) return this.writeRecent(recent);
    const byNumber = await this.readHashes();
    for (const { number, json, hashes } of added) {
      byNumber.set(number, hashes);
      await this.set(`${this.place('blockids')}/${number}`, hashes);
      await this.set(`${this.place('block')}/${number}`, json);
    }
    await this.writeList({ version: 1, blocks, isMoving: true });
    await this.writeRecent(recent);
    const inUse = new Set(blocks.map(({ number }) => number));
    for (const number of byNumber.keys()) {
      if (inUse.has(number)) continue;
      await this.set(`${this.place('block')}/${number}`, undefined);
      await this.set(`${this.place('blockids')}/${number}`, undefined);
      byNumber.delete(number);
    }
    await this.writeList({ version: 1, blocks, isMoving: false });
  }

  private writeRecent(recent: Entry[]): Promise<void> {
    return this.set(this.place('talk'), recent.length > 0 ? recent : undefined);
  }

  private async writeList(list: BlockList): Promise<void> {
    await this.set(this.place('blocklist'), list.isMoving || list.blocks.length > 0 ? list : undefined);
    this.list = list;
  }

  private readHashes(): Promise<Map<number, unknown>> {
    const prefix = `${this.place('blockids')}/`;
    this.hashes ??= this.storage.list(prefix).then(
      (records) => new Map(records.map(([name, hashes]) => [Number(name.slice(prefix.length)), hashes])),
      (err: unknown) => {
        this.hashes = undefined;
        throw err;
      },
    );
    return this.hashes;
  }

  /** Deletes the record if the value is undefined. */
  private async set(name: string, value: unknown): Promise<void> {
    if (this.isClosed) throw new Error('another tab has taken over');
    if (value === undefined) await this.storage.delete(name);
    else await this.storage.set(name, value);
  }
}

export function hashesOf(entries: Entry[]): number[] {
  return entries.flatMap(({ id, sentAs }) => (sentAs === undefined ? [id] : [id, sentAs])).map(shortHashOf);
}

/** Browsers keep integers of 30 bits without allocating them. */
function shortHashOf(id: string): number {
  return hashOf(id) >>> 2;
}

export function isBlockList(value: unknown): value is BlockList {
  const list = value as Partial<BlockList> | null;
  const isSummary = (block: Partial<Summary> | null): boolean =>
    Number.isInteger(block?.number) && Number.isInteger(block?.count);
  return list?.version === 1 && Array.isArray(list.blocks) && list.blocks.every(isSummary);
}

export function isEntryList(value: unknown): value is Entry[] {
  const isEntry = (entry: Partial<Entry> | null): boolean => typeof entry?.text === 'string' && typeof entry.at === 'number';
  return Array.isArray(value) && value.every(isEntry);
}
