// What is known of others, and the choice of how to seal to them (spec native.md,
// "Choice"): with the card's X-Wing key, or, where there is no card and never was one,
// with the key derived from the identity.

import { anySignal, onAbort, untilAborted } from '../util/abort.js';
import { type Bytes, equal, fromBase64, view } from '../util/bytes.js';
import type { ClockSkew } from '../session/capabilities.js';
import { type Card, claimsExpiry, decodeCard } from '../crypto/card.js';
import { checkedKeyBytes, type Key } from '../crypto/identity.js';
import { asError, SottoError } from '../errors.js';
import { type Answer, type Requests, textField } from '../session/requests.js';
import type { Storage } from '../store/storage.js';
import { exclusively } from '../session/tabs.js';
import { Recent } from '../util/recent.js';
import { Turns } from '../util/turns.js';

/** How far a contact's clock may be ahead of ours, and ours of a contact's. */
export const clockSkew = 24 * 3600 * 1000;

/**
 * How long a card is used before the relay is asked again. A contact that replaces its device publishes a new card at any
 * time, and may be unable to open what is sealed to the old card.
 */
const askAgain = 10 * 60 * 1000;

/** How long such a repeated lookup may delay a letter. A connection that has died silently is noticed only much later. */
const askAgainPatience = 10_000;

/**
 * How long the answer holds that a contact has no card, since it may publish one at any moment.
 * The time that the lookup took is added, up to a limit, so that a burst is not spent on slow lookups.
 */
const missTime = 1000;
const maxMissTime = 10_000;

/** A card is valid for at least this long after its owner was last online. */
const leastAbsence = 44 * 24 * 3600 * 1000;

/** How many contacts are cached, and how many cards a client without storage keeps beside those. */
const maxCards = 4096;

/**
 * How much longer a lookup lasts than the call that began it, in ms, so that the next call can join the lookup. Otherwise
 * overlapping letters with short deadlines would each start a new lookup, and none would be sent.
 */
const lookupGrace = 10_000;

const pruneInterval = 24 * 3600 * 1000;

interface StoredContact {
  floor: Bytes;
  card?: Bytes;
}

interface Contact {
  floor: bigint; // the highest serial that was seen or promised; 0 for none
  card?: Card; // the one with the highest serial that was seen
  asked: number; // when the relay has answered, ms since 1970
  took?: number; // how long it took to answer that there is no card, in ms
  isLegacy?: boolean; // the latest answer was that the contact has logged in only with handshake v1
  lookup?: Promise<Answer | undefined>; // set while the relay is being asked; it resolves to undefined if the lookup is given up
}

/** The relay has no card, or an older one than is known. An absence, a restore and a move cause that as well as an attack. */
export class StaleCard extends SottoError {}

export interface ContactsOptions {
  storage: Storage;
  hasStorage: boolean; // otherwise it is the client's own memory
  prefix: string; // of names in the storage
  requests: Requests;
  /** Waits for the first login attempt, and returns a signal that is aborted when there is no session. */
  online(): Promise<AbortSignal>;
  wrongClock(): ClockSkew | undefined;
  /** Told of a card that is wrong where another serves. */
  onError(err: SottoError): void;
}

export class Contacts {
  private readonly all = new Recent<Key, Contact>(maxCards);
  private readonly turns = new Turns();
  private readonly lookups = new Turns(); // by the first byte of the key, so that at most 256 requests are open
  private writtenCards = 0;
  private prunedAt = 0;
  private isClosed = false;

  constructor(private readonly options: ContactsOptions) {}

  /** Replaces the expired cards in the storage with their serials, unless it has done so within a day. It never rejects. */
  async prune(): Promise<void> {
    const { storage, prefix, onError } = this.options;
    if (Math.abs(Date.now() - this.prunedAt) < pruneInterval) return;
    this.prunedAt = Date.now();
    try {
      for (const [name, listed] of await storage.list(prefix)) {
        if (this.isClosed || !hasExpiredCard(listed)) continue;
        await this.turns.run(name.slice(prefix.length), () => exclusively(name, async () => {
          const kept = await storage.get(name); // it may have got a newer card meanwhile
          if (hasExpiredCard(kept)) await storage.set(name, { floor: kept.floor });
        }));
      }
    } catch (err) {
      if (!this.isClosed) onError(asError(err));
    }
  }

