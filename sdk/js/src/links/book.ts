// Holds this identity's links (spec invitations.md, "Several devices"). The storage has what this device has done, and the
// identity's record what all devices have, as far as there is room. A link is the union of both.

import { type Bytes, equal } from '../util/bytes.js';
import type { Client } from '../client.js';
import { SottoError, withUnknownOutcome } from '../errors.js';
import { maxData } from '../identityrecords/seal.js';
import { NoRecords, NoRoom, type RecordTable } from '../identityrecords/table.js';
import { sleep } from '../util/timers.js';
import type { Storage } from '../store/storage.js';
import { exclusively } from '../session/tabs.js';
import {
  decodeRecord, encodeRecord, idOf, isSameLink, mergeApplicants, mergeOffers, recordName, UnknownRecord,
} from './record.js';
import {
  type Applicant, type Departure, findOffer, isForgotten, type Offer, offerName, type StoredOffer, withDepartures,
} from './rules.js';

const maxDepartures = 1024;

/** The least time between two requests to the relay that strangers' letters can cause, in ms. */
const lookupPause = 1000;

/** Reports whether an error means that links have to do without the record. */
const cannotShare = (err: unknown): boolean => err instanceof NoRecords || err instanceof NoRoom || err instanceof UnknownRecord;

export function ignoreCannotShare(err: unknown): void {
  if (!cannotShare(err)) throw err;
}

const notShared = (): SottoError => new SottoError(
  'storage-full', "the relay cannot keep the change for this identity's other devices; use the device that made the link",
);

const offerOf = (stored: StoredOffer): Offer => ({ ...stored, taken: 0, lastEpoch: stored.epoch, shared: false });

export class Book {
  private readonly storage: Storage;
  private readonly table: RecordTable;
  private decoded: { data: Bytes; offers: Offer[] } | undefined; // so that a stranger's request does not have the record decoded
  private nextLookup: Promise<void> | undefined; // one that has not begun
  private lookupsAfter = 0;

  constructor(private readonly client: Client, private readonly onChange: () => void, private readonly stopped: AbortSignal) {
    this.storage = client.logPort.storage;
    this.table = client.recordTable;
    this.table.merges.set(recordName, (own, theirs) => {
      const others = decodeRecord(own).map((o) => ({ ...o, shared: false })); // those at the relay have precedence
      return encodeRecord(mergeOffers(decodeRecord(theirs), others), maxData, this.now()).data;
    });
    this.table.onChange((name) => {
      if (name === recordName) onChange();
    });
  }

  /** Returns the link that a request presents. It does not ask the relay. */
  async find(terms: { group: string; secret: Bytes }): Promise<Offer | undefined> {
    const stored = await findOffer(this.storage, this.client.key, terms);
    const copied = this.copied().filter((o) => o.terms.group === terms.group && equal(o.terms.secret, terms.secret));
    const [offer] = await this.combine(stored === undefined ? [] : [stored], copied);
    return offer;
  }

  /** Returns the links of a group, or of all, in the order of their expiry. It does not ask the relay. */
  async offers(group?: string): Promise<Offer[]> {
    await this.table.load();
    const all = await this.combine(await this.storedOffers(), this.copied());
    all.sort((a, b) => a.terms.expires - b.terms.expires);
    return all.filter((o) => !isForgotten(o, this.now()) && (group === undefined || o.terms.group === group));
  }

  /** Like `offers`, but first asks the relay for the record, if the client is connected. */
  async currentOffers(group?: string): Promise<Offer[]> {
    const connection = this.connection();
    if (connection !== undefined) {
      await this.table.sync(connection).catch((err: unknown) => {
        if (!connection.aborted) ignoreCannotShare(err);
      });
    }
    return this.offers(group);
  }

  /** Brings the device's copy of the record up to date, if the relay has told of a change. */
  refresh(): Promise<void> {
    return this.table.refresh().catch(ignoreCannotShare);
  }

  /** Resolves when the device has all links that were in the record at the time of the call. Calls share their requests. */
  lookUp(): Promise<void> {
    if (this.client.links.link?.offers('records') === false) return Promise.resolve();
    this.nextLookup ??= sleep(Math.min(this.lookupsAfter - Date.now(), lookupPause), this.stopped).then(() => {
      this.nextLookup = undefined;
      this.lookupsAfter = Date.now() + lookupPause;
      return this.table.sync().catch(ignoreCannotShare);
    });
    return this.nextLookup;
  }

