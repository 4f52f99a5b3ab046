// The entries of one chat between two. The older ones are in blocks, which are in memory only while they are needed.

import type { Entry } from './entry.js';
import { hashesOf, type Snapshot, type Summary, type TalkStore } from './talkstore.js';

/** A block is made with so many entries. */
const blockSize = 200;

/** So many of the latest entries are always loaded. */
const leastLoaded = 100;

/** How long a block stays in memory when it is not needed, at most, in ms. */
const unloadDelay = 2000;

export interface TalkOptions {
  unread(): number;
  isPending(entry: Entry): boolean;
  /** Reports whether the user's other devices, if there are any, lack an entry. */
  isUncopied(entry: Entry): boolean;
  /** Reports whether entries that are loaded must stay so. */
  isInUse(entries: Entry[]): boolean;
  /** Is called with stored entries before they count as loaded. */
  prepare(entries: Entry[]): Promise<void>;
  onUnload(): void;
}

interface Block {
  /** Undefined until it is stored. */
  summary?: Summary;
  /** Undefined while it is not loaded. */
  entries?: Entry[] | undefined;
  /** The entries as they are stored. Callers change them in place, which a comparison with this reveals. */
  json?: string | undefined;
  loading?: Promise<void> | undefined;
  /** Its record is left as it is. */
  isDamaged?: boolean;
}

/** Only a timer unloads blocks. So what a caller has loaded stays until the caller next waits for I/O. */
export class Talk {
  private blocks: Block[];
  private joined: Entry[] | undefined;
  private runningLoads = 0;
  private isUnloadDue = false;
  private runningWrite: Promise<void> | undefined;
  private nextWrite: Promise<void> | undefined;

  constructor(private readonly store: TalkStore, private recent: Entry[], private readonly options: TalkOptions) {
    this.blocks = store.list.blocks.map((summary) => ({ summary }));
  }

  /** The loaded entries in order. There may be gaps between them. */
  get loaded(): Entry[] {
    this.joined ??= join(this.parts());
    return this.joined;
  }

  /** The loaded entries after the last gap. */
  get latest(): Entry[] {
    return join(this.parts(this.blocks.findLastIndex(canLoad) + 1));
  }

  get hasEarlier(): boolean {
    return this.blocks.some(canLoad);
  }

  /** Whether the user's other devices, if there are any, lack an entry. */
  get hasUncopied(): boolean {
    return this.loaded.some(this.options.isUncopied) || this.blocks.some((block) => canLoad(block) && block.summary!.hasUncopied);
  }

  get isDamaged(): boolean {
    return this.blocks.some((block) => block.isDamaged);
  }

  get length(): number {
    return this.blocks.reduce((sum, block) => sum + countOf(block), this.recent.length);
  }

  /** Loads the entries that are always needed, and finishes a write that was interrupted. */
  async open(): Promise<void> {
    await this.options.prepare(this.recent);
    if (!this.store.list.isMoving) return this.load(this.needed());
    await this.loadAll();
    const moved = new Set(this.blocks.flatMap(({ entries = [] }) => entries.map(({ id }) => id)));
    this.remove(this.recent.filter(({ id }) => moved.has(id)));
    await this.save().catch(() => undefined); // the next write tries again
  }

  close(): void {
    this.store.close();
  }

  loadAll(): Promise<void> {
    return this.load(this.blocks);
  }

  /** Extends `latest` by a block. */
  loadEarlier(): Promise<void> {
    return this.load(this.blocks.filter(canLoad).slice(-1));
  }

  /** Loads the oldest block with entries that the other devices lack, and returns it. It is empty if all of them are loaded. */
  async loadUncopied(): Promise<Entry[]> {
    const block = this.blocks.find((other) => canLoad(other) && other.summary!.hasUncopied);
    if (block === undefined) return [];
    await this.load([block]);
    return block.entries?.slice() ?? this.loadUncopied();
  }

  /** Loads the entries that have some ids, or were sent under them, and the place for an entry of a time. */
  async loadAround(ids: string[], at = Infinity): Promise<void> {
    if (!this.hasEarlier) return;
    const mayHave = await this.store.matcher(ids);
    await this.load([...this.blocks.filter((block) => canLoad(block) && mayHave(block.summary!)), ...this.placeOf(at)]);
  }

  /** Inserts an entry after the last loaded one that precedes it. */
  insert(entry: Entry, precedes: (other: Entry) => boolean): void {
    const parts = this.parts();
    const part = parts.findLast((entries) => entries.some(precedes)) ?? parts[0]!;
    part.splice(part.findLastIndex(precedes) + 1, 0, entry);
    this.joined = undefined;
  }

  /** Inserts a new entry among the recent ones, after the last that precedes it. */
  insertRecent(entry: Entry, precedes: (other: Entry) => boolean): void {
    this.recent.splice(this.recent.findLastIndex(precedes) + 1, 0, entry);
    this.joined = undefined;
  }

  remove(entries: Entry[]): void {
    const gone = new Set(entries);
    this.recent = this.recent.filter((entry) => !gone.has(entry));
    for (const block of this.blocks) block.entries &&= block.entries.filter((entry) => !gone.has(entry));
    this.blocks = this.blocks.filter((block) => countOf(block) > 0);
    this.joined = undefined;
  }

