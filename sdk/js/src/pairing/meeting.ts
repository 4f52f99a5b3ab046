// Finds the other holder of a code at the relay, and runs the exchange with it.

import { hex, utf8 } from '../util/bytes.js';
import { type Channel, Channels } from '../channel/index.js';
import { anAmount, aSignal, aString, check, checkOptions, checkSignal, withMethod } from '../util/check.js';
import type { Client } from '../client.js';
import { fingerprint } from '../crypto/fingerprint.js';
import { type Key, keyBytes } from '../crypto/identity.js';
import { asError, malformed, SottoError } from '../errors.js';
import { onAbort, untilAborted } from '../util/abort.js';
import { Turns } from '../util/turns.js';
import { sleep } from '../util/timers.js';
import { Code, newCode, parseCode } from './code.js';
import { Deadline } from './deadline.js';
import { Exchange, maxPurpose, type Party, PurposeError, Role, wrongCode } from './exchange.js';

export interface PairingOptions {
  /** What the code is for, in up to 64 bytes. Both sides must agree. `sotto pair` and the demo use 'contact'. */
  purpose?: string;
  /** How many ms to look for the other side. Default: 10 minutes for `invite`, and 15 s for `join`. */
  timeout?: number;
  /** The client's Channels that are to hold the channel. By default, its pairings share some with default options. */
  channels?: Channels;
}

export interface InviteOptions extends PairingOptions {
  /** The URL of the relay, to be named in the code. */
  relay?: string;
}

export interface JoinOptions extends PairingOptions {
  signal?: AbortSignal;
}

export interface Invitation {
  readonly code: Code;
  /** When the code expires, in ms since 1970. */
  readonly expires: number;
  /**
   * Waits for the other side, and resolves to a channel whose `peer` knows the code. It rejects with
   * `refused` after a wrong attempt, and with `expired`. It can be called again after an abort, unless somebody has tried the
   * code by then.
   */
  wait(signal?: AbortSignal): Promise<Channel>;
}

/** @internal The result of a meeting. */
export interface Met {
  channel: Channel;
  /** Six words that are the same for both sides. */
  words: string;
}

// Times in ms.
const inviteTimeout = 600_000;
const joinTimeout = 15_000;
const helloTimeout = 10_000;
const exchangeTimeout = 30_000;
const maxPause = 1000;
const redials = 10;
const redialPause = 200;

const defaultChannels = new WeakMap<Client, Channels>();

/** Makes a code. It can be redeemed only while the invitation's `wait` runs. */
export function invite(client: Client, options: InviteOptions = {}): Invitation {
  const { code, expires, meet, isSpent } = prepareInvitation(client, options);
  const wait = onceUnlessAborted('wait may be called only once; make a new invitation', isSpent, meet);
  return { code, expires, wait: async (signal) => (await wait(signal)).channel };
}

/** @internal Returns a function that calls `run` again only after an abort, and never once the code is spent. */
export function onceUnlessAborted<T>(
  refusal: string, isSpent: () => boolean, run: (signal?: AbortSignal) => Promise<T>,
): (signal?: AbortSignal) => Promise<T> {
  const turns = new Turns();
  let last: { signal: AbortSignal | undefined } | undefined;
  return async (signal) => {
    checkSignal(signal);
    if (last !== undefined && !last.signal?.aborted) throw new SottoError('closed', refusal);
    last = { signal };
    return turns.run('', async () => {
      if (isSpent()) throw new SottoError('closed', refusal);
      return run(signal);
    });
  };
}

/** @internal Like `invite`, but `meet` also resolves to the words. The caller must wrap `meet` in `onceUnlessAborted`. */
export function prepareInvitation(
  client: Client, options: InviteOptions, hasPass = false,
): { code: Code; expires: number; meet(signal?: AbortSignal): Promise<Met>; isSpent(): boolean } {
  checkOptions(options, { relay: aString });
  const code = newCode(options.relay, hasPass);
  const meeting = new Meeting(client, Role.inviter, code, options);
  const expires = Date.now() + (options.timeout || inviteTimeout);
  return { code, expires, meet: (signal) => meeting.run(expires - Date.now(), signal), isSpent: () => meeting.isSpent };
}

/**
 * Redeems a code at the client's relay, whichever relay the code names, and resolves to a channel whose
 * `peer` knows the code. It rejects with `refused` if the words are wrong, which uses up the invitation,
 * and with `not-found` if nobody waits with that number and purpose.
 */
export async function join(client: Client, code: Code | string, options: JoinOptions = {}): Promise<Channel> {
  return (await meetInviter(client, code, options)).channel;
}

/** @internal Like `join`, but it also resolves to the words. */
export async function meetInviter(client: Client, code: Code | string, options: JoinOptions): Promise<Met> {
  checkOptions(options, { signal: aSignal });
  const meeting = new Meeting(client, Role.joiner, code instanceof Code ? code : parseCode(code), options);
  return meeting.run(options.timeout || joinTimeout, options.signal);
}

class Meeting {
  /** A peer has had its one guess at the code. */
  isSpent = false;
  private readonly party: Party;
  private readonly channels: Channels;
  private readonly name: string; // of the service and of the game
  /** A peer was found, but no channel to it opened. */
  private hasMissedPeer = false;