  /** Adds a link, its revocation or some of its applicants to the storage. */
  save(offer: StoredOffer, applicants: Applicant[]): Promise<void> {
    return exclusively(this.nameOf(offer), () => this.write(offer, applicants));
  }

  /**
   * Calls decide with the current form of a link, and makes the result durable: first at the relay, and then in the storage.
   * decide returns its argument to change nothing, and is called again if another device has written first.
   */
  async change(offer: Offer, decide: (o: Offer) => Offer): Promise<Offer> {
    if (offer.shared || this.connection() !== undefined) {
      const changed = await this.changeInRecord(offer, decide).catch(ignoreCannotShare);
      if (changed) return changed;
    }
    // If the record cannot have the link, only the device that made it may change it.
    return exclusively(this.nameOf(offer), async () => {
      const before = (await this.find(offer.terms)) ?? this.vanished(offer);
      const after = decide(before);
      if (after === before) return after;
      if (after.copied) throw notShared();
      await this.write(after, changedApplicants(before, after));
      return after;
    });
  }

  /** Throws if the device that made a link cannot learn of its revocation from the record. */
  checkRevokedForAll(offer: Offer): void {
    if (offer.copied && this.copied().some((o) => isSameLink(o, offer) && !o.revoked)) throw notShared();
  }

  /** Adds to the record what only the storage has, as far as the relay can keep it. A client without links makes no request. */
  async share(signal?: AbortSignal): Promise<void> {
    const stored = await this.storedOffers();
    if (stored.length === 0 && this.copied().length === 0) return;
    try {
      await this.table.refresh(signal);
      const wanted = encodeRecord(await this.combine(stored, this.copied()), maxData, this.now());
      if (!equal(wanted.data, this.table.cached(recordName))) await this.update((offers) => this.combine(stored, offers), signal);
    } catch (err) {
      ignoreCannotShare(err);
    }
  }

  /** Stores that a group's links hold beyond an epoch that has ended because a member left. It does not ask the relay. */
  outlast(group: string, from: number, to: number): Promise<void> {
    return exclusively(this.departuresName(group), async () => {
      const offers = (await this.offers(group)).filter((o) => !o.revoked);
      const earliest = Math.min(...offers.map((o) => o.epoch));
      if (from < earliest || from >= to) return;
      for (const o of offers) if (o.copied) await this.save(o, []); // the departures are deleted with the last stored link
      const departures = [...(await this.departures(group)).filter((d) => d.from >= earliest && d.from !== from), { from, to }];
      departures.sort((a, b) => a.from - b.from);
      await this.storage.set(this.departuresName(group), { version: 1, departures: departures.slice(-maxDepartures) });
      this.onChange();
    });
  }

  /** Calls `outlast` for the links that this device knows, and then in the background for those of all devices. */
  async takeOwnDeparture(group: string, from: number, to: number): Promise<void> {
    await this.outlast(group, from, to);
    this.inBackground(() => this.lookUp().then(() => this.outlast(group, from, to)).then(() => this.share()));
  }

  /** Runs work that nobody waits for, repeatedly if need be. It reports a failure, unless the client has stopped. */
  inBackground(work: () => Promise<void>): void {
    this.client.logPort.patience.repeat(work).catch((err: unknown) => {
      if (this.client.logPort.stopped() === undefined) this.client.groupKeys.report(err);
    });
  }

  /**
   * Returns a stand-in for a link that is no longer kept. The stand-in admits nobody: it is expired if the link was dropped for
   * its age, and revoked otherwise.
   */
  private vanished(offer: Offer): Offer {
    return isForgotten(offer, this.now()) ? { ...offer, applicants: [] } : { ...offer, revoked: true };
  }

