import type { ClientOptions } from '../options.js';

/** How a client shares its identity with other clients. It follows from the options, some of which imply others. */
export interface Mode {
  /** The client is a worker of a pool. This implies `isShared`. */
  readonly isWorker: boolean;
  /** Other devices use the identity too. This implies `isStandby`. */
  readonly isShared: boolean;
  /** The client replaces no session, and the relay decides when it has the primary role. */
  readonly isStandby: boolean;
  /** Whether the client is secondary. If this is undefined, the tabs of a browser decide among themselves. */
  readonly secondary: boolean | undefined;
}

export function modeOf(options: ClientOptions): Mode {
  const isWorker = Boolean(options.pool);
  const isShared = isWorker || Boolean(options.sharedIdentity);
  return {
    isWorker,
    isShared,
    isStandby: isShared || Boolean(options.standby),
    secondary: isWorker ? false : options.secondary, // a worker does not yield to another tab
  };
}