  constructor(private readonly client: Client, role: Role, code: Code, options: PairingOptions) {
    check('the client', client, withMethod('findMatch', 'a Client'));
    checkOptions(options, { purpose: aString, timeout: anAmount, channels: withMethod('dial', 'a Channels') });
    const purpose = utf8(options.purpose ?? '');
    if (purpose.length > maxPurpose) throw malformed(`the option purpose must have at most ${maxPurpose} bytes`);
    this.party = { role, code, purpose, key: keyBytes(client.key) };
    this.name = `sotto/pair/1/${code.number}`;
    this.channels = options.channels ?? defaultChannels.get(client) ?? new Channels(client);
    if (!options.channels) defaultChannels.set(client, this.channels);
  }

  /** Runs rounds until one of them pairs or uses up the code. The timeout does not interrupt a round that has a match. */
  async run(timeout: number, signal: AbortSignal | undefined): Promise<Met> {
    const searching = new Deadline(timeout, signal);
    try {
      for (;;) {
        const met = await this.round(searching.signal, signal);
        if (met !== undefined) return met;
        await sleep(Math.random() * maxPause, searching.signal);
      }
    } catch (err) {
      signal?.throwIfAborted();
      throw err === searching.signal.reason ? this.nobodyCame() : err;
    } finally {
      searching.release();
    }
  }

  private nobodyCame(): SottoError {
    if (this.party.role === Role.inviter) return new SottoError('expired', 'the code has expired; make a new one');
    if (!this.client.connected) return new SottoError('disconnected', 'there is no connection to the relay');
    if (this.hasMissedPeer) {
      const remedy = "if either side's token lists recipients, use one without that list";
      return new SottoError('not-found', `somebody was waiting, but could not be reached; ${remedy}`, false, 'unreachable');
    }
    return new SottoError('not-found', 'nobody is waiting with this code; it may be used up or expired, or its number or relay may be wrong');
  }

  /** Meets one peer. It resolves to undefined if another round should follow. */
  private async round(searching: AbortSignal, signal: AbortSignal | undefined): Promise<Met | undefined> {
    let admit!: (peer: Key | undefined) => void;
    const admitted = new Promise<Key | undefined>((resolve) => (admit = resolve));
    // A dial may arrive before our notice of the match. A new listener holds no channel of an earlier round.
    const listener = await this.channels.listen(this.name, async (peer) => peer === (await admitted), searching).catch(explainListen);
    // Close at once, so that a call that follows the abort can listen again.
    const unwatch = onAbort(signal, () => listener.close());
    try {
      const peer = await this.client.findMatch(this.name, searching).catch(explainSearch);
      if (peer === undefined) return undefined;
      if (this.client.key < peer) return await this.attempt((limit) => this.dial(peer, limit), signal);
      admit(peer);
      return await this.attempt((limit) => listener.accept(limit), signal);
    } finally {
      unwatch();
      admit(undefined);
      listener.close();
    }
  }

  /** After a reconnect, a peer may search before it listens again. */
  private async dial(peer: Key, signal: AbortSignal): Promise<Channel> {
    for (let i = 0; ; i++) {
      try {
        return await this.channels.dial(peer, this.name, signal);
      } catch (err) {
        if (i === redials || asError(err).code !== 'not-here') throw err;
      }
      await sleep(redialPause, signal);
    }
  }

  private async attempt(open: (limit: AbortSignal) => Promise<Channel>, signal?: AbortSignal): Promise<Met | undefined> {
    const deadline = new Deadline(helloTimeout, signal);
    let channel: Channel | undefined;
    let exchange: Exchange | undefined;
    try {
      channel = await open(deadline.signal);
      exchange = new Exchange(this.party, keyBytes(channel.peer));
      await channel.send(exchange.hello, deadline.signal);
      await step(exchange, channel, deadline.signal);
      deadline.reset(exchangeTimeout);
      while (!exchange.done) await step(exchange, channel, deadline.signal);
      // READY keeps an inviter that ends at once from losing CONFIRM, which would look like a wrong code.
      await (this.party.role === Role.joiner ? channel.send(Uint8Array.of(1), deadline.signal) : channel.receive(deadline.signal));
      return { channel, words: await fingerprint(hex(exchange.digest)) };
    } catch (err) {
      // The joiner needs our HELLO to report the purpose, and an abort could overtake it.
      if (err instanceof PurposeError) await untilAborted(channel!.close(), deadline.signal).catch(() => undefined);
      channel?.abort();
      if (this.client.channelPort.error !== undefined) throw this.client.channelPort.error;
      if (exchange?.spent) throw exchange.done ? err : wrongCode();
      if (err instanceof PurposeError && this.party.role === Role.joiner) throw err;
      this.hasMissedPeer ||= channel === undefined || asError(err).code === 'denied';
      return undefined;
    } finally {
      this.isSpent ||= exchange?.spent === true;
      deadline.release();
    }
  }
}

async function step(exchange: Exchange, channel: Channel, signal: AbortSignal): Promise<void> {
  const message = await channel.receive(signal);
  if (message === undefined) throw new SottoError('closed', 'the peer has closed the channel');
  const reply = exchange.receive(message);
  if (reply !== undefined) await channel.send(reply, signal);
}

function explainListen(err: unknown): never {
  throw asError(err).code === 'malformed' ? malformed("this client is already waiting on the code's number; the two sides need different identities") : err;
}

/** Returns if the search should be repeated. */
function explainSearch(err: unknown): undefined {
  const { code, message } = asError(err);
  if (code === 'quota') throw new SottoError(code, `this client is waiting for too many codes at once: ${message}`);
  if (code !== 'rate-limited' && code !== 'overloaded') throw err;
  return undefined;
}
