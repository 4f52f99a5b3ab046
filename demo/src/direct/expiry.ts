// Finds the messages that have expired at the relay, which does not tell their sender.

import type { Client, Key } from '../../../sdk/js/src/index.js';
import type { Book } from './book.js';
import type { Entry } from './entry.js';

/** How long receipts that have waited at the relay get to arrive after a login, in ms. */
const receiptTime = 1000;

/** The longest time between two checks, in ms. */
const longestPause = 3_600_000;

/**
 * Returns when a message counts as not delivered, or Infinity if it never will. Some clients confirm a letter only to a sender
 * who is online. So if the recipient has written while the letter waited, that shows too that it has been fetched.
 */
export function expiryOf(entry: Entry, talk: Entry[], lifetime: number): number {
  if (!entry.mine || entry.progress !== 'stored') return Infinity;
  if (entry.signed) return Infinity; // MERK-BREP confirms nothing
  const storedAt = entry.storedAt ?? entry.at;
  const hasAnswered = talk.some(({ mine, at }) => !mine && at > storedAt && at < storedAt + lifetime);
  return hasAnswered ? Infinity : storedAt + lifetime;
}

/** Calls onExpired for each expired message while the client is connected. Old ones are checked when the user loads them. */
export function watchExpiry(client: Client, book: Book, onExpired: (to: Key, entry: Entry, lifetime: number) => void): void {
  let timer: ReturnType<typeof setTimeout> | undefined;
  const check = (lifetime: number): void => {
    let next = Date.now() + Math.min(lifetime, longestPause);
    for (const { key } of book.list()) {
      const latest = book.pages(key)?.latest ?? []; // a gap could hide an answer
      for (const entry of latest) {
        const expiry = expiryOf(entry, latest, lifetime);
        if (expiry <= Date.now()) onExpired(key, entry, lifetime);
        else next = Math.min(next, expiry);
      }
    }
    schedule(lifetime, next - Date.now());
  };
  const schedule = (lifetime: number, delay: number): void => {
    clearTimeout(timer);
    book.onEarlier = () => schedule(lifetime, receiptTime);
    if (client.connected) timer = setTimeout(() => check(lifetime), delay);
  };
  client.on('connected', async () => schedule((await client.lifetimes()).letters, receiptTime));
  client.on('disconnected', () => clearTimeout(timer));
}
