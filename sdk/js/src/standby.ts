// Standby sessions (spec native.md, "Standby sessions"): the relay's notices, and what replaces them at an earlier relay.

import { type Bytes, fromUTF8, random } from './bytes.js';
import { encodeControl } from './crypto/filepart.js';
import type { Key } from './crypto/identity.js';
import { asError } from './errors.js';
import { sleep } from './pacer.js';
import type { Sender } from './sender.js';

/** The least time between two probes, and how long one may take, in ms. */
const probeTime = 5000;

/** Longer responses are not parsed twice. */
const maxNoticeSize = 256;

/** Returns whether a notice gives the session the primary role, or undefined for any other response. */
export function roleIn(payload: Bytes): boolean | undefined {
  if (payload.length > maxNoticeSize) return undefined;
  try {
    const { t, primary } = JSON.parse(fromUTF8(payload) ?? '') as Record<string, unknown>;
    return t === 'role' && typeof primary === 'boolean' ? primary : undefined;
  } catch {
    return undefined;
  }
}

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
  const signal = AbortSignal.any([session, AbortSignal.timeout(probeTime)]);
  try {
    await sender.send(self, encodeControl({ op: 'accept', transfer: random(16) }), { ephemeral: true, signal }, { toIdentity: true });
    return false;
  } catch (err) {
    return asError(err).code === 'not-here' && !session.aborted;
  }
}
