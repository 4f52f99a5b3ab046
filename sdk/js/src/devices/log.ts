// A log that only the devices of one identity read and write.

import type { Bytes } from '../util/bytes.js';
import { aBoolean, aFunction, aString, check, checkOptions, checkSignal, withMethod } from '../util/check.js';
import type { Client } from '../client.js';
import { asError, malformed } from '../errors.js';
import { deviceCursorPrefix } from '../groups/devicegroup.js';
import type { Group } from '../groups/group.js';
import { type Log, openLog } from '../history/log.js';
import type { Entry } from '../history/sequencer.js';
import type { LogLink } from '../logport.js';
import { onAbort, untilAborted } from '../util/abort.js';
import { Turns } from '../util/turns.js';
import { isUnusable, listDeviceGroups, openForWriting } from './groups.js';

/** The most entries that a reader gets at a time, and the bytes after which a batch ends early. */
const batchEntries = 500;
const batchBytes = 4 << 20;

export interface DeviceLogEntry {
  /** The same on all devices. */
  id: string;
  data: Bytes;
}

type Take = (entries: DeviceLogEntry[], hasGap: boolean) => unknown;

/**
 * A feed for what an identity's devices share and what grows, such as copies of letters. It lies in a group without members,
 * which the client makes when it is first needed, and does not list among its groups. The relay keeps it as it keeps any feed.
 */
export class DeviceLog {
  readonly #client: Client;
  readonly #name: string;
  /** The relay may change with each connection, and the log with it. */
  #writable = new WeakMap<LogLink, Promise<{ group: Group; log: Log }>>();
  /** Has the reader look for groups that it does not read yet. */
  #discover = (): void => {};
  #follower: { signal: AbortSignal | undefined } | undefined;
  /** One reader at a time for each group, so that an aborted reader stores its cursor before the next starts. */
  readonly #readers = new Turns();

  /** The name has 1 to 100 characters. Make only one DeviceLog of a name for each client. */
  constructor(client: Client, name: string) {
    check('the client', client?.logPort, withMethod('retry', 'a Client'));
    check('the name', name, aString);
    if (!/^[\w.-]{1,100}$/.test(name)) {
      throw malformed('the name of a device log must have 1 to 100 letters, digits, dots, dashes or underscores');
    }
    this.#client = client;
    this.#name = name;
    client.recordTable.onChange((record) => {
      if (record !== 'groups') return;
      this.#writable = new WeakMap(); // another device may have made a group that comes first
      this.#discover();
    });
  }

  /**
   * Adds an entry, and resolves to its id when the relay has stored it. It waits for a connection, and rejects as a log's
   * `append` does. An entry that was on its way when the client was closed may still be stored later.
   *
   * With `notify`, the identity's other devices get a push unless they are connected. They need not list the log for that.
   */
  async append(data: string | Uint8Array, options: { notify?: boolean } = {}): Promise<string> {
    checkOptions(options, { notify: aBoolean });
    const { group, log } = await this.#forWriting();
    const { id, stored } = await log.post(data, { quiet: !options.notify });
    await stored;
    return `${group.id}.${id}`;
  }