  close(): void {
    this.isClosed = true;
  }

  /**
   * Returns the card to seal to, or undefined if the contact never had one. Only the relay's
   * answer establishes that, however long it takes. A known card is checked with the relay
   * if the last answer is older than askAgain, unless the client is offline. With `quiet`, a StaleCard is not reported if the
   * known card serves. It rejects for a client of MERK-BREP, which would never get a sealed message.
   */
  cardOf(who: Key, signal?: AbortSignal, quiet = false): Promise<Card | undefined> {
    return this.inTurn(who, async (k) => {
      const now = Date.now();
      const usable = usableCard(k);
      const young = usable !== undefined && now < halfLife(usable);
      const first = neverHadCard(k);
      const recent = Math.abs(now - k.asked) < (first ? Math.min(missTime + (k.took ?? 0), maxMissTime) : askAgain); // the clock may be put back
      if (usable !== undefined && recent) return usable;
      if (first && recent) return noCard(who, k);
      const stalled = new AbortController();
      const isRepeat = usable !== undefined && k.asked !== 0;
      const timer = isRepeat ? setTimeout(() => stalled.abort(), askAgainPatience) : undefined;
      try {
        const stops = [signal, stalled.signal, usable && (await this.options.online())].filter((s) => s !== undefined);
        return await this.ask(who, k, anySignal(stops));
      } catch (err) {
        if (stalled.signal.aborted) k.asked = now; // so that the next letters do not wait too
        const e = asError(err);
        const none = meansNoCard(e);
        const withheld = none ? missingError(who, k) : e;
        const isStale = withheld instanceof StaleCard;
        if (quiet && isStale && usable !== undefined) return usable; // the answer is not kept, so that a letter gets its warning
        if (none && e.code !== 'legacy-session') {
          k.asked = Date.now();
          k.took = k.asked - now;
        }
        if (first && none) return noCard(who, k);
        if (usable === undefined || (e.code === 'card' && !young && !isStale)) throw withheld;
        if (e.code === 'card') k.asked = now;
        if (withheld.code === 'card') this.options.onError(withheld);
        return usable;
      } finally {
        clearTimeout(timer);
      }
    });
  }

  /**
   * Takes the card in a contact's notice if it is newer. It returns that card's serial and the
   * newest usable card. Unless the notice was `expected`, nothing is stored for a stranger.
   */
  async update(who: Key, encoded: Bytes, expected: boolean): Promise<{ offered: bigint; newest?: Card }> {
    const card = await this.verified(who, encoded);
    if (!expected && (await this.options.storage.get(this.options.prefix + who)) === undefined) return { offered: card.serial };
    return this.inTurn(who, async (k) => {
      if (card.serial >= k.floor && card.serial !== k.card?.serial) await this.keep(who, k, card.serial, card);
      return { offered: card.serial, newest: usableCard(k) };
    });
  }

  /** Says whether a contact has a card, for all that was heard. */
  hasCard(who: Key): Promise<boolean> {
    return this.inTurn(who, async (k) => !neverHadCard(k));
  }

  /** Reports whether a message to a contact would be sealed without a card. */
  async hasNoCard(who: Key): Promise<boolean> {
    return !(await this.hasCard(who)) && (await this.cardOf(who)) === undefined;
  }

  /** Asks whether a contact can assemble a file that was left at the relay. One without a card is assumed to. */
  takesStoredFiles(who: Key, signal: AbortSignal): Promise<boolean> {
    return this.options.requests.ask('get_card', { key: who }, signal)
      .then((answer) => answer.stored_files === true, (err: unknown) => asError(err).code === 'not-found');
  }

