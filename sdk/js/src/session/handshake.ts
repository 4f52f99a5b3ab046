// A client's side of the handshake (spec brep.md), without I/O.
//
//   challenge        32 bytes; sender K_r, or zero from a legacy relay; signature zero
//   answer, v1       challenge 32; signature over the payload
//   answer, v2       challenge 32 ‖ nonce 32 ‖ K_r 32 ‖ role u8; signed
//   confirmation, v1 01; signature zero
//   confirmation, v2 02 ‖ features u32; sender K_r; signed
//
// In v2, the challenge and the nonce are "sotto\0" ‖ protocol number u16 ‖ random 24.

import { type Bytes, concat, equal, hex, isZero, random, u16, utf8, view } from '../util/bytes.js';
import type { Identity, Key } from '../crypto/identity.js';
import { checkKey, isSigned } from '../crypto/verify.js';
import { malformed, SottoError } from '../errors.js';
import { type Frame, newFrame, Type } from '../wire/frame.js';

const roleClient = Uint8Array.of(0);

/** The number that a client and its relay must share. Go has it in internal/wire/protocol. */
export const protocolNumber = 1;
const numberMarker = 'sotto\x00';

/** Returns a nonce or a challenge that states a protocol number. */
export function numbered(number = protocolNumber): Bytes {
  return concat(utf8(numberMarker), u16(number), random(24));
}

/** Throws unless a challenge states our protocol number. */
function checkNumber(challenge: Bytes): void {
  const isStated = equal(challenge.subarray(0, numberMarker.length), utf8(numberMarker));
  const number = isStated ? view(challenge).getUint16(numberMarker.length) : 0;
  if (number < protocolNumber) {
    const message = 'the relay is too old for this client; upgrade the relay';
    throw new SottoError('unsupported-version', message, false, 'relay-too-old');
  }
  if (number > protocolNumber) {
    throw new SottoError('unsupported-version', 'this client is too old for the relay; upgrade it', false, 'client-too-old');
  }
}

/** The flags of the answer (spec native.md, "Login options"). */
export const LoginOption = { secondary: 1 << 0, incoming: 1 << 1, waited: 1 << 4, standby: 1 << 5, worker: 1 << 7 } as const;

/** What the handshake established about the relay. */
export interface RelayInfo {
  /** The relay's authenticated key. Undefined after handshake v1. */
  key?: Key;
  /**
   * The handshake version. Version 1 gives a legacy session, without receipts, requests or
   * sealed messages.
   */
  version: 1 | 2;
  /** Whether the relay claims that stored messages survive its restart. */
  durable: boolean;
  /** Whether the key was trusted on first use just now. If so, the user should compare its fingerprint. */
  firstContact: boolean;
}

export interface HandshakeOptions {
  identity: Identity;
  /** The key that the relay must have, pinned or seen before. Such a relay is never spoken to in v1. */
  expect?: Bytes;
  /** Allows v1, in which the relay proves nothing and has us sign 32 bytes of its choice. */
  allowLegacy: boolean;
  /** A combination of LoginOption. */
  flags?: number;
}

/** One handshake. A bad message changes nothing, and is an error. */
export class Handshake {
  /** Set at the end. */
  relay?: RelayInfo;
  /** Whether the relay has confirmed a secondary session. */
  secondary = false;
  /** Whether it has confirmed a standby session, which is a kind of secondary one. */
  standby = false;
  /** Whether it has confirmed a worker's session, which is a kind of standby one. */
  worker = false;
  /** Whether it accepts a letter's token in place of the signature of an ACK. */
  receiptTokens = false;

  private step: 'challenge' | 'v1' | { relay: Bytes; challenge: Bytes; nonce: Bytes } = 'challenge';

  constructor(private readonly options: HandshakeOptions, private readonly newNonce: () => Bytes = numbered) {}

  /** Takes a frame that came in, and returns the one to send, if there is one. */
  async receive(f: Frame): Promise<Frame | undefined> {
    if (this.relay !== undefined) throw new SottoError('denied', 'the handshake is over');
    if (f.type !== Type.handshake) throw new SottoError('not-authenticated', 'expected a handshake message from the relay');
    if (this.step === 'challenge') return this.challenge(f);
    this.relay = this.step === 'v1' ? confirmationV1(f) : await this.confirmation(f, this.step);
    return undefined;
  }

  private async challenge(f: Frame): Promise<Frame> {
    if (f.payload.length !== 32 || !isZero(f.signature)) throw malformed('the first message is not a challenge');
    const { identity, expect, allowLegacy } = this.options;
    const challenge = f.payload.slice();
    if (isZero(f.sender)) {
      if (!allowLegacy || expect !== undefined) {
        throw new SottoError('legacy-relay', 'the relay supports only handshake v1; use a sotto relay, or set the option allowLegacy');
      }
      const signature = await identity.sign(challenge);
      this.step = 'v1';
      return newFrame(Type.handshake, { sender: identity.public, signature, payload: challenge });
    }
    const relay = f.sender.slice();
    if (expect !== undefined && !equal(expect, relay)) {
      throw new SottoError('key-mismatch', `the relay's key is ${hex(relay)}, expected ${hex(expect)}; if its operator confirms the change, update the pin or call forgetRelay`);
    }
    checkKey(relay);
    checkNumber(challenge);
    const nonce = this.newNonce();
    const signature = await identity.sign(
      concat(utf8('sotto handshake v2 client\x00'), relay, challenge, nonce, identity.public, roleClient),
    );
    this.step = { relay, challenge, nonce };
    return newFrame(Type.handshake, {
      flags: this.options.flags ?? 0,
      sender: identity.public, signature, payload: concat(challenge, nonce, relay, roleClient),
    });
  }

  private async confirmation(f: Frame, x: { relay: Bytes; challenge: Bytes; nonce: Bytes }): Promise<RelayInfo> {
    if (isConfirmationV1(f)) throw new SottoError('denied', 'the relay went back to v1 after it announced v2');
    if (f.payload.length !== 5 || f.payload[0] !== 2) throw malformed('the relay sent an invalid handshake confirmation');
    if (!equal(f.sender, x.relay)) throw new SottoError('not-authenticated', 'the handshake was confirmed by another relay; check the URL and any proxy');
    const features = f.payload.slice(1);
    const signed = concat(
      utf8('sotto handshake v2 relay\x00'), x.challenge, x.nonce, this.options.identity.public, x.relay, roleClient,
      features,
    );
    if (!(await isSigned(x.relay, signed, f.signature))) {
      throw new SottoError('bad-signature', 'the confirmation is not signed by the relay');
    }
    this.secondary = (view(features).getUint32(0) & 2) !== 0;
    this.standby = (view(features).getUint32(0) & 16) !== 0;
    this.receiptTokens = (view(features).getUint32(0) & 64) !== 0;
    this.worker = (view(features).getUint32(0) & 128) !== 0;
    return {
      key: hex(x.relay),
      version: 2,
      durable: (view(features).getUint32(0) & 1) !== 0,
      firstContact: this.options.expect === undefined,
    };
  }
}

function confirmationV1(f: Frame): RelayInfo {
  if (!isConfirmationV1(f)) throw malformed('the relay sent an invalid handshake confirmation');
  return { version: 1, durable: false, firstContact: false };
}

function isConfirmationV1(f: Frame): boolean {
  return f.payload.length === 1 && f.payload[0] === 1;
}
