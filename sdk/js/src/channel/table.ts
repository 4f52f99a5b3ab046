// The open and recently ended channels at one random endpoint, and the limits on their number.

import { type Bytes, hex } from '../util/bytes.js';
import type { Key } from '../crypto/identity.js';
import type { SottoError } from '../errors.js';
import { Connection, type ConnectionOptions } from './connection.js';
import { Quota, RateLimit } from './limits.js';
import type { Link } from './link.js';
import { Remote } from './remote.js';
import { startTimer, type Timer } from './waiting.js';
import { AbortReason, type ChannelFrame, decodeRecordHeader, encodeNotHere, Kind } from './wire.js';
import type { Work } from '../work.js';

/** The options of Channels, with their defaults applied. */
export interface Settings {
  timeout: number;
  maxChannels: number;
  maxChannelsPerPeer: number;
  dialWait: number;
  /** What a shutdown waits for. */
  work: Work;
}

/** Names a channel within a table. */
export function nameOf(peer: Bytes, id: Bytes): string {
  return hex(peer) + hex(id);
}

/** What remains of a channel that was ended here. */
interface Ended {
  abort: Bytes;
  answered: number; // the highest record number that was answered with it
  timer: Timer;
}

export class Table {
  /** Counts channels, including those that are being dialed. */
  readonly quota: Quota;
  private readonly open = new Map<string, Connection>();
  private readonly ended = new Map<string, Ended>();
  private readonly remotes = new Map<string, Remote>(); // by key and endpoint
  private readonly bounces = new RateLimit();
  private closed = false;

  constructor(private readonly link: Link, private readonly settings: Settings) {
    this.quota = new Quota(settings.maxChannels, settings.maxChannelsPerPeer);
  }

  has(name: string): boolean {
    return this.open.has(name);
  }

  /** Opens a channel, which counts towards the quota even if that is exhausted. `endpoint` is the peer's. */
  add(name: string, peer: Key, endpoint: Bytes, keys: Pick<ConnectionOptions, 'sealer' | 'opener' | 'confirmation' | 'newQuery'>): Connection {
    const remoteName = peer + hex(endpoint);
    const remote = this.remotes.get(remoteName) ?? new Remote(hex(endpoint), () => this.remotes.delete(remoteName));
    this.remotes.set(remoteName, remote);
    let hasPlace = true;
    const onEnded = (): void => {
      if (hasPlace) this.quota.add(peer, -1);
      hasPlace = false;
    };
    const onGone = (abort: Bytes | undefined): void => {
      this.open.delete(name);
      if (abort !== undefined && !this.closed) this.remember(name, abort);
    };
    const { link, settings: { timeout } } = this;
    const connection = new Connection({ ...keys, peer, remote, link, timeout, onEnded, onGone });
    this.forget(name);
    this.open.set(name, connection);
    this.quota.add(peer, 1);
    return connection;
  }

  /** Takes a frame that belongs to no handshake. */
  async receive(name: string, f: ChannelFrame): Promise<void> {
    const connection = this.open.get(name);
    if (connection !== undefined) return connection.receive(f);
    const header = f.kind === Kind.record ? decodeRecordHeader(f) : undefined;
    if (header === undefined) return;
    const ended = this.ended.get(name);
    if (ended === undefined) {
      if (this.bounces.allow(performance.now())) this.link.writer.post(encodeNotHere(f));
    } else if (header.number > ended.answered) {
      // Two parties that abort at the same time would otherwise answer each other's ABORT for ever.
      ended.answered = header.number;
      this.link.writer.post(ended.abort);
    }
  }

  reconnected(): void {
    for (const connection of this.open.values()) connection.reconnected();
  }

  close(reason: SottoError): void {
    this.closed = true;
    for (const connection of this.open.values()) connection.abort(AbortReason.application, reason);
    for (const name of this.ended.keys()) this.forget(name);
  }

  private remember(name: string, abort: Bytes): void {
    if (this.ended.size >= this.settings.maxChannels) this.forget(this.ended.keys().next().value!);
    this.ended.set(name, { abort, answered: 0, timer: startTimer(() => this.forget(name), this.settings.timeout) });
  }

  private forget(name: string): void {
    clearTimeout(this.ended.get(name)?.timer);
    this.ended.delete(name);
  }
}
