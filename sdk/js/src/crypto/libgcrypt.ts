// WebKit outside Apple's systems, as in GNOME Web and in many Linux applications, has its WebCrypto from libgcrypt.
// That ends the whole process when it signs or verifies a message of about 64 KiB or more with Ed25519.

import { concat, fromHex } from '../util/bytes.js';

/** The longest message that libgcrypt is given. Its own limit is 65,535 bytes, less those of its framing. */
export const longestForLibgcrypt = 60_000;

let answer: Promise<boolean> | undefined;

/** Reports whether WebCrypto may be libgcrypt's. A crash cannot be tried out, so in doubt the answer is yes. */
export function mayBeLibgcrypt(): Promise<boolean> {
  return (answer ??= detect());
}

async function detect(): Promise<boolean> {
  // Applications change the user agent at will, but only JavaScriptCore gives errors a line. Bun has other cryptography.
  const isWebKit = 'line' in new Error() && !('Bun' in globalThis);
  if (!isWebKit) return false;
  if (!/^(Mac|iP)/.test(globalThis.navigator?.platform ?? '')) return true;
  // The platform can be disguised too. Unlike Apple's WebCrypto, this one refuses a seed that begins with zero.
  const encoded = concat(fromHex('302e020100300506032b657004220420', 16)!, new Uint8Array(32).fill(1, 1));
  return crypto.subtle.importKey('pkcs8', encoded, 'Ed25519', false, ['sign']).then(() => false, () => true);
}