  /**
   * Has the relay drop the content of entries. Devices that have read them are not told. Ids that it no longer has are ignored.
   */
  async delete(ids: string[]): Promise<void> {
    check('the ids', ids, { wanted: 'an array of strings', test: (value) => Array.isArray(value) && value.every(aString.test) });
    for (const group of await listDeviceGroups(this.#client)) {
      const own = ids.filter((id) => id.startsWith(`${group.id}.`)).map((id) => id.slice(group.id.length + 1));
      if (own.length > 0) await deleteExisting(await openLog(this.#client, group, this.#name), own);
    }
  }

  /** Has the relay drop all entries. A device that has not read them all gets a gap. The log can be used again. */
  async erase(): Promise<void> {
    for (const group of await listDeviceGroups(this.#client)) {
      try {
        await (await openLog(this.#client, group, this.#name)).erase();
      } catch (err) {
        if (!isUnusable(err)) throw err;
      }
    }
  }

  /**
   * Calls `take` with the entries of all devices, including this one, and then with new ones as they are stored. The client's
   * storage remembers what was taken, so each entry comes once, unless the client ends before the promise of `take` resolves.
   * `hasGap` says that entries may have expired or been lost before this device could read them.
   *
   * A failure is an `error` event of the client, and reading continues after the next login. It ends with the client or the
   * signal, and `follow` can be called again after an abort.
   */
  follow(take: Take, signal?: AbortSignal): void {
    check('take', take, aFunction);
    checkSignal(signal);
    if (this.#follower !== undefined && !this.#follower.signal?.aborted) {
      throw malformed('the device log is already being followed; abort that call first');
    }
    this.#follower = { signal };
    const reading = new Map<Group, Promise<void>>(); // each resolves when its reader has caught up or failed
    const report = (err: unknown): void => {
      const { logPort } = this.#client;
      if (!signal?.aborted && logPort.stopped() === undefined && !isUnusable(err)) logPort.onError(asError(err));
    };
    const start = (group: Group): Promise<void> => new Promise((resolve) => {
      void this.#readers.run(group.name, () => this.#read(group, take, resolve, signal)).catch(report).finally(() => {
        reading.delete(group);
        resolve();
      });
    });
    // All devices end up writing to the first group, so the entries of the others are older.
    const startAll = async (groups: Group[]): Promise<void> => {
      for (const group of groups.reverse()) {
        if (!reading.has(group)) reading.set(group, start(group));
        await reading.get(group);
      }
    };
    this.#discover = () => {
      if (!signal?.aborted) listDeviceGroups(this.#client, signal).then(startAll, report);
    };
    const onLogin = (): void => {
      this.#discover();
      // A device that is closed can open a push only if it has the group's key, so the group is made before the first entry.
      if (!signal?.aborted) this.#forWriting().catch(report);
    };
    onAbort(signal, this.#client.on('connected', onLogin));
    if (this.#client.connected) onLogin();
  }

  async #forWriting(): Promise<{ group: Group; log: Log }> {
    const link = await this.#client.logPort.retry(async (current) => current);
    if (!this.#writable.has(link)) this.#writable.set(link, this.#open(link));
    return this.#writable.get(link)!;
  }

  async #open(link: LogLink): Promise<{ group: Group; log: Log }> {
    try {
      const opened = await openForWriting(this.#client, this.#name);
      this.#discover();
      return opened;
    } catch (err) {
      this.#writable.delete(link);
      throw err;
    }
  }

  async #read(group: Group, take: Take, onCaughtUp: () => void, signal?: AbortSignal): Promise<void> {
    const { storage } = this.#client.logPort;
    const place = `${deviceCursorPrefix}${group.name}/${this.#name}`;
    const stored = (await storage.get(place)) as { cursor: string } | undefined;
    const log = await openLog(this.#client, group, this.#name, signal === undefined ? {} : { signal });
    for await (const batch of inBatches(log.read(stored?.cursor, signal))) {
      const entries = batch.flatMap(({ id, items }) => items.map((data) => ({ id: `${group.id}.${id}`, data })));
      const hasGap = batch.some((entry) => entry.gap);
      if (entries.length > 0 || hasGap) await untilAborted(Promise.resolve(take(entries, hasGap)), signal);
      const { cursor, caughtUp } = batch.at(-1)!;
      if (cursor !== stored?.cursor) await storage.set(place, { version: 1, cursor });
      if (caughtUp) onCaughtUp();
    }
  }

  /** @internal Keeps Vue from wrapping it in a proxy; see Emitter. */
  get [Symbol.toStringTag](): string {
    return 'DeviceLog';
  }
}

async function* inBatches(entries: AsyncIterable<Entry>): AsyncGenerator<Entry[]> {
  let batch: Entry[] = [];
  let bytes = 0;
  for await (const entry of entries) {
    batch.push(entry);
    bytes += entry.items.reduce((sum, item) => sum + item.length, 0);
    if (!entry.caughtUp && batch.length < batchEntries && bytes < batchBytes) continue;
    yield batch;
    batch = [];
    bytes = 0;
  }
}

/** A log refuses to delete any entry if it lacks one of them, as after the relay was restored from a backup. */
async function deleteExisting(log: Log, ids: string[]): Promise<void> {
  try {
    await log.delete(ids);
  } catch (err) {
    if (asError(err).code !== 'not-found') throw err;
    if (ids.length === 1) return;
    await deleteExisting(log, ids.slice(0, ids.length >> 1));
    await deleteExisting(log, ids.slice(ids.length >> 1));
  }
}
