// The messages by which two parties prove that they know the same code. It does no I/O.

import { equalBytes } from '@noble/curves/utils.js';
import { hmac } from '@noble/hashes/hmac.js';
import { sha512 } from '@noble/hashes/sha2.js';
import { type Bytes, concat, equal, random, u32, utf8 } from '../util/bytes.js';
import { malformed, SottoError } from '../errors.js';
import type { Code } from './code.js';
import { CPace } from './cpace.js';

/** @internal */
export const Role = { inviter: 1, joiner: 2 } as const;
/** @internal */
export type Role = (typeof Role)[keyof typeof Role];

export const maxPurpose = 64;

const version = 1;
const nonceSize = 16;
const shareSize = 32;
const tagSize = 32;

/** The error of `join` for a code that was made for another purpose. That code is not used up. */
export class PurposeError extends SottoError {
  /** `purpose` is the inviter's, and is untrusted text. */
  constructor(readonly purpose: string) {
    super('not-found', 'the code was made for another purpose');
  }
}

export function wrongCode(): SottoError {
  return new SottoError('refused', 'the code was wrong, or somebody else tried it; start again with a new code');
}

/** @internal */
export interface Party {
  role: Role;
  code: Code;
  purpose: Bytes;
  key: Bytes;
}

/** @internal One side of the exchange with one peer. The caller sends `hello`, and passes in messages until it is done. */
export class Exchange {
  readonly hello: Bytes;
  /** Whether this side has given out its share, which uses up the code. */
  spent = false;
  /** Whether the peer has proved that it knows the code. */
  done = false;
  /** What the words of a device link are made from. It is set before `done`. */
  digest: Uint8Array = new Uint8Array();
  #next: ((message: Bytes) => Uint8Array | undefined) | undefined = (message) => this.#readHello(message);
  readonly #secret: Bytes;

  constructor(private readonly party: Party, private readonly peer: Bytes, private readonly nonce = random(nonceSize), secret = random(64)) {
    this.hello = concat(Uint8Array.of(version, party.role), nonce, party.purpose);
    this.#secret = secret;
  }

  /** Takes the peer's next message, and returns the reply, if any. Once it has thrown, it accepts nothing more. */
  receive(message: Bytes): Uint8Array | undefined {
    const step = this.#next;
    this.#next = undefined;
    if (step === undefined) throw malformed('the pairing exchange has ended');
    return step(message);
  }

  #readHello(hello: Bytes): Uint8Array | undefined {
    const { role, code, purpose, key } = this.party;
    const isInviter = role === Role.inviter;
    const [nonce, peerPurpose] = [hello.subarray(2, 2 + nonceSize), hello.subarray(2 + nonceSize)];
    if (hello[0] !== version || nonce.length < nonceSize || peerPurpose.length > maxPurpose) throw malformed('the peer sent an invalid HELLO');
    if (hello[1] !== (isInviter ? Role.joiner : Role.inviter)) throw malformed('the peer does not have the opposite role');
    if (!equal(peerPurpose, purpose)) throw new PurposeError(new TextDecoder().decode(peerPurpose));

    const inOrder = (own: Bytes, other: Bytes): Bytes => (isInviter ? concat(own, other) : concat(other, own));
    const channelID = concat(utf8('sotto pairing v1\x00'), u32(code.number), inOrder(key, this.peer), purpose);
    const cpace = new CPace(code.password(), channelID, inOrder(this.nonce, nonce), this.#secret);
    this.#secret.fill(0);
    this.#next = (message) => (isInviter ? this.#readAnswer(cpace, message) : this.#readShare(cpace, message));
    this.spent = isInviter;
    return isInviter ? cpace.share : undefined;
  }

  #readShare(cpace: CPace, share: Bytes): Uint8Array {
    this.spent = true;
    const tags = derive(cpace.finish(share, false));
    this.digest = tags.digest;
    this.#next = (confirmation) => void this.#verify(confirmation, tags.inviter);
    return concat(cpace.share, tags.joiner);
  }

  #readAnswer(cpace: CPace, answer: Bytes): Uint8Array {
    const tags = derive(cpace.finish(answer.subarray(0, shareSize), true));
    this.digest = tags.digest;
    this.#verify(answer.subarray(shareSize), tags.joiner);
    return tags.inviter;
  }

  #verify(tag: Uint8Array, expected: Uint8Array): void {
    if (!equalBytes(tag, expected)) throw wrongCode();
    this.done = true;
  }
}

/** Returns both tags and the digest, and erases the key. */
function derive(key: Uint8Array | undefined): { inviter: Uint8Array; joiner: Uint8Array; digest: Uint8Array } {
  if (key === undefined) throw wrongCode();
  const tag = (role: Role): Uint8Array => hmac(sha512, key, concat(utf8('sotto pairing confirm v1\x00'), Uint8Array.of(role))).slice(0, tagSize);
  const digest = hmac(sha512, key, utf8('sotto device words v1\x00')).slice(0, 32);
  const tags = { inviter: tag(Role.inviter), joiner: tag(Role.joiner), digest };
  key.fill(0);
  return tags;
}
