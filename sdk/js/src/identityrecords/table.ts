// The records that the devices of an identity share through their relay (spec records.md). Go's package records has
// the same design.

import { base64url, type Bytes, equal, fromBase64url } from '../util/bytes.js';
import type { Identity } from '../crypto/identity.js';
import { asError, malformed, SottoError, withUnknownOutcome } from '../errors.js';
import type { Off } from '../util/events.js';
import type { LogLinks } from '../session/loglinks.js';
import type { LogLink } from '../logport.js';
import { untilAborted } from '../util/abort.js';
import { sleep } from '../util/timers.js';
import type { Answer, Requests } from '../session/requests.js';
import type { Session } from '../session/session.js';
import type { Storage } from '../store/storage.js';
import { Turns } from '../util/turns.js';
import { Copies } from './copies.js';
import { capacityOf, type Copy, maxData, RecordSealer, timeOf } from './seal.js';

const maxRecords = 64;
const maxAttempts = 32;
/** A deletion is not restored to a relay that has this many records, since it was probably removed to make room. */
const crowded = 48;
/** The least time between two comparisons that notices cause, and the time until a failed one is repeated, in ms. */
const syncPause = 100;
const failurePause = 60_000;
/** Bounds what a request has besides its data. */
const requestOverhead = 200;

const none: Bytes = new Uint8Array(0);

/**
 * Combines the device's copy of a record with another version from the relay. Either may be the older one, or empty.
 * It must keep every fact of both, so a removal has to be a fact too. If own adds nothing, it must return the bytes of
 * theirs. If it throws, or returns more than maxData, theirs replaces the copy.
 */
export type Merge = (own: Bytes, theirs: Bytes) => Bytes;

/** A record was not written for lack of room. `capacity` is how much data fits into the room that it has already. */
export class NoRoom extends SottoError {
  constructor(cause: SottoError, readonly capacity: number) {
    super(cause.code, cause.code, cause.byRelay);
    this.message = cause.message;
  }
}

/**
 * The error of a session without records: a legacy session, the session of an applicant or a new device, or a session whose relay
 * has refused to list its features.
 */
export class NoRecords extends SottoError {
  constructor() {
    super('unsupported-version', 'the relay offers no records to this session; they need a sotto relay that has fully admitted the client');
  }
}

class Conflict extends SottoError {
  constructor() {
    super('overloaded', 'other devices keep changing the record; try again');
  }
}

/** What the client knows of a record at the relay. With an error, it is in a newer format and must be left alone. */
interface Slot {
  version: string;
  size: number;
  error?: SottoError;
}

/** A call that has the turn. */
interface Turn {
  link: LogLink;
  signal: AbortSignal | undefined;
}

export interface RecordTableOptions {
  identity: Identity;
  storage: Storage;
  links: LogLinks;
  requests: Requests;
  onError(err: SottoError): void;
}

/**
 * The records of one identity. Names that begin with `app/` belong to the application. The table makes no request
 * before it is used, or has a copy from an earlier client. Callers must not modify the data that it gives them.
 */
export class RecordTable {
  /** Set a record's merge before `connect`. Of a record without one, the version that was written later is kept. */
  readonly merges = new Map<string, Merge>();
  private readonly sealer: RecordSealer;
  private readonly copies: Copies;
  private readonly turns = new Turns();
  private readonly slots = new Map<string, Slot>();
  private readonly refused = new Set<string>(); // copies that the relay had no room for, on this connection
  private loading: Promise<void> | undefined;
  private syncedOn: LogLink | undefined;
  private isUsed = false;
  private isStale = false; // the relay may have changes that the copies lack
  private following: LogLink | undefined; // the connection on which `follow` is running

  constructor(private readonly options: RecordTableOptions) {
    this.sealer = new RecordSealer(options.identity);
    this.copies = new Copies(options.storage, `record/${options.identity.key}/`, (err) => {
      if (options.links.error === undefined) options.onError(asError(err)); // after the client, its storage may have been closed
    });
  }

  /** Reads the device's copies, unless that has been done. */
  load(): Promise<void> {
    this.loading ??= this.copies.load(this.sealer).then(() => {
      if (this.copies.all().length > 0) this.use();
    });
    return this.loading;
  }

  /** Returns the data of the device's copy, which is empty if there is none. It is no use of the table. */
  cached(name: string): Bytes {
    return this.copies.all().find((copy) => copy.name === name)?.data ?? none;
  }

  /** Returns the copies whose names have a prefix, without the deleted ones. */
  allCached(prefix: string): Copy[] {
    return this.copies.all().filter(({ name, data }) => data.length > 0 && name.startsWith(prefix));
  }

  /** Calls f, which must not throw, when a copy changes through this device or another. It is no use of the table. */
  onChange(f: (name: string) => void): Off {
    this.copies.listeners.add(f);
    return () => void this.copies.listeners.delete(f);
  }

