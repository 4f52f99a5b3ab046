// Runs the listener's side of handshakes, from OPEN to the confirmation.

import { type Bytes, equal, hex } from '../util/bytes.js';
import type { Key } from '../crypto/identity.js';
import { asError, type SottoError } from '../errors.js';
import { callerGrace } from './callwire.js';
import type { Connection } from './connection.js';
import { type Dismissible, makeRoom } from './giveway.js';
import { answerQuery, ListenerHandshake } from './handshake.js';
import { Opener, Sealer } from './keys.js';
import { Quota, RateLimit } from './limits.js';
import { type Link, RandomEndpoint } from './link.js';
import { nameOf, type Settings, Table } from './table.js';
import { startTimer, type Timer } from './waiting.js';
import { AbortReason, type ChannelFrame, decodePlaintext, Kind, RejectReason } from './wire.js';
import type { Source } from './writer.js';

// The most GONE frames that are signed in a second.
const maxGone = 256;
const maxGonePerPeer = 128;

/** A service that takes channels. */
export interface Service {
  readonly name: Bytes;
  /** When listening began, by performance.now. */
  readonly started: number;
  /** Whether it can take no further channel at the moment. */
  readonly full: boolean;
  allows(peer: Key): boolean | Promise<boolean>;
  deliver(connection: Connection): void;
}

interface Unfinished {
  peer: Key;
  service: Service;
  handshake: ListenerHandshake;
  timer: Timer;
  /** Set once the peer is allowed. The source yields ACCEPT. */
  accepted?: { source: Source; sealer: Sealer; opener: Opener };
}

/** Holds the channels that others dial. */
export class Acceptor {
  readonly endpoint: RandomEndpoint;
  /** The channels on which calls are being served. */
  readonly served = new Set<Dismissible>();
  private readonly table: Table;
  private readonly unfinished = new Map<string, Unfinished>(); // the oldest first
  private readonly quota: Quota; // of unfinished handshakes
  private readonly rejects = new RateLimit();
  private gone = { since: -Infinity, quota: new Quota(0, 0) }; // the GONE frames of the current second
  private closed = false;

  constructor(private readonly link: Link, private readonly settings: Settings, onUnbound: (err: SottoError) => void) {
    this.table = new Table(link, settings);
    this.endpoint = new RandomEndpoint(link, (f) => this.receive(f), onUnbound);
    this.quota = new Quota(settings.maxChannels, settings.maxChannelsPerPeer);
  }

  /** Takes a frame that was sent to the endpoint of a service. */
  async open(f: ChannelFrame, service: Service): Promise<void> {
    const name = nameOf(f.sender, f.id);
    if (this.table.has(name)) return;
    const known = this.unfinished.get(name);
    if (known === undefined && f.kind === Kind.query) return this.declareGone(f, service);
    if (known !== undefined) {
      if (known.accepted !== undefined && equal(f.payload, known.handshake.open)) this.link.writer.schedule(known.accepted.source);
      return;
    }
    const handshake = await ListenerHandshake.start(this.link.port.identity, f, service.name, this.endpoint.name);
    if (handshake === undefined || this.closed || this.settings.work.handlers.closed.aborted) return;
    const peer = hex(f.sender);
    if (!this.quota.fitsPeer(peer)) return this.reject(handshake, RejectReason.busy);
    const entry = { peer, service, handshake, timer: startTimer(() => this.drop(name), this.settings.timeout) };
    this.unfinished.set(name, entry);
    this.quota.add(peer, 1);
    if (this.unfinished.size > this.settings.maxChannels) this.drop(this.unfinished.keys().next().value!);
    // The application may take its time, so other frames are read meanwhile.
    this.answer(name, entry).catch((err: unknown) => this.link.port.onError(asError(err)));
  }

  /** Delays a shutdown if a handshake is unfinished, since a dialer sends its first request as soon as it has ACCEPT. */
  expectCallers(): void {
    if (this.unfinished.size === 0) return;
    void this.settings.work.callers.run(() => new Promise<void>((resolve) => startTimer(resolve, callerGrace)));
  }

