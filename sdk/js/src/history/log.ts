import { anySignal, untilAborted } from '../util/abort.js';
import { base64url, type Bytes, concat, random, u64, utf8, view } from '../util/bytes.js';
import {
  aBoolean, aGroup, aSignal, aString, check, checkOptions, checkSignal, copyBytes, optional, withMethod,
} from '../util/check.js';
import type { Client } from '../client.js';
import { isWellFormed } from '../crypto/content.js';
import { malformed } from '../errors.js';
import type { Group } from '../groups/group.js';
import type { LogPort, LogReply, RosterView } from '../logport.js';
import { encodeFrame, type Frame, newFrame, Type } from '../wire/frame.js';
import { endOfLog } from './backward.js';
import { Cursor } from './cursor.js';
import { adminView, findDeletions, findEntry, searchMargin } from './deletion.js';
import { markCurrent, type Outdated, outdatedBy, sealingView } from './epoch.js';
import { encodeSnapshot, seal, snapshotID } from './frames.js';
import { frameID, parseID } from './id.js';
import { logID } from './logid.js';
import { type Page, readPage } from './page.js';
import { Reader } from './reader.js';
import { deleterView, writerView } from './readonly.js';
import type { Entry } from './sequencer.js';
import { sharedWriter } from './shared.js';
import { checkAccess, checkFeed, isFeed, type Source } from './source.js';
import { type AppendOptions, Writer } from './writer.js';

export interface LogOptions {
  /**
   * Opens a document, which refuses appends when it is full, instead of a feed, which drops its oldest entries. A feed
   * and a document of the same name are different logs.
   */
  document?: boolean;
  signal?: AbortSignal;
}

/** An entry that `post` has queued. */
export interface Pending {
  /** The id that all readers will see. */
  id: string;
  /** Resolves when the relay has stored the entry, and rejects as `append` does. */
  stored: Promise<void>;
}

/** Checks the arguments that name a log. */
export function checkLog(client: Client, group: Group, name: string): void {
  check('the client', client?.logPort, withMethod('retry', 'a Client'));
  check('the group', group, aGroup);
  check('the name', name, aString);
  if (name === '' || utf8(name).length > 255 || !isWellFormed(name)) throw malformed('the name of a log must be 1 to 255 bytes of UTF-8');
}

/** @internal A document has so many further logs, for what does not fit into one entry. */
export const overflowLogs = 2;

/**
 * Returns a group's log with the given name, which has 1 to 255 bytes. The first log of a group gives the relay the
 * list of members. Only the owner's client can do that, so a member that is first waits until the owner has been
 * online. After that, it also works offline. A relay without logs rejects with `unsupported-version`.
 *
 * It joins a group from `client.group` that lists this client, without asking `acceptGroup`, and waits up to 10 s for its key.
 *
 * It succeeds at a relay from which the group has moved, and `group.moved` then says where it is.
 *
 * A client's calls for the same log share one queue of entries, so a service may call it for each request.
 */
export async function openLog(client: Client, group: Group, name: string, options: LogOptions = {}): Promise<Log> {
  checkLog(client, group, name);
  checkOptions(options, { document: aBoolean, signal: aSignal });
  const source = await connect(client.logPort, group, await logID(group, name, options.document ?? false), options.signal, checkAccess);
  const writer = await sharedWriter(source);
  if (group.moved !== undefined) await writer.source.onMoved?.();
  const overflow = Array.from({ length: options.document ? overflowLogs : 0 }, (_, i) => i);
  const overflowIDs = (): Promise<Bytes[]> => Promise.all(overflow.map((i) => logID(group, name, true, i)));
  return new Log(writer.source, writer, overflowIDs, { group: group.name, name, document: options.document });
}

/** @internal Opens a document for a caller that reads it at once, and that keeps its unconfirmed entries itself. */
export async function openDocument(port: LogPort, group: Group, name: string, overflow: number | undefined, signal: AbortSignal): Promise<Log> {
  const source = await connect(port, group, await logID(group, name, true, overflow), signal);
  const writer = new Writer(source, false);
  await writer.resume();
  return new Log(source, writer);
}