  /** Keeps the copies current from now on. */
  use(): void {
    if (this.isUsed) return;
    this.isUsed = true;
    void this.follow();
  }

  /** Must be called after each login, and for each notice `records_changed`. */
  notice(): void {
    this.isStale = true;
    void this.follow();
  }

  /** Compares all records with the relay's. Afterwards, the copies include every write that had succeeded before the call. */
  sync(signal?: AbortSignal): Promise<void> {
    return this.withTurn(signal, (turn) => this.compare(turn));
  }

  /** Like `sync`, but does nothing if that has been done on this connection, and the relay has not told of a change since. */
  refresh(signal?: AbortSignal): Promise<void> {
    return this.withTurn(signal, async (turn) => {
      if (this.syncedOn !== turn.link || this.isStale) await this.compare(turn);
    });
  }

  /**
   * Returns the relay's data of a record, which is empty if the record is missing or does not open. Unlike `read`, it may be
   * awaited while a frame of the session is being handled, by one caller at a time. The device's copy follows later.
   */
  async peek(name: string, session: Session): Promise<Bytes> {
    this.use();
    const id = await this.sealer.idOf(name);
    const { version, data } = await this.options.requests.askUrgently(session, 'get_record', { id });
    if (typeof version !== 'string') return none;
    const record = await this.sealer.open(id, version, fromBase64url(String(data)) ?? none).catch(() => undefined);
    return record?.data ?? none;
  }

  /** Returns a record's data after a `sync`. */
  read(name: string, signal?: AbortSignal): Promise<Bytes> {
    return this.withTurn(signal, async (turn) => (await this.current(turn, name))?.data ?? none);
  }

  /**
   * Replaces a record's data with the result of change, and resolves when the relay has that. Empty data deletes the record,
   * and unchanged data is not written. After a conflict, change is called again with the newer data, which may include its own
   * earlier result if a connection was lost. It must not wait for this table. The errors include NoRecords and NoRoom.
   */
  update(name: string, change: (old: Bytes) => Bytes | Promise<Bytes>, signal?: AbortSignal): Promise<void> {
    return this.withTurn(signal, (turn) => repeatOnConflict(turn, async () => {
      const old = await this.current(turn, name);
      const data = await change(old?.data ?? none);
      if (data.length > maxData) {
        throw new SottoError('too-large', `a record can have ${maxData} bytes, and this one has ${data.length}`);
      }
      const next = equal(data, old?.data ?? none) ? old : await this.sealer.seal(name, data, old);
      if (next === undefined || next.version === this.slots.get(next.id)?.version) return;
      await this.makeRoom(turn, next.id);
      await this.put(turn, next);
      await this.copies.keep(next);
    }));
  }

  /** Waits for a connection to a relay that keeps records, and calls f while no other call uses the relay. */
  private async withTurn<T>(signal: AbortSignal | undefined, f: (turn: Turn) => Promise<T>): Promise<T> {
    this.isUsed = true;
    await this.load();
    return untilAborted(this.turns.run('', async () => {
      const link = await this.options.links.retry(async (current) => current, signal);
      if (!link.offers('records')) throw new NoRecords();
      try {
        return await f({ link, signal });
      } finally {
        if (signal?.aborted) this.notice(); // a write may have happened, and the relay does not tell the writer
      }
    }), signal);
  }

  /** Keeps the copies current for as long as notices arrive on this connection. */
  private async follow(): Promise<void> {
    const { link } = this.options.links;
    if (!this.isUsed || !link?.offers('records') || link === this.following) return;
    this.following = link;
    while (!link.signal.aborted && (this.isStale || this.syncedOn !== link)) {
      const pause = await this.refresh().then(() => syncPause, (err: unknown) => {
        if (!link.signal.aborted && this.options.links.error === undefined) this.options.onError(asError(err));
        return failurePause;
      });
      await sleep(pause, link.signal).catch(() => undefined);
    }
    if (this.following === link) this.following = undefined;
  }

  private async current(turn: Turn, name: string): Promise<Copy | undefined> {
    await this.compare(turn);
    const id = await this.sealer.idOf(name);
    const error = this.slots.get(id)?.error;
    if (error !== undefined) throw error;
    return this.copies.get(id);
  }

  private async compare(turn: Turn): Promise<void> {
    if (this.syncedOn !== turn.link) this.refused.clear();
    this.isStale = false;
    try {
      await repeatOnConflict(turn, async () => {
        await this.download(turn);
        await this.restore(turn);
      });
    } catch (err) {
      this.notice();
      throw err;
    }
    this.syncedOn = turn.link;
  }

