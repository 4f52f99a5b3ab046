// Seals a sender's letters with one reusable key for each recipient's card, so that most letters need no key exchange (spec
// native.md, "Letter keys").

import { type Bytes, concat, hex, random } from '../util/bytes.js';
import type { Card } from './card.js';
import type { Content } from './content.js';
import type { Identity } from './identity.js';
import { LetterMAC } from './letterid.js';
import { deriveLetterKey, type LetterKey, nonceSize, pad, signSealed } from './seal.js';
import { symmetric } from './symmetric.js';
import { encapsulate } from './xwing.js';

const lifetime = 60_000;
const maxLetters = 256; // for one key
const maxEntries = 1024;

interface Exchange extends LetterKey {
  head: Bytes; // the payload before the nonce
}

interface Entry {
  exchange: Promise<Exchange>;
  created: number; // by the wall clock, which goes on while the machine sleeps
  letters: number;
  timer: ReturnType<typeof setTimeout>;
}

/** A sender's letter keys, in memory only. The caller must call `close` when it is done with them. */
export class LetterKeys {
  /** Derives the token that is in the letter with an id. */
  readonly tokens: LetterMAC;
  readonly #entries = new Map<string, Entry>();
  #closed = false;

  constructor(private readonly identity: Identity) {
    this.tokens = new LetterMAC(identity, 'sotto receipt token v1\x00');
  }

  /** Like `seal` in seal.ts, for a card whose owner supports letter keys. */
  async seal(to: Card, id: Bytes, content: Content): Promise<{ payload: Bytes; signature: Bytes }> {
    const plaintext = pad(content, await this.tokens.derive(to.identity, id));
    const { head, key, nonceKey } = await this.#use(to);
    // Two copies of a process repeat a nonce only if their random bytes and the id both repeat.
    const nonce = symmetric.hmac(nonceKey, concat(random(16), id)).slice(0, nonceSize);
    return signSealed(this.identity, id, [head, nonce, ...(await key.encrypt(nonce, plaintext, id))]);
  }

  /** Drops all keys. Each later letter has a key of its own. */
  close(): void {
    this.#closed = true;
    for (const name of this.#entries.keys()) this.#remove(name);
  }

  /** Returns the letter key for the next letter to a card, and counts that use of the key. */
  #use(to: Card): Promise<Exchange> {
    const name = hex(to.identity) + hex(to.id);
    const known = this.#entries.get(name);
    if (known !== undefined && known.letters < maxLetters && Math.abs(Date.now() - known.created) < lifetime) {
      known.letters++;
      return known.exchange;
    }
    this.#remove(name);
    const exchange = this.#exchange(to);
    if (this.#closed || this.#entries.size === maxEntries) return exchange;
    const drop = (): void => {
      if (this.#entries.get(name)?.exchange === exchange) this.#remove(name);
    };
    const timer = setTimeout(drop, lifetime);
    (timer as { unref?(): void }).unref?.(); // it is no reason for Node to keep running
    this.#entries.set(name, { exchange, created: Date.now(), letters: 1, timer });
    exchange.catch(drop);
    return exchange;
  }

  async #exchange(to: Card): Promise<Exchange> {
    const { secret, enc } = await encapsulate(to.xwing);
    const head = concat(to.identity, Uint8Array.of(3), to.letterKeyID, enc);
    return { head, ...(await deriveLetterKey(secret, this.identity.public, head)) };
  }

  #remove(name: string): void {
    clearTimeout(this.#entries.get(name)?.timer);
    this.#entries.delete(name);
  }
}
