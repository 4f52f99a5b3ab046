// Gives a person's new device the identity of an old one (docs/spec/pairing.md, "Linking a device").

import { fromUTF8 } from '../util/bytes.js';
import { aFlag, aFunction, aSignal, aString, check, checkOptions, withMethod } from '../util/check.js';
import type { Client } from '../client.js';
import { Identity, type Key } from '../crypto/identity.js';
import { malformed, SottoError } from '../errors.js';
import { Code, parseCode } from './code.js';
import { Deadline } from './deadline.js';
import { type Confirm, Handover, Kind } from './handover.js';
import { type InviteOptions, type JoinOptions, meetInviter, onceUnlessAborted, prepareInvitation } from './meeting.js';

/** The purpose of the codes of `offerIdentity`, as a `PurposeError` reports it. */
export const devicePurpose = 'sotto/device/1';

const offerWarning = 'The other device will become you, for good: it can read your groups and new messages and write as you, '
  + 'and it cannot be removed later. Go on only if it is your own, is in front of you, and shows the same words.';
const receiveWarning = "This device will use the identity of the other one. If that is somebody else's, they can read what you "
  + 'write and receive with it. Go on only if the other device is your own, and shows the same words.';

export interface OfferOptions extends Omit<InviteOptions, 'purpose'> {
  confirm: Confirm;
}

export interface ReceiveOptions extends Omit<JoinOptions, 'purpose'> {
  confirm: Confirm;
  /**
   * Saves the identity, for example with `replaceIdentity`. The old device reports success once this has resolved, unless it
   * resolves to false, as `saveIdentity` does if there is an identity already. Ask the user before you replace one.
   */
  store(identity: Identity): Promise<void | boolean>;
  /**
   * Whether the identity can be exported, and so be linked on or kept in a Storage without `holdsKeys`. Default: false where
   * there is IndexedDB, and otherwise true.
   */
  extractable?: boolean;
}

export interface Offer {
  readonly code: Code;
  /** When the code expires, in ms since 1970. */
  readonly expires: number;
  /**
   * Waits for the new device, calls `confirm`, and sends the identity if the users of both devices agree. It resolves only
   * when the new device has stored it. It rejects with `cancelled` if either declines, with an `UnconfirmedError`, or as the
   * `wait` of an invitation does. Like `wait`, it can be called again after an abort.
   */
  handOver(signal?: AbortSignal): Promise<void>;
}

/** The identity was sent, but the new device has not reported storing it. After any other error, it has not left this device. */
export class UnconfirmedError extends SottoError {
  constructor(cause: unknown) {
    super('disconnected', 'the identity was sent, but the new device has not reported that it has stored it; check there');
    this.cause = cause;
  }
}

/**
 * Makes a code by which one new device can get the client's identity. It works while the offer's `handOver` runs. It throws
 * `identity` unless the identity is extractable. Afterwards, both devices need the option `sharedIdentity`.
 *
 * If the client is connected to a private relay that admits guests, the code has a longer number, and a `pass` that works for
 * the first ten minutes of `handOver`.
 */
export function offerIdentity(client: Client, options: OfferOptions): Offer {
  checkArguments(client, options);
  const { confirm } = options;
  const { identity } = client.channelPort;
  if (!identity.extractable) {
    throw new SottoError('identity', 'this identity cannot be linked to another device, because it is not extractable; '
      + 'only a new one, made with { extractable: true }, can be');
  }
  const hasPass = client.links.link?.offers('device-passes') === true;
  const { code, expires, meet, isSpent } = prepareInvitation(client, { ...options, purpose: devicePurpose }, hasPass);
  const transfer = async (signal: AbortSignal | undefined): Promise<void> => {
    const text = await identity.export();
    await Handover.run(await meet(signal), signal, async (handover) => {
      await handover.ask(confirm, offerWarning, identity.key);
      await handover.receive(Kind.accept);
      await handover.send(Kind.identity, text);
      await handover.receive(Kind.stored).catch((err: unknown) => {
        throw new UnconfirmedError(err);
      });
    });
  };
  const handOver = onceUnlessAborted('handOver may be called only once; make a new offer', isSpent, async (signal) => {
    try {
      if (hasPass) await registerPass(client, code, expires, signal);
      await transfer(signal);
    } finally {
      if (hasPass) client.requests.tell('delete_device_pass', { number: code.number }); // without a connection, it expires
    }
  });
  return { code, expires, handOver };
}

/** Lets the new device into a private relay (spec guests.md, "Linking a device"). */
async function registerPass(client: Client, code: Code, expires: number, signal: AbortSignal | undefined): Promise<void> {
  const deadline = new Deadline(expires - Date.now(), signal);
  try {
    await client.requests.ask('put_device_pass', { number: code.number }, deadline.signal);
  } catch (err) {
    signal?.throwIfAborted();
    throw err === deadline.signal.reason ? new SottoError('expired', 'the code has expired; make a new one') : err;
  } finally {
    deadline.release();
  }
}

/**
 * Redeems the code of an offer, and calls `confirm`. If the users of both devices agree, it calls `store`, and resolves to the
 * identity. The client needs another identity, usually a temporary one; see the code's `pass` if the relay is private. It
 * rejects with `cancelled` if either user declines, or as `join` does.
 */
export async function receiveIdentity(client: Client, code: Code | string, options: ReceiveOptions): Promise<Identity> {
  checkArguments(client, options);
  checkOptions(options, { extractable: aFlag, signal: aSignal });
  const { confirm, store, extractable = typeof indexedDB === 'undefined', signal } = options;
  check('the option store', store, aFunction);
  const met = await meetInviter(client, readCode(code), { ...options, purpose: devicePurpose });
  return Handover.run(met, signal, async (handover) => {
    await handover.ask(confirm, receiveWarning, met.channel.peer);
    await handover.send(Kind.accept);
    const identity = await decodeIdentity(fromUTF8(await handover.receive(Kind.identity)) ?? '', met.channel.peer, extractable);
    const stored = await store(identity);
    if (stored === false) throw new SottoError('identity', 'the identity was not stored; use replaceIdentity to replace one');
    await handover.send(Kind.stored).catch(() => undefined); // the old device reports it if this does not arrive
    return identity;
  });
}

function checkArguments(client: Client, options: OfferOptions | ReceiveOptions): void {
  check('the client', client, withMethod('findMatch', 'a Client'));
  checkOptions(options, {});
  check('the option confirm', options?.confirm, aFunction);
  if ((options as JoinOptions).purpose) throw malformed('leave out the option purpose; linking a device has one of its own');
}

/** Unlike the errors of parseCode, this one quotes no word of the code. */
function readCode(code: Code | string): Code {
  if (code instanceof Code) return code;
  check('the code', code, aString);
  try {
    return parseCode(code);
  } catch {
    throw malformed('the code is mistyped; check its number, both words and any relay against what the other device shows');
  }
}

async function decodeIdentity(text: string, peer: Key, extractable: boolean): Promise<Identity> {
  const identity = await Identity.import(text, { extractable }).catch(() => {
    throw malformed('the other device has sent an invalid identity');
  });
  if (identity.key !== peer) throw malformed('the other device has sent another identity than its own');
  return identity;
}
