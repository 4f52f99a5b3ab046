// Our cards, and what opens what is sealed to them (spec native.md, "Sealing").
//
// With a storage that lasts, their keys are random and erased in time, so that who
// comes by the identity later does not open what was sealed before. Without one,
// random keys would be lost with the page, and the messages in the inbox with them:
// the keys are derived from the identity and the number of the card, which follows
// from the time. The Go client has the same, so both can have one identity.

import { anySignal } from '../util/abort.js';
import { base64, type Bytes, equal, fromBase64, hex, view } from '../util/bytes.js';
import {
  type Card, type CardSecret, decodeCard, maxCardLife, newCard, newCardSecret, openKeysOf,
} from '../crypto/card.js';
import type { Identity } from '../crypto/identity.js';
import { derivedOpenKey, type OpenKey } from '../crypto/seal.js';
import { clockSkew, isValid } from './contacts.js';
import { asError, SottoError } from '../errors.js';
import type { FormerCard, FormerCards } from './formercards.js';
import { sleep } from '../util/timers.js';
import { pauseIfBusy } from '../util/pause.js';
import { type Backoff, mayPass } from '../util/patience.js';
import { type Requests, textField } from '../session/requests.js';
import type { Storage } from '../store/storage.js';

/** Cards are valid for as long as any may be, and are renewed at half time. */
const cardRenew = maxCardLife / 2;

/**
 * For how long keys open what is sealed to a card that has ended: a message sealed in
 * its last moment is tried for 7 days, and 7 more days allow for a short absence. One further day allows for wrong clocks.
 */
const keyTime = 15 * 24 * 3600 * 1000;

/** How many cards one device gives to the identity's other devices. Only devices that compete have more valid cards. */
const maxShared = 16;

/** A card that starts further in the future than this is replaced. */
const earlyUse = 10 * 60 * 1000;

/** How often is looked whether a card has to be renewed: a timer sleeps as long as the machine does. */
const tendTime = 3600 * 1000;

/** How long a login waits for the relay's answer about the card. */
const answerTime = 5000;

/**
 * How long a login waits for former cards to be shared. The relay's answers come behind the waiting letters, and this may be the
 * device's last login.
 */
const sharingTime = 120_000;

/**
 * How long the client waits for the relay to start delivering stored letters, in ms. Those letters show whether an old key is
 * still needed.
 */
const backlogTime = 1000;

/** How long a letter waits for a storage that fails. No other frame is read meanwhile. */
const storagePatience = 8000;

interface OwnCard {
  card: Card;
  keys: OpenKey[];
}

export class Keyring {
  private readonly derivedKey: OpenKey;
  private stored: (OwnCard & { secret: CardSecret })[] = []; // with random keys, the newest last
  private readonly names = new Set<string>(); // of the records that were read or written
  /**
   * By the id of a random key, when a letter last arrived that needed the key and had waited for a day or more. That letter may
   * not have been handled yet.
   */
  private readonly neededAt = new Map<string, number>();
  private derived: OwnCard[] = []; // this period's first
  private period = NaN; // the number of derived[0]
  private earlier: { period: number; cards: Promise<OwnCard[]> } | undefined; // see earlierCards
  private adopted: Card | undefined; // a card with derived keys under another serial
  private readonly closing = new AbortController();
  private hasTended = false; // as the primary client
  private setAnswered!: () => void;
  private answered = new Promise<void>((resolve) => (this.setAnswered = resolve)); // by the relay, about the card
  /** This resolves when the attempts to publish the card have ended, with false if the last of them has failed temporarily. */
  private isSettled = Promise.resolve(true);
  private sharing: Promise<void> = Promise.resolve(); // the latest call of shareFormer
  private working: Promise<void> | undefined; // in turn
  private outage: Backoff | undefined; // of the storage; letters share it, so that their waits do not add up
  private timer: ReturnType<typeof setInterval> | undefined;

  /** Cards are kept under names that begin with prefix. */
  constructor(
    private readonly identity: Identity, private readonly storage: Storage, private readonly prefix: string,
    private readonly requests: Pick<Requests, 'ask' | 'patience'>, private readonly onError: (err: SottoError) => void,
    private readonly role: { readonly secondary: boolean } = { secondary: false },
    readonly former?: FormerCards, // of a shared identity, which publishes only derived cards
    private readonly fetchesFiles = false,
  ) {
    this.derivedKey = derivedOpenKey(identity);
  }

  private get sharedIdentity(): boolean {
    return this.former !== undefined;
  }