  reconnected(): void {
    this.table.reconnected();
  }

  close(reason: SottoError): void {
    this.closed = true;
    this.table.close(reason);
    for (const name of this.unfinished.keys()) this.drop(name);
    this.endpoint.release(reason);
  }

  private async declareGone(f: ChannelFrame, service: Service): Promise<void> {
    const now = performance.now();
    if (now - this.gone.since >= 1000) this.gone = { since: now, quota: new Quota(maxGone, maxGonePerPeer) };
    if (!this.gone.quota.fits(hex(f.sender))) return;
    this.gone.quota.add(hex(f.sender), 1);
    const payload = await answerQuery(this.link.port.identity, f, service.name, this.endpoint.name, now - service.started);
    if (payload !== undefined) this.link.writer.post(payload);
  }

  private async answer(name: string, entry: Unfinished): Promise<void> {
    const { peer, service, handshake } = entry;
    const dropped = () => this.unfinished.get(name) !== entry;
    const allowed = await this.isAllowed(entry);
    if (dropped()) return;
    const count = this.table.quota.total + this.unfinished.size;
    const isMakingRoom = allowed && makeRoom(this.served, count, this.settings.maxChannels);
    if (!allowed || service.full || !this.table.quota.fits(peer)) {
      this.drop(name);
      if (isMakingRoom) return; // the dialer sends OPEN again
      return this.reject(handshake, allowed ? RejectReason.busy : RejectReason.notAllowed);
    }
    const accept = await handshake.accept();
    if (accept === undefined) return;
    const { payload, agreement: { route, sendSecret, receiveSecret } } = accept;
    const [sealer, opener] = await Promise.all([Sealer.create(route, sendSecret, performance.now()), Opener.create(receiveSecret)]);
    if (dropped()) return;
    entry.accepted = { source: { take: () => payload }, sealer, opener };
    this.link.writer.schedule(entry.accepted.source);
  }

  private async isAllowed({ peer, service }: Unfinished): Promise<boolean> {
    try {
      return (await service.allows(peer)) === true;
    } catch (err) {
      this.link.port.onError(err instanceof Error ? err : asError(err));
      return false;
    }
  }

  private async reject(handshake: ListenerHandshake, reason: number): Promise<void> {
    if (this.rejects.allow(performance.now())) this.link.writer.post(await handshake.reject(reason));
  }

  /** Takes a frame that was sent to the random endpoint. */
  private async receive(f: ChannelFrame): Promise<void> {
    const name = nameOf(f.sender, f.id);
    const entry = this.unfinished.get(name);
    if (entry?.accepted === undefined || f.kind !== Kind.record) return this.table.receive(name, f);
    const { peer, service, handshake, accepted: { sealer, opener } } = entry;
    const record = await opener.open(f, 0);
    // A record of an earlier channel with this id, whose OPEN was delayed or replayed, still gets its answer.
    if (record === undefined) return this.table.receive(name, f);
    const confirmation = decodePlaintext(record.plaintext)?.confirmation;
    if (confirmation === undefined || !(await handshake.isConfirmedBy(confirmation)) || this.unfinished.get(name) !== entry) return;
    this.remove(name);
    const busy = service.full || !this.table.quota.fits(peer);
    const connection = this.table.add(name, peer, f.from, { sealer, opener });
    if (busy) return connection.abort(AbortReason.busy);
    connection.accept(record.number, record.plaintext);
    service.deliver(connection);
  }

  /** Gives up a handshake. */
  private drop(name: string): void {
    const accepted = this.remove(name)?.accepted;
    accepted?.sealer.erase();
    accepted?.opener.erase();
  }

  private remove(name: string): Unfinished | undefined {
    const entry = this.unfinished.get(name);
    if (entry === undefined) return undefined;
    this.unfinished.delete(name);
    this.quota.add(entry.peer, -1);
    clearTimeout(entry.timer);
    if (entry.accepted !== undefined) this.link.writer.cancel(entry.accepted.source);
    return entry;
  }
}