  /** Implements `Client.isLegacy`. */
  isLegacy(who: Key): Promise<boolean> {
    const asked = this.options.requests.ask('get_card', { key: who, legacy: true });
    return asked.then((answer) => answer.legacy === true, () => false);
  }

  /** Implements `Client.fetchesFiles`. */
  async fetchesFiles(who: Key, signal?: AbortSignal): Promise<boolean> {
    try {
      const answer = await this.options.requests.ask('get_card', { key: who }, signal);
      return answer.fetches_files === true;
    } catch (err) {
      if (meansNoCard(asError(err))) return false;
      throw err;
    }
  }

  /** Notes that a contact has a card with at least that serial, as a pairing string says. */
  promise(who: Key, serial: bigint): Promise<void> {
    return this.inTurn(who, async (k) => {
      if (serial <= k.floor) return;
      k.asked = 0;
      await this.keep(who, k, serial, k.card);
    });
  }

  /** Makes the next message to a contact look up its card again. */
  expire(who: Key): Promise<void> {
    return this.inTurn(who, async (k) => void (k.asked = 0));
  }

  /**
   * Notes that a contact has been online. If the relay had no card for the contact, the contact has probably published one since.
   */
  heardFrom(who: Key): void {
    const k = this.all.peek(who);
    if (k === undefined || !neverHadCard(k)) return;
    this.expire(who).catch((err: unknown) => this.options.onError(asError(err)));
  }

  /** Forgets which card a contact had, so that the next message is sealed as to somebody new. */
  forget(who: Key): Promise<void> {
    return this.turns.run(who, async () => {
      await this.options.storage.delete(this.options.prefix + who);
      this.all.delete(who);
    });
  }

  private inTurn<T>(who: Key, f: (k: Contact) => Promise<T>): Promise<T> {
    return this.turns.run(who, async () => {
      let k = this.all.peek(who);
      if (k === undefined) await this.load(who, (k = { floor: 0n, asked: 0 }));
      this.all.set(who, k); // only now: after a failed load the contact would look new
      return f(k);
    });
  }

  private async load(who: Key, k: Contact): Promise<void> {
    const kept = (await this.options.storage.get(this.options.prefix + who)) as StoredContact | undefined;
    if (kept === undefined) return;
    k.floor = view(kept.floor).getBigUint64(0);
    try {
      if (kept.card !== undefined) k.card = await decodeCard(kept.card);
    } catch {
      this.options.onError(cardError(who, 'the stored copy is damaged and will be fetched again')); // the floor still holds
    }
  }

  private keep(who: Key, k: Contact, floor: bigint, card: Card | undefined): Promise<void> {
    return exclusively(this.options.prefix + who, async () => {
      await this.load(who, k); // another tab may know a newer card
      if (floor < k.floor) return;
      const b = new Uint8Array(8);
      view(b).setBigUint64(0, floor);
      const kept: StoredContact = { floor: b };
      const hasRoom = this.options.hasStorage || this.writtenCards < maxCards;
      if (card !== undefined && (hasRoom || floor === 0n)) { // a serial of zero would not show that there is a card
        kept.card = card.encoded;
        this.writtenCards++;
      }
      await this.options.storage.set(this.options.prefix + who, kept);
      void this.prune();
      k.floor = floor;
      if (card !== undefined) k.card = card;
    });
  }

  /** Gets the contact's card from the relay. */
  private async ask(who: Key, k: Contact, signal: AbortSignal): Promise<Card> {
    k.isLegacy = false;
    let answer: Answer | undefined;
    while (answer === undefined) {
      signal.throwIfAborted();
      k.lookup ??= this.lookUp(who, signal).finally(() => delete k.lookup);
      answer = await untilAborted(k.lookup, signal);
    }
    k.isLegacy = answer.legacy === true;
    if (k.isLegacy) throw new SottoError('not-found', 'the contact has no card', true);
    const card = await this.verified(who, fromBase64(textField(answer, 'card')));
    if (card.serial >= k.floor && card.serial !== k.card?.serial) await this.keep(who, k, card.serial, card);
    if (card.serial < k.floor || !equal(k.card!.id, card.id)) throw staleCard(who, 'it is older than one that was seen before');
    k.asked = Date.now();
    return card;
  }

