// Recovery keys: an identity as one line of text, for people to save and to type.

import { type Bytes, concat, equal, fromHex, hex, sha256, utf8 } from '../util/bytes.js';
import { aFlag, anIdentity, aString, check, checkOptions } from '../util/check.js';
import { Identity } from '../crypto/identity.js';
import { exportPrivate } from '../crypto/x25519.js';
import { malformed, SottoError } from '../errors.js';
import { stripComments } from '../util/note.js';
import { checkWebCrypto } from '../util/platform.js';

/** It is followed by the seed and its checksum, in nine groups of eight hexadecimal digits. */
const prefix = 'sotto-recovery-v1';

async function checksum(seed: Bytes): Promise<Bytes> {
  return (await sha256(concat(utf8(`${prefix}\x00`), seed))).subarray(0, 4);
}

/**
 * Returns the text from which `parseRecoveryKey` restores an identity. Whoever has it can be that identity, and read the
 * history of its groups. It rejects with `identity` unless the identity was made with `{ extractable: true }`.
 */
export async function formatRecoveryKey(identity: Identity): Promise<string> {
  check('the identity', identity, anIdentity);
  const { signing, separate } = identity.toKeys();
  if (!identity.extractable) throw new SottoError('identity', 'this identity has no recovery key, because it was made without { extractable: true }; only a new one can have it');
  if (separate !== undefined) throw new SottoError('identity', 'a recovery key has no room for a separate X25519 key; use identity.export');
  const seed = await exportPrivate(signing);
  return prefix + hex(concat(seed, await checksum(seed))).replace(/.{8}/g, '-$&');
}

/**
 * Returns the identity in a recovery key, and stores nothing; see `saveIdentity` and `replaceIdentity`. The key may be part of
 * a note, a message or JSON. Case, white space, punctuation and the prefix do not matter, and O, I and l are read as digits.
 * It rejects with `malformed`, also for two different keys, or with `unsupported-version` for a newer format.
 */
export async function parseRecoveryKey(text: string, options: { extractable?: boolean } = {}): Promise<Identity> {
  checkWebCrypto();
  check('the recovery key', text, aString);
  checkOptions(options, { extractable: aFlag });
  return Identity.fromSeed(await findSeed(text), options);
}

// The rest finds a key in a text (spec pairing.md, "Recovery keys"), as Go's crypto/recoverytext.go does.

const seedDigits = 64;
const keyDigits = seedDigits + 8;

/** How many places are tried for a key without its prefix. Each has one chance in 2^32 of passing the checksum by accident. */
const maxCandidates = 16;

const mistyped = 'the recovery key is incomplete or mistyped; check all nine groups of eight digits';
const several = 'the text has several different keys; give only one recovery key';

/** Escaped white space, a terminal's control sequence, and the number of an item in a list. */
// oxlint-disable-next-line no-control-regex
const markup = /\\[nrt]|\x1b\[[0-9;]*[A-Za-z~]|(?:^|\n) *[1-9][.)] /g;
const newerPrefix = /s0tt0rec0veryv[2-9]/;
const partOfKey = /s0tt0rec0veryv1|[0-9a-f]{24}/;

/** Only the letters and digits of a text, in lower case, and with digits for the letters that resemble them. */
interface Folded {
  text: string;
  wordStarts: Set<number>;
}

function fold(text: string): Folded {
  const narrow = text.replace(/[\uff01-\uff5e]/g, (wide) => wide.normalize('NFKC'));
  const folded = { text: '', wordStarts: new Set<number>() };
  for (const [word] of narrow.replace(markup, ' ').matchAll(/[0-9A-Za-z]+/g)) {
    folded.wordStarts.add(folded.text.length);
    folded.text += word.toLowerCase().replace(/o/g, '0').replace(/[il]/g, '1');
  }
  return folded;
}

/** Returns the digits at an offset if there are as many as a key has, and otherwise an empty string. */
function digitsAt({ text, wordStarts }: Folded, start: number): string {
  const end = start + keyDigits;
  const digits = text.slice(start, end);
  const goesOn = !wordStarts.has(end) && /[0-9a-f]/.test(text.charAt(end));
  return end > text.length || goesOn || /[^0-9a-f]/.test(digits) ? '' : digits;
}

async function hasValidChecksum(digits: string): Promise<boolean> {
  const bytes = fromHex(digits, keyDigits / 2);
  return bytes !== undefined && equal(bytes.subarray(32), await checksum(bytes.subarray(0, 32)));
}

/** Returns the digits that may be a key. Those after a prefix must be one, so that a mistyped key is not passed over. */
async function candidatesIn(folded: Folded): Promise<Set<string>> {
  const all = new Set<string>();
  for (const match of folded.text.matchAll(/rec0veryv1(?=[0-9a-f]{16})/g)) {
    const digits = digitsAt(folded, match.index + match[0].length);
    if (!(await hasValidChecksum(digits))) throw malformed(mistyped);
    all.add(digits);
  }
  for (const start of folded.wordStarts) {
    const digits = digitsAt(folded, start);
    if (digits !== '') all.add(digits);
    if (all.size > maxCandidates) throw malformed(several);
  }
  return all;
}

/** Comments count only if the rest has no trace of a key, since people comment out a former one. */
async function findSeed(text: string): Promise<Bytes> {
  let folded = fold(stripComments(text));
  if (!partOfKey.test(folded.text) && !newerPrefix.test(folded.text)) folded = fold(text);
  if (newerPrefix.test(folded.text)) {
    throw new SottoError('unsupported-version', 'the recovery key is of a newer format; upgrade the client');
  }
  const seeds: string[] = [];
  for (const digits of await candidatesIn(folded)) {
    if (await hasValidChecksum(digits)) seeds.push(digits.slice(0, seedDigits));
  }
  const ofFiles = Array.from(folded.text.matchAll(/ed25519seed([0-9a-f]{64})/g), (match) => match[1]);
  if (seeds.length === 0) {
    if (partOfKey.test(folded.text) && ofFiles.length === 0) throw malformed(mistyped);
    throw malformed(`that is not a recovery key, which is ${prefix} and nine groups of eight digits`);
  }
  if (new Set([...seeds, ...ofFiles]).size > 1) throw malformed(several);
  return fromHex(seeds[0]!, 32)!;
}
