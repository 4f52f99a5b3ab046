// Sends the frames of spec logs.md and files.md, and routes the relay's replies to their senders.

import { type Bytes, hex, view } from '../util/bytes.js';
import { limitOf } from './capabilities.js';
import type { Login } from '../channelport.js';
import type { Key } from '../crypto/identity.js';
import { asError, malformed, relayCode, SottoError } from '../errors.js';
import type { LogLink, LogReply } from '../logport.js';
import { untilAborted } from '../util/abort.js';
import { Changes } from '../util/changes.js';
import type { Pacer } from './pacer.js';
import { sleep } from '../util/timers.js';
import { refusal } from './refusal.js';
import { maxBuffered } from '../outbox/transmitter.js';
import { Turns } from '../util/turns.js';
import { unsupported, whyUnavailable } from './unsupported.js';
import { type Frame, headerSize, maxPayload, Type } from '../wire/frame.js';

export function decodeLogReply(b: Bytes): LogReply {
  if (b.length < 19) throw malformed("the relay's reply is truncated");
  const [v, flags] = [view(b), b[0]!];
  const reply: LogReply = { last: (flags & 1) !== 0, caughtUp: (flags & 2) !== 0, snapshotWanted: (flags & 4) !== 0, roster: b.slice(1, 17), entries: [] };
  if ((flags & 16) !== 0) reply.outlived = true;
  if ((flags & 32) !== 0) reply.moved = true;
  const code = v.getUint16(17);
  if (code !== 0) return { ...reply, last: true, error: refusal(relayCode(code), new TextDecoder().decode(b.subarray(19))) };
  for (let at = 19; at < b.length;) {
    const end = at + 12 > b.length ? Infinity : at + 12 + v.getUint32(at + 8);
    if (end > b.length) throw malformed("an entry in the relay's reply is truncated");
    if ((flags & 8) === 0 && end - at - 12 < headerSize) throw malformed("an entry in the relay's reply is too short");
    reply.entries.push({ seq: v.getBigUint64(at), frame: b.subarray(at + 12, end) });
    at = end;
  }
  if ((flags & 8) === 0) return reply;
  if (reply.entries[0]?.frame.length !== 16) throw malformed("the relay's reply lacks the id of the snapshot");
  return { ...reply, entries: [], snapshotID: reply.entries[0].frame };
}

export const disconnected = (): SottoError => new SottoError('disconnected', 'the connection to the relay was lost');

class Link implements LogLink {
  readonly signal: AbortSignal;
  readonly relay: Key | undefined;
  readonly maxPayload: number;
  onFileReply?: (f: Frame) => void;
  private readonly handlers = new Map<string, (reply: LogReply) => void>();
  private readonly calls = new Set<(err: SottoError) => void>();
  private readonly turns = new Turns();

  constructor(private readonly login: Login, private readonly pacer: Pacer) {
    this.signal = login.signal;
    this.relay = login.session.relay.key;
    this.maxPayload = Math.min(limitOf(login.capabilities, 'message_bytes'), maxPayload);
    this.signal.addEventListener('abort', () => {
      for (const reject of this.calls) reject(disconnected());
    });
  }

  offers(feature: string): boolean {
    const { features } = this.login.capabilities;
    return Array.isArray(features) && features.includes(feature);
  }

  whyNot(feature: string): string {
    return whyUnavailable(this.login.capabilities, feature);
  }

  async send(f: Frame, onReply?: (reply: LogReply) => void): Promise<void> {
    if (!this.offers('logs')) throw unsupported('the relay keeps no rosters or logs', this.whyNot('logs'), 'no-logs');
    const limit = this.maxPayload;
    if (f.payload.length > limit) throw new SottoError('too-large', `the frame has ${f.payload.length} bytes, and the relay accepts ${limit}`);
    if (onReply !== undefined) this.handlers.set(hex(f.id), onReply);
    await this.write(f);
  }

  async write(f: Frame): Promise<void> {
    const { session } = this.login;
    await this.turns.run('', async () => {
      await this.pacer.wait(f.payload.length, this.signal, f.type !== Type.append && f.type !== Type.file);
      while (session.buffered > maxBuffered) await sleep(20, this.signal);
      this.signal.throwIfAborted();
      session.send(f);
    }).catch(() => Promise.reject(disconnected()));
  }

  forget(id: Bytes): void {
    this.handlers.delete(hex(id));
  }

  async call(f: Frame, signal?: AbortSignal): Promise<LogReply> {
    signal?.throwIfAborted();
    let fail!: (err: SottoError) => void;
    const reply = new Promise<LogReply>((resolve, reject) => {
      this.calls.add((fail = reject));
      this.send(f, resolve).catch(reject);
    });
    try {
      return await untilAborted(reply, signal);
    } finally {
      this.calls.delete(fail);
      this.forget(f.id);
    }
  }

  receive(f: Frame): void {
    if (f.type === Type.fileReply) return this.onFileReply?.(f);
    const handler = this.handlers.get(hex(f.id));
    if (handler === undefined) return;
    let reply: LogReply;
    try {
      reply = decodeLogReply(f.payload);
    } catch (err) {
      reply = { last: true, caughtUp: false, snapshotWanted: false, roster: new Uint8Array(16), error: asError(err), entries: [] };
    }
    if (reply.last) this.forget(f.id);
    handler(reply);
  }
}

/** Holds a client's current link. */
export class LogLinks {
  /** Why the client has stopped. */
  error: SottoError | undefined;
  link: Link | undefined; // the latest, which may have ended
  private readonly changes = new Changes();

  constructor(private readonly pacer: Pacer) {}

  loggedIn(login: Login): LogLink {
    this.link = new Link(login, this.pacer);
    this.changes.notify();
    return this.link;
  }

  /** Takes a LOG_REPLY or a FILE_REPLY. */
  receive(f: Frame): void {
    this.link?.receive(f);
  }

  close(err: SottoError): void {
    this.error = err;
    this.changes.notify();
  }

  /** See LogPort. */
  async retry<T>(f: (link: LogLink) => Promise<T>, signal?: AbortSignal): Promise<T> {
    for (let tried: Link | undefined; ;) {
      signal?.throwIfAborted();
      if (this.error !== undefined) throw this.error;
      if (this.link === undefined || this.link === tried || this.link.signal.aborted) {
        await this.changes.next(signal);
        continue;
      }
      try {
        return await f((tried = this.link));
      } catch (err) {
        if (asError(err).code !== 'disconnected') throw err;
      }
    }
  }
}