/** Makes sure that the relay has the group's roster, unless the client is offline and knows that it had. */
async function connect(port: LogPort, group: Group, id: Bytes, signal?: AbortSignal, verify?: typeof checkAccess): Promise<Source> {
  const source: Source = {
    id, port, view: (link, seen) => port.view(link, group, seen), ending: () => port.ending(group),
    moved: (link) => port.moved(link, group), hasReaders: group.readOnly,
  };
  if (!port.isOffline() || !group.state?.roster?.relay) {
    await port.retry(async (link) => {
      await port.host(link, group, signal);
      await source.view(link);
      await verify?.(source, link, signal);
    }, signal);
  }
  return source;
}

/** A named, append-only log of a group, which the relay keeps and cannot read. Its methods wait while the client is offline. */
export class Log {
  readonly #source: Source;
  readonly #writer: Writer;
  readonly #overflowIDs: () => Promise<Bytes[]>;
  /** @internal The arguments of `openLog`. */
  readonly place: { group: string; name: string; document?: boolean } | undefined;

  /** @internal */
  constructor(source: Source, writer: Writer, overflowIDs = async (): Promise<Bytes[]> => [], place?: Log['place']) {
    this.place = place;
    this.#source = source;
    this.#writer = writer;
    this.#overflowIDs = overflowIDs;
  }

  /** @internal Keeps Vue from wrapping it in a proxy, which cannot reach private fields. */
  get [Symbol.toStringTag](): string {
    return 'Log';
  }

  /**
   * Adds one entry, and resolves when the relay has stored it. Readers get entries in the order of the calls. It rejects
   * with `too-large` unless the items have a little under 4 MiB together, and with `inbox-full` if a document needs a
   * snapshot. For a reader of the group, it rejects with `denied` and the detail `read-only`, as `delete` and `snapshot` do.
   *
   * An abort withdraws the entry, unless it is already on its way. If the client or the page is closed first, the entry
   * waits in the client's storage, and the next `openLog` sends it. Either way, readers get it at most once. After some errors
   * other than an abort, readers may still get the entry, and the error's `outcome` is then `unknown`. This happens, for example,
   * if the relay's confirmation was lost and the client was then removed from the group.
   */
  async append(items: string | Uint8Array | (string | Uint8Array)[], options?: AbortSignal | AppendOptions): Promise<void> {
    return this.#writer.append(itemsIn(items), optionsIn(options));
  }

  /**
   * Like `append`, but resolves as soon as the entry is queued, also while the client is offline. It waits only while
   * 256 entries or 8 MiB are unconfirmed. Afterwards the signal has no effect; `delete` withdraws the entry.
   */
  async post(items: string | Uint8Array | (string | Uint8Array)[], options?: AbortSignal | AppendOptions): Promise<Pending> {
    const { id, stored } = await this.#writer.post(itemsIn(items), optionsIn(options));
    return { id: base64url(id), stored };
  }

