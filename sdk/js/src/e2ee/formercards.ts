// The keys of the cards that a device has published before its identity was shared (spec records.md, "Former cards").
// Contacts go on sealing to such a card for a while, so the other devices need its keys.

import { type Bytes, equal, fromHex, fromUTF8, hex, utf8 } from '../util/bytes.js';
import type { CardSecret } from '../crypto/card.js';
import { asError, malformed, SottoError } from '../errors.js';
import { NoRecords, type RecordTable } from '../identityrecords/table.js';
import { sleep } from '../util/timers.js';
import { mayPass } from '../util/patience.js';
import type { Session } from '../session/session.js';

const recordName = 'cards';
const version = 1;
const fetchPause = 1000; // ms
const maxFetchPause = 8000; // after a temporary refusal

/** Once letters have waited in vain for fetchPatience, over any number of connections, no letter waits for giveUpTime. */
const fetchPatience = 120_000;
const giveUpTime = 10 * 60_000;

const maxMissingKeys = 64; // that one session watches for

/**
 * A row of the record. The id and the secret are in hex, and `expires` is in ms since 1970. The row is removed once it has
 * expired and no letter needs it.
 */
export type FormerCard = [id: string, secret: string, expires: number];

export class FormerCards {
  /** The rows that `fetch` has found last. The device's copy of the record may not have them yet. */
  private fetched: FormerCard[] = [];
  /** The latest fetch of each session, and when it ended. */
  private readonly fetches = new WeakMap<Session, { done: Promise<void>; endedAt: number }>();
  private waited = 0; // ms, since the relay last gave a final answer
  private gaveUpAt = -Infinity;
  /** The ids of the keys for which the latest session has left letters at the relay. */
  private missing: { session: Session; ids: Set<string> } | undefined;

  constructor(private readonly records: RecordTable) {
    records.onChange((name) => {
      if (name !== recordName || !this.cached().some(([id]) => this.missing?.ids.has(id))) return;
      const message = 'logging in again, to get the messages whose key another device has shared';
      this.missing?.session.abandon(new SottoError('disconnected', message));
    });
  }

  /** Ends the session if the key of a letter that it has left at the relay is shared later. Only a login delivers it again. */
  watch(id: Bytes, session: Session): void {
    if (this.missing?.session !== session) this.missing = { session, ids: new Set() };
    if (this.missing.ids.size < maxMissingKeys && this.secretOf(id) === undefined) this.missing.ids.add(hex(id));
  }

  /** Does no I/O. */
  secretOf(id: Bytes): CardSecret | undefined {
    const row = [...this.fetched, ...this.cached()].find(([other]) => other === hex(id));
    return row && fromHex(row[1], 64);
  }

  /** Reads the relay's record. Anyone can send letters for a key that does not exist, so it does that at most once a second. */
  fetch(session: Session): Promise<void> {
    const latest = this.fetches.get(session);
    if (latest !== undefined && performance.now() - latest.endedAt < fetchPause) return latest.done;
    const fetch = {
      endedAt: Infinity,
      done: this.fetchPatiently(session).then(() => {
        fetch.endedAt = performance.now();
      }),
    };
    this.fetches.set(session, fetch);
    return fetch.done;
  }

  private async fetchPatiently(session: Session): Promise<void> {
    while (performance.now() - this.gaveUpAt >= giveUpTime) {
      const began = performance.now();
      try {
        const record = await this.records.peek(recordName, session);
        if (record.length > 0) this.fetched = usableRows(record);
        break;
      } catch (err) {
        if (session.open && !mayPass(err) && asError(err).code !== 'rate-limited') break;
      }
      await sleep(Math.min(fetchPause + this.waited, maxFetchPause), session.signal).catch(() => undefined);
      this.waited += performance.now() - began;
      if (this.waited >= fetchPatience) this.gaveUpAt = performance.now();
      else if (!session.open) return;
    }
    this.waited = 0;
  }

  /** Adds this device's cards to the record. */
  share(own: FormerCard[]): Promise<void> {
    return this.update((known) => [...known, ...own.filter(([id]) => !known.some(([other]) => other === id))]);
  }

  /** Returns the ids of the cards that have expired. It looks only at the device's copy of the record. */
  expired(): string[] {
    return this.cached().filter(([, , expires]) => expires <= Date.now()).map(([id]) => id);
  }

  remove(ids: string[]): Promise<void> {
    return this.update((known) => known.filter(([id]) => !ids.includes(id)));
  }

  private cached(): FormerCard[] {
    return usableRows(this.records.cached(recordName));
  }

  private async update(edit: (known: FormerCard[]) => FormerCard[]): Promise<void> {
    const change = (old: Bytes): Bytes => {
      const rows = edit(decodeFormerCards(old));
      return utf8(rows.length === 0 ? '' : JSON.stringify([version, ...rows]));
    };
    const cached = this.records.cached(recordName);
    if (equal(change(cached), cached)) return;
    await this.records.update(recordName, change).catch((err: unknown) => {
      if (!(err instanceof NoRecords)) throw err;
    });
  }
}

function usableRows(record: Bytes): FormerCard[] {
  try {
    return decodeFormerCards(record);
  } catch {
    return []; // `share` reports it
  }
}

export function decodeFormerCards(data: Bytes): FormerCard[] {
  if (data.length === 0) return [];
  try {
    const [first, ...rows] = JSON.parse(fromUTF8(data) ?? '') as [unknown, ...FormerCard[]];
    if (first === version && rows.every((row) => row.map((field) => typeof field).join() === 'string,string,number')) return rows;
  } catch {
    // It is reported below.
  }
  throw malformed('the record of former cards is damaged or from a newer version; upgrade the client');
}