  private async lookUp(who: Key, signal: AbortSignal): Promise<Answer | undefined> {
    const late = new AbortController();
    let timer: ReturnType<typeof setTimeout> | undefined;
    const unwatch = onAbort(signal, () => (timer = setTimeout(() => late.abort(), lookupGrace)));
    const ask = () => this.options.requests.ask('get_card', { key: who, legacy: true }, late.signal);
    try {
      return await untilAborted(this.lookups.run(who.slice(0, 2), ask), late.signal);
    } catch (err) {
      if (late.signal.aborted) return undefined;
      throw err;
    } finally {
      unwatch();
      clearTimeout(timer);
    }
  }

  /** Decodes a card, and checks that it is the contact's and valid now. */
  private async verified(who: Key, encoded: Bytes | undefined): Promise<Card> {
    let card: Card;
    try {
      card = await decodeCard(encoded ?? new Uint8Array(0));
    } catch {
      throw cardError(who, 'it is not signed by its identity; ask the contact to log in again');
    }
    if (!equal(card.identity, checkedKeyBytes(who))) throw cardError(who, 'the relay returned the card of another identity; tell its operator');
    if (!isValid(card, Date.now())) {
      throw cardError(who, `not valid now: ${this.options.wrongClock()?.message ?? "check this device's clock and the contact's"}`);
    }
    return card;
  }
}

function hasExpiredCard(value: unknown): value is StoredContact {
  const { floor, card } = (value ?? {}) as Partial<StoredContact>;
  return card !== undefined && claimsExpiry(card, Date.now()) && floor?.some((byte) => byte > 0) === true;
}

function meansNoCard({ code }: SottoError): boolean {
  return code === 'not-found' || code === 'unknown-verb' || code === 'legacy-session';
}

function neverHadCard({ card, floor }: Contact): boolean {
  return card === undefined && floor === 0n;
}

/** Returns what `cardOf` does for a contact that never had a card, or throws if nothing can be sealed to it. */
function noCard(who: Key, { isLegacy }: Contact): undefined {
  if (!isLegacy) return undefined;
  const message = `the relay says that ${who} uses MERK-BREP, which cannot open sealed messages; if the contact confirms that, ` +
    "return its X25519 key from the option x25519, or send with protection: 'signed', which relays can read";
  throw new SottoError('card', message, false, 'legacy-recipient');
}

function usableCard({ card, floor }: Contact): Card | undefined {
  return card !== undefined && isValid(card, Date.now()) && card.serial >= floor ? card : undefined;
}

function cardError(who: Key, what: string): SottoError {
  return new SottoError('card', `card of ${who}: ${what}`);
}

function staleCard(who: Key, what: string): StaleCard {
  return new StaleCard('card', `card of ${who}: ${what}; ask the contact to log in, or call forgetCard`);
}

/** Returns the error for a card that is known to exist, and that the relay does not have. */
function missingError(who: Key, { card, floor }: Contact): SottoError {
  // Of a promised card only the serial is known, which is the time when it was made.
  const end = card !== undefined && card.serial >= floor ? card.notAfter : Number(floor) + leastAbsence;
  if (Date.now() <= end) return staleCard(who, 'the relay has none, although one is known to exist');
  const message = `the contact ${who} has probably been away for over 44 days, and its card has expired; ` +
    'send again when it has been online, or call forgetCard to send without forward secrecy and post-quantum protection';
  return new StaleCard('card', message, false, 'card-expired');
}

/** Allows for the contact's clock at the beginning only: after the end it may have erased its keys. */
export function isValid(card: Card, now: number): boolean {
  return now <= card.notAfter && now + clockSkew >= card.notBefore;
}

/** Returns when a contact renews its card. */
function halfLife(card: Card): number {
  return card.notBefore + (card.notAfter - card.notBefore) / 2;
}