  /** Returns the keys to open with what is sealed to the key with this id. `sent` is when the relay accepted it. */
  async openKeys(id: Bytes, sent = Date.now()): Promise<OpenKey[]> {
    if (id.every((x) => x === 0)) return [this.derivedKey];
    const all = () => [...this.stored, ...this.derived];
    const isNamed = ({ card }: OwnCard): boolean => equal(card.id, id) || equal(card.letterKeyID, id);
    const isKnown = () => all().some(isNamed);
    if (!isKnown()) await this.tendPatiently();
    const secret = isKnown() ? undefined : this.former?.secretOf(id);
    const random = secret === undefined ? this.stored.find(isNamed)?.card.id : id;
    if (random !== undefined && Date.now() - sent >= clockSkew) this.neededAt.set(hex(random), Date.now());
    // The record has separate rows for a card's id and its letterKeyID.
    if (secret !== undefined) return openKeysOf({ id, letterKeyID: id }, secret);
    const earlier = isKnown() ? [] : await this.earlierCards(this.periodAt(sent));
    return [...all(), ...earlier].flatMap((own) => own.keys);
  }

  /** Waits for a failing storage, since a letter that cannot be opened stays at the relay until the next login. */
  private async tendPatiently(): Promise<void> {
    for (;;) {
      try {
        await this.tend();
        this.outage = undefined;
        return;
      } catch (err) {
        this.outage ??= this.requests.patience.backoff(storagePatience);
        // Throw a plain Error. A SottoError, as from a FileStorage, would be taken for a fault of the letter, and the letter
        // would be deleted.
        if (!mayPass(asError(err)) || this.outage.isOver) throw new Error(asError(err).message, { cause: err });
        await this.outage.pause();
      }
    }
  }

  /** Returns the derived cards for the letters of a period that has passed. Letters come in order, so one result is kept. */
  private async earlierCards(period: number): Promise<OwnCard[]> {
    if (period >= this.period || period < 2) return [];
    if (this.earlier?.period !== period) this.earlier = { period, cards: this.deriveAround(period) };
    return this.earlier.cards;
  }

  /** Returns the serial of our current card, which may not have reached the relay yet. */
  async serial(): Promise<bigint> {
    await this.tend();
    // The primary session decides which card is current, and may use another storage.
    const published = this.role.secondary ? await this.fetch() : undefined;
    return (published ?? this.current).serial;
  }

  /**
   * Sees to it that the relay has a card whose keys we hold, after each login. It resolves when the
   * relay has accepted or refused the card, has taken too long, or the signal is aborted. It also waits for former cards to be
   * shared.
   */
  async announce(signal?: AbortSignal): Promise<void> {
    this.timer ??= setInterval(() => void this.tendAndPut(), tendTime);
    const answered = new AbortController();
    this.answered = this.tendAndPut();
    void this.answered.then(() => {
      this.setAnswered();
      answered.abort();
    });
    await this.working?.catch(() => undefined); // making the card does not count against the relay
    await sleep(answerTime, anySignal(signal ? [answered.signal, signal] : [answered.signal])).catch(() => undefined);
    await this.awaitSharing(signal);
  }

  private async awaitSharing(signal?: AbortSignal): Promise<void> {
    const ended = new AbortController();
    void this.sharing.then(() => ended.abort());
    const stop = anySignal(signal ? [ended.signal, signal] : [ended.signal]);
    await sleep(sharingTime, stop).catch(() => undefined);
    if (stop.aborted) return;
    const message = "the relay has not yet stored this device's keys for the identity's other devices; keep the client connected";
    this.onError(new SottoError('timeout', message));
  }

  /**
   * Returns the current card, once the relay has it or has refused it for good. Before that, the relay would drop a letter that is
   * resealed to the card as a duplicate. It rejects if the attempts to publish the card have been given up.
   */
  async announced(): Promise<Card> {
    await this.answered;
    if (!(await this.isSettled)) throw new SottoError('timeout', 'the relay has not yet stored the card');
    return this.current;
  }

  private get current(): Card {
    const usable = (card?: Card) => (card !== undefined && isValid(card, Date.now()) ? card : undefined);
    const random = this.sharedIdentity ? undefined : usable(this.stored.at(-1)?.card);
    const own = random ?? this.derived[0]!.card;
    const adopted = usable(this.adopted);
    return adopted !== undefined && adopted.serial >= own.serial ? adopted : own;
  }

  close(): void {
    this.closing.abort();
    clearInterval(this.timer);
  }

  private async tendAndPut(backoff?: Backoff): Promise<void> {
    try {
      await this.tend();
      this.sharing = this.requests.patience.repeat(() => this.shareFormer()).catch((err: unknown) => this.report(err));
      await this.publish();
      await this.erase();
    } catch (err) {
      if (backoff === undefined || !mayPass(asError(err))) this.report(err);
      if (mayPass(asError(err))) {
        this.isSettled = this.putLater(backoff ?? this.requests.patience.backoff());
        return;
      }
    }
    this.isSettled = Promise.resolve(true);
  }

