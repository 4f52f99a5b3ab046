// Has letters and offers of files come to the device that the person is using.

import { check, withMethod } from '../util/check.js';
import type { Client } from '../client.js';
import { asError, malformed } from '../errors.js';

/** How long the page does not ask again after the relay has refused, in ms. */
const refusalPause = 10_000;

/**
 * Calls `claimPrimary` whenever the user turns to this page, for as long as the client runs. That must have the option
 * `sharedIdentity` or `standby`. A refusal is an `error` event of the client.
 */
export function followAttention(client: Client): void {
  check('the client', client, withMethod('claimPrimary', 'a Client'));
  if (typeof document === 'undefined') throw malformed('followAttention works only in a page; elsewhere, call claimPrimary');
  const stopped = new AbortController();
  let isWanted = !document.hidden;
  let notBefore = 0;

  // Losing the role is no reason to claim it, or two open pages would take it from each other for ever.
  const claim = (): void => {
    if (!isWanted || !client.connected) return;
    isWanted = false;
    if (!client.secondary || Date.now() < notBefore) return;
    notBefore = Date.now() + refusalPause;
    client.claimPrimary().then(() => (notBefore = 0), (err: unknown) => client.logPort.onError(asError(err)));
  };
  const attend = (): void => {
    isWanted = !document.hidden;
    claim();
  };
  for (const type of ['focus', 'visibilitychange', 'pointerdown', 'keydown']) {
    addEventListener(type, attend, { capture: true, signal: stopped.signal });
  }
  client.on('connected', claim);
  client.on('disconnected', ({ retryIn }) => retryIn === undefined && stopped.abort());
  claim();
}