  /** Returns undefined if the record has no room for the link. */
  private async changeInRecord(offer: Offer, decide: (o: Offer) => Offer): Promise<Offer | undefined> {
    let before = offer;
    let after = offer;
    const included = await this.update(async (offers) => {
      const stored = await findOffer(this.storage, this.client.key, offer.terms);
      const [current] = await this.combine(stored === undefined ? [] : [stored], offers.filter((o) => isSameLink(o, offer)));
      before = current ?? this.vanished(offer);
      after = decide(before);
      return [...offers.filter((o) => !isSameLink(o, offer)), after];
    });
    if (!included.includes(after)) return undefined;
    if (after === before) return after;
    await this.save(after, changedApplicants(before, after)).catch((err: unknown) => {
      throw withUnknownOutcome(err, 'the relay has the change of the link');
    });
    return after;
  }

  /**
   * Writes the record with the links that change makes of its present ones, and returns those that fit. If the relay lets it
   * grow no further, it leaves out more applicants.
   */
  private async update(change: (offers: Offer[]) => Promise<Offer[]>, signal?: AbortSignal): Promise<Offer[]> {
    let included: Offer[] = [];
    const write = (size: number): Promise<void> => this.table.update(recordName, async (old) => {
      const record = encodeRecord(await change(decodeRecord(old)), size, this.now());
      included = record.included;
      return record.data;
    }, signal);
    await write(maxData).catch((err: unknown) => {
      if (err instanceof NoRoom && err.capacity > 0) return write(err.capacity);
      throw err;
    });
    return included;
  }

  /** Merges stored links with those of a record, and applies the stored departures. */
  private async combine(stored: StoredOffer[], copied: Offer[]): Promise<Offer[]> {
    const offers = mergeOffers(stored.map(offerOf), copied);
    const departures = new Map<string, Departure[]>();
    for (const group of new Set(offers.map((o) => o.terms.group))) departures.set(group, await this.departures(group));
    return offers.map((o) => withDepartures(o, departures.get(o.terms.group)!));
  }

  /** Returns the links in the device's copy of the record. A record in a newer format has none for this release. */
  private copied(): Offer[] {
    const data = this.table.cached(recordName);
    if (this.decoded?.data !== data) {
      this.decoded = { data, offers: [] };
      try {
        this.decoded.offers = decodeRecord(data);
      } catch (err) {
        this.client.groupKeys.report(err);
      }
    }
    return this.decoded.offers;
  }

  /** Returns the links in the storage, and forgets the old ones. */
  private async storedOffers(): Promise<StoredOffer[]> {
    const all = ((await this.storage.list(offerName(this.client.key, ''))) as [string, StoredOffer][]).map(([, o]) => o);
    const kept = all.filter((o) => !isForgotten(o, this.now()));
    for (const o of all.filter((other) => !kept.includes(other))) {
      if (!kept.some(({ terms }) => terms.group === o.terms.group)) await this.storage.delete(this.departuresName(o.terms.group));
      await this.storage.delete(this.nameOf(o));
    }
    return kept;
  }

  /** Is `save` for a caller that holds the link's lock. */
  private async write(offer: StoredOffer, applicants: Applicant[]): Promise<void> {
    const old = await findOffer(this.storage, this.client.key, offer.terms);
    const { terms, page, uses, epoch, admins, copied } = old ?? offer;
    const stored: StoredOffer = {
      version: 1, terms, page, uses, epoch, admins, ...(copied && { copied }),
      revoked: offer.revoked || old?.revoked === true,
      applicants: mergeApplicants(old?.applicants ?? [], applicants),
    };
    await this.storage.set(this.nameOf(offer), stored);
    this.onChange();
  }

  private async departures(group: string): Promise<Departure[]> {
    const stored = (await this.storage.get(this.departuresName(group))) as { departures: Departure[] } | undefined;
    return stored?.departures ?? [];
  }

  /** Returns a signal that is aborted when the present connection ends, or undefined if there is none. */
  private connection(): AbortSignal | undefined {
    const signal = this.client.links.link?.signal;
    return signal?.aborted ? undefined : signal;
  }

  private nameOf(offer: StoredOffer): string {
    return offerName(this.client.key, idOf(offer));
  }

  private departuresName(group: string): string {
    return `departures/${this.client.key}/${group}`;
  }

  private now(): number {
    return this.client.groupKeys.login.now();
  }
}

function changedApplicants(before: Offer, after: Offer): Applicant[] {
  const unchanged = new Set(before.applicants);
  return after.applicants.filter((a) => !unchanged.has(a));
}
