// The boundary between a client and its channels, which are a separate entry point.

import type { Identity } from './crypto/identity.js';
import type { SottoError } from './errors.js';
import { LetterShare } from './outbox/lettershare.js';
import type { Pacer } from './session/pacer.js';
import type { Answer, Requests } from './session/requests.js';
import type { Session } from './session/session.js';
import { type Frame, Type } from './wire/frame.js';
import type { Work } from './work.js';

/** The suite byte of a SEALED frame that belongs to a channel. */
export const channelSuite = 0x10;

/** Reports whether f is a channel frame. Its payload may still be malformed. */
export function isChannelFrame(f: Frame): boolean {
  return f.type === Type.sealed && f.payload[32] === channelSuite;
}

/** A session whose capabilities are known. */
export interface Login {
  session: Session;
  /** Aborted when the session ends. */
  signal: AbortSignal;
  capabilities: Answer;
}

/** What a client tells its channels. */
export interface PortUser {
  loggedIn(login: Login): void;
  /** Called for one channel frame at a time. */
  receive(f: Frame): Promise<void>;
  /** The client is about to close, or has stopped. Resolves when the peers have been told, if that is possible. */
  shutDown(reason: SottoError): Promise<void>;
}

/** The parts of a client that channels use. Without a user, channel frames are dropped. */
export class ChannelPort {
  readonly letters = new LetterShare();
  user: PortUser | undefined;
  /** The latest login, which may have ended. */
  login: Login | undefined;
  /** Why the client has stopped. */
  error: SottoError | undefined;

  constructor(
    readonly identity: Identity, readonly requests: Requests, readonly pacer: Pacer, readonly onError: (err: Error) => void,
    readonly work: Work,
  ) {}

  loggedIn(login: Login): void {
    this.login = login;
    this.user?.loggedIn(login);
  }

  async shutDown(reason: SottoError): Promise<void> {
    this.error ??= reason;
    await this.user?.shutDown(reason);
  }
}
