// The keys of the cards that a device has published before its identity was shared (spec records.md, "Former cards").
// Contacts go on sealing to such a card for a while, so the other devices need its keys.

import { type Bytes, equal, fromHex, fromUTF8, hex, utf8 } from '../util/bytes.js';
import type { CardSecret } from '../crypto/card.js';
import { malformed } from '../errors.js';
import { NoRecords, type RecordTable } from '../identityrecords/table.js';

const recordName = 'cards';
const version = 1;

/**
 * A row of the record. The id and the secret are in hex, and `expires` is in ms since 1970. The row is removed once it has
 * expired and no letter needs it.
 */
export type FormerCard = [id: string, secret: string, expires: number];

export class FormerCards {
  /** The ids that are looked for, while the record is being read. */
  private search: { ids: Bytes[]; done: Promise<void> } | undefined;

  /** refetch has the relay deliver the skipped letters again. */
  constructor(private readonly records: RecordTable, private readonly refetch: () => void) {}

  /** Looks only at the device's copy of the record. */
  secretOf(id: Bytes): CardSecret | undefined {
    const row = this.cached().find(([other]) => other === hex(id));
    return row && fromHex(row[1], 64);
  }

  /** Reports whether the relay's record has a card that was unknown. If so, its letters come again. It never rejects. */
  async find(id: Bytes): Promise<boolean> {
    this.search ??= { ids: [], done: this.refresh() };
    this.search.ids.push(id);
    await this.search.done;
    return this.secretOf(id) !== undefined;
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
    try {
      return decodeFormerCards(this.records.cached(recordName));
    } catch {
      return []; // `share` reports it
    }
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

  private async refresh(): Promise<void> {
    await this.records.refresh().catch(() => undefined); // the letters are unreadable then
    const { ids } = this.search!;
    this.search = undefined;
    if (ids.some((id) => this.secretOf(id) !== undefined)) this.refetch();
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
