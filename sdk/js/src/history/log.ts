import { type Bytes, concat, random, sha256, utf8 } from '../bytes.js';
import { aBoolean, aGroup, aSignal, aString, check, checkOptions, checkSignal, copyBytes, optional, withMethod } from '../check.js';
import type { Client } from '../client.js';
import { isWellFormed } from '../crypto/content.js';
import { groupAddress } from '../crypto/roster.js';
import { malformed } from '../errors.js';
import type { Group } from '../groups/group.js';
import type { LogReply, RosterView } from '../logport.js';
import { untilAborted } from '../outbox.js';
import { type Frame, newFrame, Type } from '../wire/frame.js';
import { Cursor } from './cursor.js';
import { encodeSnapshot, seal } from './frames.js';
import { type Entry, Reader } from './reader.js';
import { checkAccess, type Source } from './source.js';
import { Writer } from './writer.js';

export interface LogOptions {
  /**
   * Opens a document, which refuses appends when it is full, instead of a feed, which drops its oldest entries. A feed
   * and a document of the same name are different logs.
   */
  document?: boolean;
  signal?: AbortSignal;
}

const Kind = { feed: 1, document: 2 } as const;

/** Checks the arguments that name a log. */
export function checkLog(client: Client, group: Group, name: string): void {
  check('the client', client?.logPort, withMethod('retry', 'a Client'));
  check('the group', group, aGroup);
  check('the name', name, aString);
  if (name === '' || utf8(name).length > 255 || !isWellFormed(name)) throw malformed('the name of a log must be 1 to 255 bytes of UTF-8');
}

/** @internal */
export async function logID(group: Group, name: string, document: boolean): Promise<Bytes> {
  const prefix = concat(await groupAddress(group.owner, group.id), Uint8Array.of(document ? Kind.document : Kind.feed));
  return concat(prefix, await sha256(concat(utf8('sotto log v1\x00'), prefix, utf8(name)))).slice(0, 32);
}

/**
 * Returns a group's log with the given name, which has 1 to 255 bytes. The first log of a group gives the relay the
 * list of members. Only the owner's client can do that, so a member that is first waits until the owner has been
 * online. After that, it also works offline. A relay without logs rejects with `unsupported-version`.
 *
 * It joins a group from `client.group` that lists this client, without asking `acceptGroup`, and waits up to 10 s for its key.
 */
export async function openLog(client: Client, group: Group, name: string, options: LogOptions = {}): Promise<Log> {
  checkLog(client, group, name);
  checkOptions(options, { document: aBoolean, signal: aSignal });
  const id = await logID(group, name, options.document ?? false);
  const port = client.logPort;
  const source: Source = { id, port, view: (link, seen) => port.view(link, group, seen), ending: () => port.ending(group) };
  if (!port.isOffline() || !group.state?.roster?.relay) {
    await port.retry(async (link) => {
      await port.host(link, group, options.signal);
      await source.view(link);
      await checkAccess(source, link, options.signal);
    }, options.signal);
  }
  const writer = new Writer(source);
  await writer.resume();
  return new Log(source, writer);
}

/** A named, append-only log of a group, which the relay keeps and cannot read. Its methods wait while the client is offline. */
export class Log {
  readonly #source: Source;
  readonly #writer: Writer;

  /** @internal */
  constructor(source: Source, writer: Writer) {
    this.#source = source;
    this.#writer = writer;
  }

  /**
   * Adds one entry, and resolves when the relay has stored it. Readers get entries in the order of the calls. It rejects
   * with `too-large` unless the items have a little under 4 MiB together, and with `inbox-full` if a document needs a
   * snapshot.
   *
   * An abort withdraws the entry, unless it is already on its way. If the client or the page is closed first, the entry
   * waits in the client's storage, and the next `openLog` sends it. Either way, readers get it at most once.
   */
  async append(items: string | Uint8Array | (string | Uint8Array)[], signal?: AbortSignal): Promise<void> {
    checkSignal(signal);
    return this.#writer.append([items].flat().map((item) => bytesIn('an item', item)), signal);
  }

  /**
   * Yields the entries after a cursor, or from the start, and then new ones as they are stored, across reconnects.
   * Between entries with `gap`, each arrives once and in its writer's order. Invalid entries are dropped, and are `error`
   * events of the client. When the reader has caught up, at first and after a reconnect, it gets an entry with
   * `caughtUp`, which has no items if nothing was new. By then it has also got the entries that `openLog` found unsent.
   *
   * It ends by throwing: `not-in-room` after a removal, `unknown-key` until an admin invites this client again, the
   * reason why the client has stopped, or that of the signal.
   */
  async *read(cursor?: string | null, signal?: AbortSignal): AsyncGenerator<Entry, void> {
    check('the cursor', cursor, optional(aString));
    checkSignal(signal);
    const start = Cursor.parse(this.#source.id, cursor ?? '');
    const stop = AbortSignal.any([this.#source.ending(), ...(signal ? [signal] : [])]);
    await untilAborted(this.#writer.inherited, stop);
    yield* new Reader(this.#source, start, () => this.append([], stop), stop).entries();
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
    if (id[16] !== Kind.document) throw malformed('a feed has no snapshots; open the log with { document: true }');
    if (!at.isAnchored) throw malformed('a snapshot needs the cursor of an entry');
    const body = encodeSnapshot(at, bytesIn('the state', state));
    await call(this.#source, (roster) => seal(port.identity, roster, id, body, at.anchor), signal);
  }

  /** Deletes the log's entries and snapshot at the relay. It rejects with `denied` unless this client owns the group. */
  async erase(signal?: AbortSignal): Promise<void> {
    checkSignal(signal);
    await call(this.#source, async () => newFrame(Type.erase, { id: random(16), payload: this.#source.id }), signal);
  }
}

function bytesIn(name: string, value: string | Uint8Array): Bytes {
  return typeof value === 'string' ? utf8(value) : copyBytes(name, value, 'a string or a Uint8Array (use JSON.stringify for other values)');
}

/** Sends a frame, on one connection after another, until the relay replies. */
function call(source: Source, build: (roster: RosterView) => Promise<Frame>, signal?: AbortSignal): Promise<LogReply> {
  return source.port.retry(async (link) => {
    const reply = await link.call(await build(await source.view(link)), signal);
    if (reply.error !== undefined) throw reply.error;
    return reply;
  }, signal);
}