  private async putLater(backoff: Backoff): Promise<boolean> {
    await backoff.pause();
    if (backoff.isOver) return false;
    await this.tendAndPut(backoff);
    return this.isSettled;
  }

  private report(err: unknown): void {
    const e = asError(err);
    if (!['closed', 'unknown-verb', 'legacy-session', 'disconnected'].includes(e.code)) this.onError(e);
  }

  /** No contact seals to a card that has expired, so the keys of such cards stay on this device. */
  private async shareFormer(): Promise<void> {
    const valid = this.stored.slice(-maxShared).filter(({ card }) => Date.now() <= card.notAfter);
    await this.former?.share(valid.flatMap(({ card, secret }) =>
      [card.id, card.letterKeyID].map((id): FormerCard => [hex(id), hex(secret), card.notAfter + keyTime])));
  }

  private async publish(): Promise<void> {
    const offered = this.role.secondary ? this.renewalOf(await this.fetch()) : this.current;
    if (offered === undefined) return;
    try {
      await this.put(offered);
    } catch (err) {
      if (asError(err).code !== 'denied') throw err;
      const published = await this.fetch();
      if (published === undefined || published.serial < offered.serial) throw err;
      if (this.role.secondary) return;
      await this.inTurn(() => this.supersede(published));
      await this.put(this.current);
    }
  }

  /** Returns the card with which a secondary client replaces the one at the relay, if any. */
  private renewalOf(published: Card | undefined): Card | undefined {
    if (published === undefined) return this.current;
    const { card } = this.derived[0]!;
    const isOutdated = this.isDerived(published) && published.notBefore < card.notBefore;
    return isOutdated || published.notAfter < Date.now() ? card : undefined;
  }

  private isDerived(other: Card): boolean {
    return this.derived.some(({ card }) => equal(card.xwing, other.xwing) && equal(card.x25519, other.x25519));
  }

  private async put(card: Card): Promise<void> {
    const flags = { stored_files: true, ...(this.fetchesFiles && { fetches_files: true }) };
    await this.requests.ask('put_card', { card: base64(card.encoded), ...flags });
  }

  /** Returns this identity's card at the relay, verified, or undefined if there is none. */
  private async fetch(): Promise<Card | undefined> {
    try {
      const answer = await this.requests.ask('get_card', { key: this.identity.key });
      const card = await decodeCard(fromBase64(textField(answer, 'card')) ?? new Uint8Array(0));
      return equal(card.identity, this.identity.public) ? card : undefined;
    } catch (err) {
      if (asError(err).code === 'not-found') return undefined;
      throw err;
    }
  }

  /** Adopts the card of another holder of the identity if its keys are here, and otherwise makes a newer one. */
  private async supersede(other: Card): Promise<void> {
    if (this.current.serial > other.serial) return; // done after an earlier login
    if (this.isDerived(other) && isFresh(other, Date.now())) {
      this.adopted = other;
    } else if (this.storage.persistent && !this.sharedIdentity) {
      await this.renew(other.serial);
    } else {
      // It lasts as long as the other card, to which contacts would go back if the relay had none. If it starts
      // late for that, it has the next period's keys, which are tried for as long as it is in use.
      const start = this.derived[0]!.card.notBefore;
      const from = Math.max(start, Math.min(other.notBefore, Date.now()));
      const secret = await this.identity.cardSecret(BigInt(from > start ? this.period + 1 : this.period));
      this.adopted = await newCard(this.identity, other.serial + 1n, from, from + maxCardLife, secret);
    }
  }

  /** Reads, makes and renews cards, as it is time to. A secondary client only reads. */
  private tend(): Promise<void> {
    return this.inTurn(async () => {
      await this.derive(Date.now());
      if (!this.storage.persistent) return;
      await this.load();
      if (this.role.secondary) return;
      const newest = this.stored.at(-1)?.card;
      const isDue = newest === undefined || !isFresh(newest, Date.now());
      // A device that has become shared does not publish this card. It marks the return, from which `erase` counts.
      const hasReturned = !this.hasTended && newest !== undefined && newest.notAfter + keyTime < Date.now();
      if (this.sharedIdentity ? hasReturned : isDue) await this.renew(newest?.serial ?? 0n);
      this.hasTended = true;
    });
  }

  private inTurn(f: () => Promise<void>): Promise<void> {
    const turn = (this.working ?? Promise.resolve()).catch(() => undefined).then(f);
    this.working = turn;
    void turn.catch(() => undefined).then(() => {
      if (this.working === turn) this.working = undefined;
    });
    return turn;
  }

