// Finds the cards to which key blocks are sealed (spec groups.md, "Lasting cards").

import { base64, type Bytes, fromBase64, hex } from '../util/bytes.js';
import type { Identity, Key } from '../crypto/identity.js';
import { lastingCardSize, lastingSealKey, newLastingCard, verifyLastingCard } from '../crypto/lastingcard.js';
import type { OpenKey } from '../crypto/seal.js';
import { asError } from '../errors.js';
import type { LogLink } from '../logport.js';
import type { Storage } from '../store/storage.js';
import { mayPass } from '../util/patience.js';
import type { AskRelay } from './leaving.js';

/** The most keys in one request. */
const batchSize = 32;

export interface LastingCardsOptions {
  identity: Identity;
  storage: Storage;
  /** Of the cards' names in the storage. */
  cardPrefix: string;
  ask: AskRelay;
}

export class LastingCards {
  private made: Promise<{ card: Bytes; key: OpenKey }> | undefined;

  constructor(private readonly options: LastingCardsOptions) {}

  /** The client's own card. */
  get own(): Promise<{ card: Bytes; key: OpenKey }> {
    return (this.made ??= newLastingCard(this.options.identity));
  }

  /**
   * Stores the client's card at the relay, and reports whether the card was new to the relay. It rejects after a temporary
   * failure.
   */
  async publish(signal: AbortSignal): Promise<boolean> {
    const { card } = await this.own;
    const answer = await this.options.ask('put_lasting_card', { card: base64(card) }, signal).catch((err: unknown) => {
      if (mayPass(err)) throw err;
    });
    return answer?.new === true;
  }

  /** Returns the cards that the client has of some keys. */
  async known(keys: Key[]): Promise<Map<Key, Bytes>> {
    const { identity, storage, cardPrefix } = this.options;
    const found = new Map<Key, Bytes>();
    await Promise.all(keys.map(async (key) => {
      const stored = key === identity.key ? this.own : (storage.get(cardPrefix + key) as Promise<{ card: Bytes } | undefined>);
      const card = (await stored.catch(() => undefined))?.card;
      if (card !== undefined) found.set(key, card);
    }));
    return found;
  }

  /** Like `known`, but asks the relay for the missing cards, and stores them. It rejects if a request fails. */
  async find(link: LogLink | undefined, keys: Key[]): Promise<Map<Key, Bytes>> {
    const { storage, cardPrefix } = this.options;
    const found = await this.known(keys);
    if (!link?.offers('logs')) return found;
    const missing = keys.filter((key) => !found.has(key));
    for (let i = 0; i < missing.length; i += batchSize) {
      const cards = await this.fetch(link, missing.slice(i, i + batchSize));
      for (const [key, card] of cards) found.set(key, card);
      await Promise.allSettled([...cards].map(([key, card]) => storage.set(cardPrefix + key, { version: 1, card })));
    }
    return found;
  }

  /** Returns the valid cards that the relay has of some keys. */
  private async fetch(link: LogLink, keys: Key[]): Promise<Map<Key, Bytes>> {
    const { cards } = await this.options.ask('get_lasting_cards', { keys: keys.join('') }, link.signal).catch((err: unknown) => {
      if (asError(err).code !== 'unknown-verb') throw err;
      return { cards: '' }; // this relay keeps no lasting cards
    });
    const joined = fromBase64(String(cards)) ?? new Uint8Array(0);
    const valid = new Map<Key, Bytes>();
    for (let at = 0; at < Math.min(joined.length, keys.length * lastingCardSize); at += lastingCardSize) {
      const card = joined.slice(at, at + lastingCardSize);
      const owner = hex(lastingSealKey(card).owner);
      if (keys.includes(owner)) await verifyLastingCard(card).then(() => valid.set(owner, card), () => undefined);
    }
    return valid;
  }
}
