import { checkedKeyBytes, type Key } from '../crypto/identity.js';
import { malformed, type SottoError } from '../errors.js';
import { onAbort, untilAborted } from '../util/abort.js';
import { type Answer, type Ask, type Requests, textField } from '../session/requests.js';

interface Search {
  resolve(peer: Key): void;
  reject(err: unknown): void;
  /** The relay, or an earlier one, has answered. Until then the request is sent again by itself. */
  waits: boolean;
}

/** Searches for others who want to play the same game. They go on after each login. */
export class Matches {
  private readonly searches = new Map<string, Search>();

  constructor(private readonly requests: Requests) {}

  /** Waits for somebody, and returns who it is. An abort ends the search. */
  async find(game: string, signal?: AbortSignal): Promise<Key> {
    await Promise.resolve(); // a search that is aborted at once must not be matched with somebody who is waiting
    signal?.throwIfAborted();
    if (this.searches.has(game)) throw malformed('already searching for that game; abort that search first');
    let search!: Search;
    const peer = new Promise<Key>((resolve, reject) => (search = { resolve, reject, waits: false }));
    this.searches.set(game, search);
    const asked = this.requests.ask('find_match', { game }, signal, () => (search.waits = true)).then(() => peer);
    const unwatch = onAbort(signal, () => {
      this.searches.delete(game);
      this.requests.ask('cancel_match', { game }).catch(() => undefined); // the end cancels it, too
    });
    try {
      return await untilAborted(Promise.race([asked, peer]), signal);
    } finally {
      unwatch();
      if (this.searches.get(game) === search) this.searches.delete(game);
    }
  }

  /** Takes a notice. */
  take(answer: Answer): void {
    if (answer.t !== 'matched') return;
    const peer = textField(answer, 'peer');
    const search = this.searches.get(textField(answer, 'game'));
    if (!search?.waits) return; // an earlier notice is for a search that was given up
    try {
      checkedKeyBytes(peer);
      search.resolve(peer);
    } catch (err) {
      search.reject(err);
    }
  }

  /** Returns what has to be asked for after a login. */
  again(): Ask[] {
    return [...this.searches].filter(([, search]) => search.waits).map(([game, search]) => ({
      verb: 'find_match', fields: { game },
      isWanted: () => this.searches.get(game) === search,
      settle: (answer, err) => (answer ? undefined : search.reject(err)),
    }));
  }

  close(err: SottoError): void {
    for (const search of this.searches.values()) search.reject(err);
  }
}