  /** Reads the cards that are new in the storage, which other tabs may share. */
  private async load(): Promise<void> {
    for (const [name, value] of await this.storage.list(this.prefix)) {
      if (this.names.has(name)) continue;
      this.names.add(name);
      try {
        const { card, secret } = value as { card: Bytes; secret: CardSecret };
        const decoded = await decodeCard(card);
        this.stored.push({ card: decoded, secret, keys: await openKeysOf(decoded, secret) });
      } catch (err) {
        this.onError(asError(err)); // it is damaged; the others serve
      }
    }
    this.stored.sort((a, b) => (a.card.serial < b.card.serial ? -1 : 1));
  }

  private isNeeded(id: string): boolean {
    return Date.now() - (this.neededAt.get(id) ?? -Infinity) < keyTime;
  }

  /**
   * Returns the cards whose keys may be erased. keyTime must have passed since the card ended. If there are later cards, keyTime
   * must also have passed since the start of a card that was made around the old card's end, or later. After a long absence, that
   * start is the time of the client's return, and the relay has kept the letters until then.
   */
  private obsolete(): OwnCard[] {
    const now = Date.now();
    return this.stored.filter(({ card }, i) => {
      const later = this.stored.slice(i + 1);
      const isSettled = ({ card: next }: OwnCard) =>
        next.notBefore >= card.notAfter - 2 * clockSkew && next.notBefore + keyTime < now;
      return card.notAfter + keyTime < now && (later.length === 0 || later.some(isSettled)) && !this.isNeeded(hex(card.id));
    });
  }

  private obsoleteFormer(): string[] {
    return this.former?.expired().filter((id) => !this.isNeeded(id)) ?? [];
  }

  /** Erases the obsolete keys, once the relay has accepted the current card. */
  private async erase(): Promise<void> {
    if (this.role.secondary || this.obsolete().length + this.obsoleteFormer().length === 0) return;
    await sleep(backlogTime, this.closing.signal).catch(() => undefined);
    if (this.closing.signal.aborted) return;
    this.former?.remove(this.obsoleteFormer()).catch((err: unknown) => this.report(err));
    await this.inTurn(async () => {
      for (const old of this.obsolete()) {
        await this.storage.delete(this.name(old.card));
        this.stored = this.stored.filter((own) => own !== old);
        this.neededAt.delete(hex(old.card.id));
      }
    });
  }

  /**
   * Makes a new card, which is current once it is stored. Serials are times, so that
   * they increase even if the storage is lost; a clock that was put back does not let
   * them decrease.
   */
  private async renew(last: bigint): Promise<void> {
    const now = Date.now();
    const serial = BigInt(now) > last ? BigInt(now) : last + 1n;
    const secret = newCardSecret();
    const card = await newCard(this.identity, serial, now - clockSkew, now - clockSkew + maxCardLife, secret);
    await this.storage.set(this.name(card), { card: card.encoded, secret });
    this.names.add(this.name(card));
    this.stored.push({ card, secret, keys: await openKeysOf(card, secret) });
  }

  private name(card: Card): string {
    return this.prefix + String(card.serial).padStart(20, '0');
  }

  /** Period n begins n half lives after 1970, and this much later, so that not everybody's begin at once. */
  private get shift(): number {
    return Number(view(this.identity.public).getBigUint64(0) % BigInt(cardRenew));
  }

  private periodAt(time: number): number {
    return Math.floor((time - this.shift) / cardRenew);
  }

  /** Derives the cards for a time. */
  private async derive(now: number): Promise<void> {
    const current = this.periodAt(now);
    if (current === this.period) return;
    this.derived = await this.deriveAround(current);
    this.period = current;
  }

  /** Returns the cards to which a letter of a period may be sealed, its own first. */
  private async deriveAround(current: number): Promise<OwnCard[]> {
    const cards: OwnCard[] = [];
    // Two back until their keyTime is over, and one ahead for a holder whose clock is.
    for (const number of [current, current - 1, current - 2, current + 1]) {
      await pauseIfBusy();
      const from = number * cardRenew + this.shift;
      const secret = await this.identity.cardSecret(BigInt(number));
      const card = await newCard(this.identity, BigInt(from), from, from + maxCardLife, secret);
      cards.push({ card, keys: (await openKeysOf(card, secret)).map((key) => ({ ...key, reused: true })) });
    }
    return cards;
  }
}

/** Says whether a card need not be renewed: one that was made when the clock was ahead is valid for nobody yet. */
function isFresh(card: Card, now: number): boolean {
  return card.notBefore - earlyUse <= now && now < card.notBefore + cardRenew && now <= card.notAfter;
}