  clear(): void {
    this.blocks = [];
    this.recent = [];
    this.joined = undefined;
  }

  /** Resolves when the present state is stored. All changes during one write share the next. */
  save(): Promise<void> {
    if (this.nextWrite !== undefined) return this.nextWrite;
    if (this.runningWrite === undefined) {
      this.runningWrite = this.write().finally(() => (this.runningWrite = undefined));
      return this.runningWrite;
    }
    this.nextWrite = this.runningWrite.catch(() => undefined).then(() => {
      this.nextWrite = undefined;
      return this.save();
    });
    return this.nextWrite;
  }

  /** Soon unloads the blocks that are no longer needed. */
  tidy(): void {
    if (this.isUnloadDue || this.blocks.every(({ entries }) => entries === undefined)) return;
    this.isUnloadDue = true;
    setTimeout(() => this.unload(), unloadDelay);
  }

  private parts(firstBlock = 0): Entry[][] {
    return [...this.blocks.slice(firstBlock).flatMap(({ entries }) => (entries === undefined ? [] : [entries])), this.recent];
  }

  /** Returns the block in which an entry of a time belongs, or none if it is recent. */
  private placeOf(at: number): Block[] {
    if (earliestOf(this.recent) <= at) return [];
    const index = this.blocks.findLastIndex(({ entries, summary }) => (entries ? earliestOf(entries) : summary!.earliest) <= at);
    return index < 0 ? this.blocks.slice(0, 1) : [this.blocks[index]!];
  }

  /** Returns the blocks with the latest, the unread and the pending entries. */
  private needed(): Block[] {
    const needed: Block[] = [];
    let missing = leastLoaded - this.recent.length;
    let missingUnread = this.options.unread() - countIncoming(this.recent);
    for (const block of [...this.blocks].reverse()) {
      const { count, incoming, hasPending } = block.entries ? this.summarize(0, block.entries) : block.summary!;
      if (missing > 0 || missingUnread > 0 || hasPending) needed.push(block);
      missing -= count;
      missingUnread -= incoming;
    }
    return needed;
  }

  private async load(blocks: Block[]): Promise<void> {
    const missing = blocks.filter(canLoad);
    if (missing.length === 0) return;
    this.runningLoads++;
    try {
      for (const block of missing) block.loading ??= this.read(block).finally(() => (block.loading = undefined));
      await Promise.all(missing.map((block) => block.loading));
    } finally {
      this.runningLoads--;
      this.tidy();
    }
  }

  private async read(block: Block): Promise<void> {
    const stored = await this.store.read(block.summary!.number);
    block.isDamaged = stored === undefined;
    if (stored === undefined) return;
    await this.options.prepare(stored.entries);
    Object.assign(block, stored);
    this.joined = undefined;
  }

  private unload(): void {
    this.isUnloadDue = false;
    if (this.runningLoads > 0) return; // their end starts the timer again
    const needed = new Set(this.needed());
    const idle = this.blocks.filter((block) => {
      const { entries, json } = block;
      return entries !== undefined && !needed.has(block) && !this.options.isInUse(entries) && json === JSON.stringify(entries);
    });
    if (idle.length === 0) return;
    for (const block of idle) Object.assign(block, { entries: undefined, json: undefined });
    this.joined = undefined;
    this.options.onUnload();
  }

  private async write(): Promise<void> {
    this.blocks = [...this.blocks.flatMap((block) => [...splitOff(block.entries ?? []), block]), ...splitOff(this.recent)];
    const added = new Map<Block, Snapshot['added'][number]>();
    for (const block of this.blocks) {
      if (block.entries === undefined) continue;
      const json = JSON.stringify(block.entries);
      const isStored = json === block.json;
      const number = isStored ? block.summary!.number : this.store.newNumber();
      block.summary = this.summarize(number, block.entries);
      if (isStored) continue;
      block.json = undefined;
      added.set(block, { number, json, hashes: hashesOf(block.entries) });
    }
    const blocks = this.blocks.map(({ summary }) => summary!);
    const snapshot = { blocks, added: [...added.values()], recent: [...this.recent] };
    await this.store.write(snapshot);
    for (const [block, { json }] of added) block.json = json;
    this.tidy();
  }

  private summarize(number: number, entries: Entry[]): Summary {
    return {
      number,
      count: entries.length,
      incoming: countIncoming(entries),
      earliest: earliestOf(entries),
      hasPending: entries.some(this.options.isPending),
      hasUncopied: entries.some(this.options.isUncopied),
    };
  }
}

/** Moves the first entries of a long list into new blocks. */
function splitOff(entries: Entry[]): Block[] {
  const blocks: Block[] = [];
  while (entries.length > blockSize + leastLoaded) blocks.push({ entries: entries.splice(0, blockSize) });
  return blocks;
}

function canLoad(block: Block): boolean {
  return block.entries === undefined && !block.isDamaged;
}

function countOf(block: Block): number {
  return block.entries?.length ?? block.summary!.count;
}

function countIncoming(entries: Entry[]): number {
  return entries.filter(({ mine }) => !mine).length;
}

function earliestOf(entries: Entry[]): number {
  return entries.reduce((earliest, { at }) => Math.min(earliest, at), Infinity);
}

/** It is many times faster than `flat`. */
function join(parts: Entry[][]): Entry[] {
  return ([] as Entry[]).concat(...parts);
}
