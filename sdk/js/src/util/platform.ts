// What the package needs of a browser or runtime, and the error that says what is missing.

import { malformed, type SottoError } from '../errors.js';

/** The first versions with all that `checkPlatform` looks for, according to MDN's compatibility data. */
const oldestBrowsers = 'Chrome 137, Edge 137, Firefox 130, Safari 17.4, iOS 17.4';

function lacking(feature: string): SottoError {
  const inBrowser = 'isSecureContext' in globalThis;
  if (!inBrowser) return malformed(`this runtime lacks ${feature}; use Node 20.19 or later`);
  return malformed(`this browser lacks ${feature}; use ${oldestBrowsers}, or a later version`);
}

/** Throws `malformed` where WebCrypto is missing, as it is on a page from plain http. */
export function checkWebCrypto(): void {
  if (globalThis.crypto?.subtle !== undefined) return;
  if (globalThis.isSecureContext) throw lacking('WebCrypto (crypto.subtle)');
  throw malformed('WebCrypto (crypto.subtle) is not available; ' +
    'serve the page over https or from localhost, or use Node 20.19 or later');
}

/** Like `URL.canParse`, but throws `malformed` where that is missing. For functions that need no identity. */
export function canParseURL(url: string): boolean {
  if (typeof URL.canParse !== 'function') throw lacking('URL.canParse');
  return URL.canParse(url);
}

/**
 * Rejects with `malformed` unless a client can run here, and says which browsers work. Whatever creates or loads an identity
 * calls it first. `alsoNeeded` has the APIs that the application needs besides, by name: `{ IndexedDB: globalThis.indexedDB }`.
 */
export async function checkPlatform(alsoNeeded: Record<string, unknown> = {}): Promise<void> {
  checkWebCrypto();
  const basePoint = Uint8Array.from({ length: 32 }, (_, i) => (i === 0 ? 0x58 : 0x66)); // also a valid key of X25519
  for (const algorithm of ['Ed25519', 'X25519']) {
    await crypto.subtle.importKey('raw', basePoint, algorithm, false, algorithm === 'Ed25519' ? ['verify'] : []).catch(() => {
      throw lacking(`${algorithm} in WebCrypto`);
    });
  }
  if (typeof AbortSignal.any !== 'function') throw lacking('AbortSignal.any'); // oxlint-disable-line no-restricted-properties
  if (typeof URL.canParse !== 'function') throw lacking('URL.canParse');
  const missing = Object.keys(alsoNeeded).find((name) => !alsoNeeded[name]);
  if (missing !== undefined) throw lacking(`${missing}, or has turned it off for this site`);
}
