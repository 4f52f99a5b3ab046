// File names between platforms (spec native.md, "File names").

import { utf8 } from '../util/bytes.js';
import { isFileName, isWellFormed } from '../crypto/content.js';
import { malformed } from '../errors.js';

const escapeBase = 0xf000;
const maxBytes = 255;
const device = /^(CON|PRN|AUX|NUL|CONIN\$|CONOUT\$|(COM|LPT)[0-9¹²³]) *(\.|$)/i;

/** Returns the name under which a file is sent. Every receiver accepts it. */
export function wireName(name: string): string {
  if (/^\.{0,2}$|\//.test(name) || name.includes('\0') || !isWellFormed(name)) {
    throw malformed('invalid file name: give a name without a directory');
  }
  return fit(name, (s) =>
    (device.test(s) ? '\uf000' : '') + s.replace(/[:\\\p{Cc}]|[. ]$/gu, (c) => String.fromCharCode(escapeBase + c.charCodeAt(0))));
}

/** Returns the name of a received file, which is safe to append to a path on this platform. */
export function localName(name: string, windows = isWindows()): string {
  const plain = name
    .replace(/^\uf000/, '')
    .replace(/[\uf000-\uf020\uf02e\uf02f\uf03a\uf05c\uf07f-\uf09f]/g, (c) => String.fromCharCode(c.charCodeAt(0) - escapeBase))
    .replace(/\p{Bidi_Control}/gu, '')
    .replace(/[/\\\p{Cc}]/gu, '_');
  if (!isFileName(plain)) return '_';
  return windows ? fit(plain, (s) => (device.test(s) ? '_' : '') + s.replace(/[<>:"|?*]|[. ]$/g, '_')) : plain;
}

/** Converts a name, shortening it before its extension until the result is short enough. */
export function fit(name: string, convert: (name: string) => string): string {
  const extension = /\.[^.]{1,32}$/u.exec(name)?.[0] ?? '';
  const stem = Array.from(name.slice(0, name.length - extension.length)).slice(0, maxBytes);
  for (;;) {
    const result = convert(stem.join('') + extension);
    if (utf8(result).length <= maxBytes) return result;
    stem.pop();
  }
}

function isWindows(): boolean {
  const { process, navigator } = globalThis as { process?: { platform?: string }; navigator?: { platform?: string } };
  return /^win/i.test(process?.platform ?? navigator?.platform ?? '');
}
