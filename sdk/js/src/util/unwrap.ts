// Undoes what mail and chat programs do to URLs (spec links.md), as input.Unwrap does in Go.

import { fromBase64url } from './bytes.js';

/** How many of Proofpoint's URLs may be nested. Percent-encoding may be of any depth. */
const maxWrappers = 3;

const base64Alphabet = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_';

const squeeze = (text: string): string => text.replace(/[\s\u0085\p{Cf}]/gu, '').replace(/>|&gt;|\\/g, '');

/** Decodes characters that were percent-encoded any number of times. One that a URL cannot contain stays encoded once. */
function decodePercents(text: string): string {
  return text.replace(/%(?:25)*([0-9a-f]{2})/gi, (_, digits: string) => {
    const c = String.fromCharCode(parseInt(digits, 16));
    return /[\r\n!-$&-~]/.test(c) ? c : `%${digits}`;
  });
}

function decodeProofpointV2(_: string, url: string): string {
  return `?${url.replaceAll('-', '%').replaceAll('_', '/')}`;
}

/**
 * Puts back the characters that follow the URL in base64. A * stands for one of them, and ** with a digit of base64 for
 * two more than that digit's value.
 */
function decodeProofpointV3(_: string, url: string, encoded: string): string {
  const removed = [...fromBase64url(encoded) ?? []];
  const restore = (stars: string): string =>
    String.fromCharCode(...removed.splice(0, stars.length > 1 ? base64Alphabet.indexOf(stars[2]!) + 2 : 1));
  return `?${url.replace(/\*\*[\w-]|\*/g, restore)};`;
}

/**
 * Removes all space, the marks of quoted lines and Markdown's backslashes, and decodes a URL that is inside another. The
 * result is only fit for searching.
 */
export function unwrapURLs(given: string): string {
  let text = squeeze(given);
  for (let i = 0; i < maxWrappers; i++) {
    text = decodePercents(text)
      .replace(/\/v2\/url\?u=([\w.-]+)/g, decodeProofpointV2)
      .replace(/\/v3\/__([^;]{1,4096})__;([\w-]*)/g, decodeProofpointV3);
  }
  return squeeze(decodePercents(text));
}