  /**
   * Deletes entries of a feed for everybody, and resolves when the relay has dropped their content. Readers get an entry
   * with `deleted` for each. It rejects with `denied` unless this client is the author, the owner or an admin, with
   * `not-found` for an unknown id, and with `unsupported-version` if the relay cannot delete. Deleting again succeeds.
   *
   * It waits while the client is offline, except for an entry that was posted through this client and is still unsent: that is
   * withdrawn at once, its `stored` rejects with `aborted`, and readers get nothing. Call it again if it was interrupted.
   *
   * The relay finds most entries directly. The client has to read the log backwards to find an entry without a trailer, or an
   * entry by a member who left before this client joined. For an entry that is gone, the client reads the whole log. So pass many
   * ids in one call.
   */
  async delete(ids: string | string[], signal?: AbortSignal): Promise<void> {
    checkFeed(this.#source);
    checkSignal(signal);
    const parsed = [ids].flat().map((id) => {
      check('an id', id, aString);
      return parseID(this.#source.id, id);
    });
    const sent = await untilAborted(this.#writer.cancel(parsed), signal);
    if (sent.length === 0) return;
    await this.checkWriter(signal, deleterView);
    const deletions = await findDeletions(this.#source, sent, await this.#ready(signal));
    await Promise.all(deletions.map((d) => this.#writer.append([], { signal }, d)));
  }

  /**
   * Returns the last n entries of a feed, where n is 0 to 10,000. To follow the log from there, pass the page's cursor to
   * `read`. It waits and rejects as `read` does.
   * It rejects with `malformed` if it has to pass over 131,072 entries that it cannot show, or over 1 GiB.
   */
  latest(n: number, signal?: AbortSignal): Promise<Page> {
    return readPage(this.#source, this.#ready, { seq: endOfLog }, n, signal);
  }

  /** Returns the last n entries before a cursor. For the cursor of an entry, they end with that entry. */
  async upTo(cursor: string, n: number, signal?: AbortSignal): Promise<Page> {
    check('the cursor', cursor, aString);
    const { anchor } = Cursor.parse(this.#source.id, cursor);
    return readPage(this.#source, this.#ready, { seq: view(anchor).getBigUint64(0), anchor }, n, signal);
  }

  /**
   * Returns the cursor after an entry of a feed, which may have been deleted since. If the relay no longer has it, `read`
   * reports a gap there, and goes on with the oldest entry, or after the last one from the same session of that writer. An id
   * has no time, so only an entry's own cursor avoids repeats at a restored relay.
   *
   * It finds an entry as `delete` does, and rejects with `not-found` for an id that no member can have made.
   */
  async after(id: string, signal?: AbortSignal): Promise<string> {
    checkFeed(this.#source);
    check('the id', id, aString);
    checkSignal(signal);
    const parsed = parseID(this.#source.id, id);
    const { found, anchor } = await findEntry(this.#source, parsed, await this.#ready(signal));
    const lostAt = (seq: bigint): Bytes => concat(u64(seq), frameID(parsed));
    if (anchor === undefined) return new Cursor(this.#source.id, lostAt(1n)).toString();
    // With the entries before it, the cursor recognizes their later copies.
    const seq = view(anchor).getBigUint64(0);
    const { cursor } = await readPage(this.#source, this.#ready, { seq, anchor }, searchMargin, signal);
    return found ? cursor : Cursor.parse(this.#source.id, cursor).withAnchor(lostAt(seq)).toString();
  }

  /** @internal Rejects if the client is a reader. It asks the relay only in a group that can have readers. */
  async checkWriter(signal?: AbortSignal, viewFor = writerView): Promise<void> {
    const source = this.#source;
    if (!source.hasReaders) return;
    const attempt = () => source.port.retry((link) => viewFor(source, link), signal);
    await untilAborted(source.port.patience.repeat(attempt, signal), signal);
  }

  /** @internal See adminView. */
  async checkAdmin(signal?: AbortSignal): Promise<void> {
    const source = this.#source;
    const attempt = () => source.port.retry((link) => adminView(source, link), signal);
    await untilAborted(source.port.patience.repeat(attempt, signal), signal);
  }

  /** Waits for the entries that `openLog` found unsent, and returns a signal that also ends with the membership. */
  readonly #ready = async (signal?: AbortSignal): Promise<AbortSignal> => {
    const stop = anySignal([this.#source.ending(), ...(signal ? [signal] : [])]);
    await untilAborted(this.#writer.inherited, stop);
    return stop;
  };

  /**
   * Yields the entries after a cursor, or from the start, and then new ones as they are stored, across reconnects.
   * Between entries with `gap`, each arrives once and in its writer's order. Invalid entries are dropped, and are `error`
   * events of the client. When the reader has caught up, at first and after a reconnect, it gets an entry with
   * `caughtUp`, which has no items if nothing was new. By then it has also got the entries that `openLog` found unsent.
   *
   * It ends by throwing: `not-in-room` after a removal, `unknown-key` until an admin invites this client again,
   * `malformed` if the relay goes on without sending anything new, the reason why the client has stopped, or that of the signal.
   * If the group has moved, it throws a MovedError after all entries, including the one with `caughtUp`.
   */
  read(cursor?: string | null, signal?: AbortSignal): AsyncGenerator<Entry, void> {
    return this.watch(cursor, signal);
  }

  /** @internal Like `read`. It calls onNewSnapshot if the relay has a snapshot that was neither read nor made here. */
  async *watch(cursor?: string | null, signal?: AbortSignal, onNewSnapshot?: () => void): AsyncGenerator<Entry, void> {
    check('the cursor', cursor, optional(aString));
    checkSignal(signal);
    const start = Cursor.parse(this.#source.id, cursor ?? '');
    const stop = await this.#ready(signal);
    yield* new Reader(this.#source, start, () => this.append([], stop), stop, onNewSnapshot).entries();
  }

  /**
   * Replaces the entries of a document up to a cursor with a state of a little under 4 MiB. The state must have all that
   * was read up to there, and nothing that is not in the log. It rejects with `not-found` if there is a later snapshot.
   */
  async snapshot(cursor: string, state: string | Uint8Array, signal?: AbortSignal): Promise<void> {
    check('the cursor', cursor, aString);
    checkSignal(signal);
    const { id, port } = this.#source;
    const at = Cursor.parse(id, cursor);
    if (isFeed(this.#source)) throw malformed('a feed has no snapshots; open the log with { document: true }');
    if (!at.isAnchored) throw malformed('a snapshot needs the cursor of an entry');
    const body = encodeSnapshot(at, bytesIn('the state', state));
    await this.checkWriter(signal);
    await call(this.#source, async (roster) => {
      const frame = await seal(port.identity, roster, id, body, { anchor: at.anchor });
      this.#source.ownSnapshot = await snapshotID(encodeFrame(frame));
      return frame;
    }, signal);
  }

  /** Deletes the log's entries and snapshot at the relay. It rejects with `denied` unless this client owns the group. */
  async erase(signal?: AbortSignal): Promise<void> {
    checkSignal(signal);
    for (const payload of [this.#source.id, ...(await this.#overflowIDs())]) {
      await call(this.#source, async () => newFrame(Type.erase, { id: random(16), payload }), signal);
    }
    await this.#writer.forgetLast();
  }
}

const itemsIn = (items: string | Uint8Array | (string | Uint8Array)[]): Bytes[] => [items].flat().map((item) => bytesIn('an item', item));

function optionsIn(options: AbortSignal | AppendOptions | undefined): AppendOptions {
  if (optional(aSignal).test(options)) return { signal: options as AbortSignal | undefined };
  checkOptions(options, { quiet: aBoolean, signal: aSignal });
  return options as AppendOptions;
}

function bytesIn(name: string, value: string | Uint8Array): Bytes {
  return typeof value === 'string' ? utf8(value) : copyBytes(name, value, 'a string or a Uint8Array (use JSON.stringify for other values)');
}

/**
 * Sends a frame, on one connection after another, until the relay replies. It builds a snapshot again if the relay has a
 * later epoch.
 */
function call(source: Source, build: (roster: RosterView) => Promise<Frame>, signal?: AbortSignal): Promise<LogReply> {
  return source.port.retry(async (link) => {
    for (let refused: Outdated | undefined; ;) {
      const roster = await sealingView(source, link, undefined, refused);
      const frame = await build(roster);
      const reply = await link.call(frame.type === Type.snapshot ? markCurrent(frame) : frame, signal);
      if (reply.error === undefined) return reply;
      refused = outdatedBy(reply, roster.epoch);
      if (refused === undefined) throw reply.error;
    }
  }, signal);
}