  /** Brings the slots up to date, and takes what is new at the relay into the copies. */
  private async download(turn: Turn): Promise<void> {
    const listed = new Map(Object.entries((await this.ask(turn, 'list_records')).records ?? {}));
    if (listed.size > maxRecords) throw malformed('the relay lists too many records');
    for (const id of this.slots.keys()) if (!listed.has(id)) this.slots.delete(id);
    for (const [id, version] of listed) {
      const own = this.copies.get(id);
      if (own !== undefined && own.version === version) this.slots.set(id, { version: own.version, size: own.sealed.length });
      else if (this.slots.get(id)?.version !== version) await this.fetch(turn, id);
    }
  }

  /** Takes one record from the relay. One that is not authentic counts as lost, and may be replaced. */
  private async fetch(turn: Turn, id: string): Promise<void> {
    const { version, data } = await this.ask(turn, 'get_record', { id });
    if (typeof version !== 'string') return void this.slots.delete(id);
    const sealed = fromBase64url(String(data)) ?? none;
    const slot: Slot = { version, size: sealed.length };
    const theirs = await this.sealer.open(id, version, sealed).catch((err: unknown) => {
      slot.error = asError(err);
    });
    if (theirs) await this.copies.keep(await this.reconcile(this.copies.get(id), theirs));
    this.slots.set(id, slot);
  }

  /** Returns what the device's copy becomes, given the relay's version. */
  private async reconcile(own: Copy | undefined, theirs: Copy): Promise<Copy> {
    if (own === undefined) return theirs;
    const isLater = timeOf(own) > timeOf(theirs);
    const merge = this.merges.get(theirs.name);
    if (merge === undefined) return isLater ? own : theirs;
    let merged: Bytes;
    try {
      merged = merge(own.data, theirs.data);
    } catch {
      return theirs;
    }
    if (merged.length > maxData || equal(merged, theirs.data)) return theirs;
    return isLater && equal(merged, own.data) ? own : this.sealer.seal(theirs.name, merged, own, theirs);
  }

  /** Uploads the copies that differ from the relay's records after a download. */
  private async restore(turn: Turn): Promise<void> {
    for (const own of this.copies.all()) {
      const slot = this.slots.get(own.id);
      if (slot?.version === own.version || slot?.error !== undefined || this.refused.has(own.id)) continue;
      if (slot === undefined && own.data.length === 0 && this.slots.size >= crowded) {
        await this.copies.forget(own.id);
        continue;
      }
      await this.put(turn, own).catch((err: unknown) => {
        if (!(err instanceof NoRoom)) throw err;
        this.refused.add(own.id);
        this.options.onError(err);
      });
    }
  }

  /** Removes the oldest deletion from the relay, if a new record would be one too many. */
  private async makeRoom(turn: Turn, id: string): Promise<void> {
    if (this.slots.has(id) || this.slots.size < maxRecords) return;
    const deletions = this.copies.all()
      .filter((copy) => copy.data.length === 0 && copy.version === this.slots.get(copy.id)?.version);
    deletions.sort((a, b) => Number(timeOf(a) - timeOf(b)));
    const [oldest] = deletions;
    if (oldest === undefined) return;
    await this.ask(turn, 'put_record', { id: oldest.id, replaces: oldest.version });
    this.slots.delete(oldest.id);
    await this.copies.forget(oldest.id);
  }

  private async put(turn: Turn, { id, version, name, sealed }: Copy): Promise<void> {
    const old = this.slots.get(id);
    const capacity = capacityOf(name, old?.size ?? 0);
    const data = base64url(sealed);
    if (data.length + requestOverhead > turn.link.maxPayload) { // the relay would close the connection
      const cause = new SottoError('too-large', `the relay accepts requests of up to ${turn.link.maxPayload} bytes`);
      throw new NoRoom(cause, capacity);
    }
    await this.ask(turn, 'put_record', { id, replaces: old?.version, version, data }).catch((err: unknown) => {
      const isFull = err instanceof SottoError && err.byRelay && ['quota', 'storage-full'].includes(err.code);
      const isInDoubt = err instanceof SottoError && ['closed', 'internal'].includes(err.code);
      if (isInDoubt) throw withUnknownOutcome(err, 'the relay may have stored the record');
      throw isFull ? new NoRoom(err, capacity) : err;
    });
    this.slots.set(id, { version, size: sealed.length });
  }

  private async ask({ signal }: Turn, verb: string, fields: Answer = {}): Promise<Answer> {
    const answer = await this.options.requests.ask(verb, fields, signal);
    if (answer.conflict === true) throw new Conflict();
    return answer;
  }
}

async function repeatOnConflict({ signal }: Turn, f: () => Promise<void>): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await f();
    } catch (err) {
      if (!(err instanceof Conflict) || attempt === maxAttempts) throw err;
    }
    await sleep(Math.random() * Math.min(1000, 5 * 2 ** attempt), signal ?? new AbortController().signal);
  }
}
