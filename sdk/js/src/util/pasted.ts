// Finds the link to a stored file, or an invitation link, in pasted text (spec links.md). Go's internal/pasted does the
// same, and both are tested with its testdata/cases.json.

import { sha256Sync } from '#primitives';
import { base64url, type Bytes, concat, crc32, equal, fromBase64url, u32 } from './bytes.js';
import { malformed, severalLinks } from '../errors.js';
import { unwrapURLs } from './unwrap.js';

export type LinkKind = 'file' | 'invitation';

/** In characters. The longest invitation has 867. */
const maxValue = 1024;

/** Bounds the work for values without a URL, which may overlap. */
const maxBare = 16;

/** The bytes of a reference before its checksum. */
const referenceBody = 129;

/** Where an invitation has the length of its relay's URL, which that of its name follows. */
const relayLengthAt = 134;

const checksum = (kind: LinkKind, b: Bytes): Bytes => (kind === 'file' ? u32(crc32(b)) : sha256Sync(b).slice(0, 4));

/** A place where a value may begin. */
interface Candidate {
  /** The characters of base64url from there on, which may include later words. */
  run: string;
  /** What the text before it announces. */
  marked?: LinkKind | undefined;
}

/** Returns the characters of base64url with which a text begins, after any punctuation. */
function leadingRun(text: string): string {
  return /^(?:%20|[^\w%-])*((?:[\w-]|%20)*)/.exec(text)![1]!.replaceAll('%20', '').slice(0, maxValue);
}

/** Returns what follows each #, the beginning of the text, and the words that begin like a value. */
function candidates(text: string): Candidate[] {
  const parts = unwrapURLs(text).split('#');
  const all = parts.slice(1).map((part, i): Candidate => {
    if (part.startsWith('join=')) return { run: leadingRun(part.slice('join='.length)), marked: 'invitation' };
    return { run: leadingRun(part), marked: /\/file\/?(\?|$)/i.test(parts[i]!) ? 'file' : undefined };
  });
  all.push({ run: leadingRun(parts[0]!) });
  for (const match of [...text.matchAll(/(?:^|[^A-Za-z0-9#])(A[\w-]{39})/g)].slice(0, maxBare)) {
    const start = match.index + match[0].length - match[1]!.length;
    all.push({ run: leadingRun(unwrapURLs(text.slice(start, start + 2 * maxValue))) });
  }
  return all;
}

/**
 * Returns where a checksum may begin in the start of a run of so many characters: where the known formats have it, or at the
 * end of the run for a newer one. Trying every place would let a stranger's text take long.
 */
function bodySizes(b: Bytes, characters: number): number[] {
  const nameLengthAt = relayLengthAt + 1 + (b[relayLengthAt] ?? Infinity);
  const invitationBody = nameLengthAt + 1 + (b[nameLengthAt] ?? Infinity);
  return [referenceBody, Math.floor((characters * 3) / 4) - 4, invitationBody].filter((n) => n >= 1 && n <= b.length);
}

/**
 * Returns the beginning of a run that ends in the checksum of a kind. It restores any - and _ that are missing at the end
 * of the checksum, since chat programs take them for punctuation.
 */
function intactPrefix(run: string): { kind: LinkKind; value: string } | undefined {
  const b = fromBase64url(run.slice(0, run.length - (run.length % 4)))!; // the rest is part of a checksum at best
  for (const n of bodySizes(b, run.length)) {
    const body = b.subarray(0, n);
    const whole = Math.floor(n / 3); // groups of three bytes, which the checksum does not affect
    for (const kind of ['file', 'invitation'] as const) {
      const end = base64url(concat(body.subarray(3 * whole), checksum(kind, body)));
      if (run.startsWith(end.replace(/[-_]+$/, ''), 4 * whole)) return { kind, value: run.slice(0, 4 * whole) + end };
    }
  }
  return undefined;
}

const misplaced = {
  file: 'that is a link to a file; open it in a browser, or give it to sotto get',
  invitation: 'that is an invitation to a group; open it in a browser, or give it to sotto group join',
};

/** Throws `malformed` if a text that should be something else has a link, and says where that belongs. */
export function refuseLinks(text: string): void {
  for (const { run, marked } of candidates(text)) {
    const kind = intactPrefix(run)?.kind ?? marked;
    if (kind !== undefined) throw malformed(misplaced[kind]);
  }
}

/**
 * Returns the bytes of the one link of a kind in a text, with their valid checksum, or else whether the text has a damaged
 * one. It throws `malformed` if there are several, or only links of the other kind. Its errors do not quote the text.
 */
export function findLink(text: string, want: LinkKind): Bytes | 'damaged' | 'none' {
  const exact = fromBase64url(text); // as in messages, which need no search
  if (exact !== undefined && exact.length > 4 && equal(exact.subarray(-4), checksum(want, exact.subarray(0, -4)))) return exact;
  const values = new Set<string>();
  const damaged: string[] = [];
  let other: LinkKind | undefined;
  for (const { run, marked } of candidates(text)) {
    const intact = intactPrefix(run);
    const kind = intact?.kind ?? marked;
    if (kind !== want) other ??= kind;
    else if (intact === undefined) damaged.push(run);
    else values.add(intact.value);
  }
  const [value] = values;
  if (value !== undefined) {
    // A program may show the beginning of a link beside the whole of it.
    if (values.size > 1 || damaged.some((run) => run.startsWith('A') && !value.startsWith(run))) throw severalLinks();
    return fromBase64url(value)!;
  }
  if (damaged.length > 0) return 'damaged';
  if (other !== undefined) throw malformed(misplaced[other]);
  return 'none';
}
