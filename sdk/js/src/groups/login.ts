// What the machines of groups know of the connection and the time.

import type { LogLink } from '../logport.js';
import type { Answer } from '../session/requests.js';
import type { Env } from './machine/events.js';

export class Login {
  count = 0;
  /** Set once the relay has said what it can do. */
  link: LogLink | undefined;
  /** The relay's list of groups is on its way. */
  listing = false;
  private signal: AbortSignal | undefined;
  /** The relay's time less the monotonic one, so that it goes on however the local clock is set. */
  private offset: number | undefined;

  begin(signal: AbortSignal): void {
    this.count++;
    this.signal = signal;
    this.link = undefined;
  }

  /** Takes the relay's capabilities, and reports whether its list of groups is to be read. */
  complete(link: LogLink, { time }: Answer, secondary: boolean): boolean {
    this.link = link;
    if (typeof time === 'number' && time > 0) this.offset = time - performance.now();
    return (this.listing = link.offers('logs') && !secondary);
  }

  env(): Env {
    const { link, listing } = this;
    const base = { now: Date.now(), relayNow: this.relayNow(), login: this.count };
    if (this.signal?.aborted !== false) return { ...base, status: 'offline' };
    if (link === undefined) return { ...base, status: 'connecting' };
    return { ...base, status: 'online', relay: link.relay, listing, logs: link.offers('logs'), whyNoLogs: link.whyNot('logs') };
  }

  /** Returns the latest time that it may be, so that a roster that the relay accepts is not refused. */
  latestTime(): number {
    return Math.max(Date.now(), this.relayNow()) + 60_000;
  }

  /** Returns the relay's time, or the local one if no relay has told it. */
  now(): number {
    return this.relayNow() || Date.now();
  }

  private relayNow(): number {
    return this.offset === undefined ? 0 : Math.floor(this.offset + performance.now());
  }
}
