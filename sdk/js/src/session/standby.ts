// What stands in for a standby session at a relay that has none (spec native.md, "At an earlier relay").

import { anySignal } from '../util/abort.js';
import { random } from '../util/bytes.js';
import { encodeControl } from '../crypto/filepart.js';
import type { Key } from '../crypto/identity.js';
import { asError } from '../errors.js';
import { sleep } from './pacer.js';
import type { Sender } from '../outbox/sender.js';

/** For so many ms, a client that has lost its connection takes the primary role back when it has a new one. */
export const reclaimTime = 120_000;

/** The least time between two probes, and how long one may take, in ms. */
const probeTime = 5000;

/**
 * Probes a relay without standby sessions until the signal is aborted, or the identity has no primary session there. Then it
 * calls promote. It resolves after the first probe.
 */
export async function standBy(sender: Sender, self: Key, promote: () => void, signal: AbortSignal): Promise<void> {
  if (await lacksPrimary(sender, self, signal)) return promote();
  // At random, so that devices do not probe together.
  sleep(probeTime * (1 + Math.random()), signal).then(() => void standBy(sender, self, promote, signal), () => undefined);
}

/** Asks with an ephemeral message to the identity itself, which concerns no transfer. */
async function lacksPrimary(sender: Sender, self: Key, session: AbortSignal): Promise<boolean> {
  const signal = anySignal([session, AbortSignal.timeout(probeTime)]);
  const probe = encodeControl({ op: 'accept', transfer: random(16) });
  try {
    await sender.send(self, probe, { ephemeral: true, signal }, { toIdentity: true });
    return false;
  } catch (err) {
    return asError(err).code === 'not-here' && !session.aborted;
  }
}
