// Has letters, offers of files and the moves of games come to the device that the person is using.

import type { Client } from '../../sdk/js/src/index.js';

/** How long the page does not ask again after the relay has refused, in ms. */
const refusalPause = 10_000;

/** Claims the primary role whenever the user turns to this page, for as long as the client runs. */
export function followAttention(client: Client, onError: (err: unknown) => void): void {
  const stopped = new AbortController();
  let isWanted = !document.hidden;
  let notBefore = 0;

  // Losing the role is no reason to claim it, or two open pages would take it from each other for ever.
  const claim = (): void => {
    if (!isWanted || !client.connected) return;
    isWanted = false;
    if (!client.secondary || Date.now() < notBefore) return;
    notBefore = Date.now() + refusalPause;
    client.claimPrimary().then(() => (notBefore = 0), onError);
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
}
