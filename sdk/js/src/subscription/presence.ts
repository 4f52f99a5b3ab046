// Being visible, and watching whether other keys are online (spec native.md, "Presence").

import { aFunction, check, oneOf } from '../util/check.js';
import type { Key } from '../crypto/identity.js';
import { asError, type SottoError } from '../errors.js';
import type { Off } from '../util/events.js';
import { Followers } from '../util/followers.js';
import type { Answer, Ask, Requests } from '../session/requests.js';

/** A key has come online or gone offline or, in a room, has joined or left. It is the relay's unsigned word. */
export interface Presence {
  key: Key;
  online: boolean;
}

/** Follows whether a key is online. It keeps the last known state while there is no connection. */
export interface Watch {
  readonly key: Key;
  readonly online: boolean;
  /** Adds a listener for the current state and later changes, and returns a function that removes it. */
  on(name: 'presence', f: (p: Presence) => unknown): Off;
  /** Stops watching, and removes the listeners. */
  close(): void;
}

/** Whether this client lets others see it. */
export class Visibility {
  private latest: AbortController | undefined;
  private result: Promise<void> = Promise.resolve();

  constructor(private visible: boolean, private readonly requests: Requests, private readonly onError: (err: SottoError) => void) {}

  /** Tells the relay. A later call replaces one that still waits, so that no outdated choice is sent after a login. */
  set(visible: boolean): Promise<void> {
    this.visible = visible;
    this.latest?.abort();
    const { signal } = (this.latest = new AbortController());
    this.result = this.requests.ask('set_visible', { visible }, signal).then(() => undefined, (err: unknown) => {
      if (signal.aborted) return this.result;
      this.visible = false;
      throw asError(err);
    });
    return this.result;
  }

  /** Returns the requests to send first after a login. */
  restore(): Ask[] {
    if (!this.visible) return [];
    return [{
      verb: 'set_visible', fields: { visible: true },
      isWanted: () => this.visible,
      settle: (_, err) => err && this.onError(err),
    }];
  }
}

/** The state that the watches of one key share. */
interface Watched {
  online: boolean;
  /** Whether a relay has accepted the watch. Until then, the first request is repeated by itself. */
  confirmed: boolean;
  watches: Set<Followers>;
}

/** The keys that this client watches. */
export class Watches {
  private readonly watched = new Map<Key, Watched>();

  constructor(private readonly requests: Requests, private readonly onError: (err: SottoError) => void) {}

  async watch(key: Key, signal?: AbortSignal): Promise<Watch> {
    const state = this.watched.get(key) ?? { online: false, confirmed: false, watches: new Set() };
    const followers = new Followers(this.onError);
    this.watched.set(key, state);
    state.watches.add(followers);
    const close = (): void => {
      followers.close();
      if (!state.watches.delete(followers) || state.watches.size > 0) return;
      this.watched.delete(key);
      this.requests.tell('unwatch', { key });
    };
    try {
      await this.requests.ask('watch', { key }, signal, (answer) => {
        state.confirmed = true;
        update(state, answer.online === true);
      });
    } catch (err) {
      close();
      throw err;
    }
    return {
      key,
      get online(): boolean {
        return state.online;
      },
      on(name, f): Off {
        check('the event of a watch', name, oneOf('presence'));
        check('the listener', f, aFunction);
        return followers.addForValue(() => state.online, (online) => f({ key, online }));
      },
      close,
    };
  }

  /** Applies a `presence` notice, unless it is malformed or about a key that is not watched. */
  apply({ key, online }: Answer): void {
    const state = this.watched.get(key as Key);
    if (state !== undefined && typeof online === 'boolean') update(state, online);
  }

  /** Returns the requests to send after a login. A key whose watch is refused is offline until the next one. */
  restore(): Ask[] {
    return [...this.watched].filter(([, state]) => state.confirmed).map(([key, state]) => ({
      verb: 'watch', fields: { key },
      isWanted: () => this.watched.get(key) === state,
      settle: (answer, err) => {
        update(state, answer?.online === true);
        if (err !== undefined) this.onError(err);
      },
    }));
  }

  /** Counts all keys as offline, because the current relay will not report on them. */
  forget(): void {
    for (const state of this.watched.values()) update(state, false);
  }
}

function update(state: Watched, online: boolean): void {
  state.online = online;
  for (const followers of state.watches) followers.changed();
}
