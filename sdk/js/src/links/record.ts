// The record in which an identity's devices share its links (spec invitations.md, "Several devices"). Go's package invite
// has the same rules.

import { type Bytes, concat, equal, fromUTF8, hex, u16, u32, u64, utf8, view } from '../util/bytes.js';
import { keyBytes } from '../crypto/identity.js';
import { SottoError } from '../errors.js';
import { FieldReader } from '../util/fields.js';
import { decodeTerms, demoPage, encodeTerms, linkID } from './format.js';
import { type Applicant, isForgotten, maxDelay, type Offer, type StoredOffer, termsOf, used } from './rules.js';

export const recordName = 'links';

const recordVersion = 1;
const countSize = 2;
const [waitingFlag, countedFlag, declinedFlag] = [1, 2, 4];

export class UnknownRecord extends SottoError {
  constructor() {
    super('unsupported-version', "the identity's record of links was written by a newer version of sotto; upgrade this client");
  }
}

export const idOf = (o: StoredOffer): string => linkID(o.terms.secret);

export const isSameLink = (a: StoredOffer, b: StoredOffer): boolean => equal(a.terms.secret, b.terms.secret);

const compareText = (a: string, b: string): number => Number(a > b) - Number(a < b);
const compareSecrets = (a: Offer, b: Offer): number => compareText(hex(a.terms.secret), hex(b.terms.secret));
const millis = (time: number): number => Math.max(0, Math.floor(time));

function encodeOffer(o: Offer): Bytes {
  const link = encodeTerms(termsOf(o));
  const page = utf8(o.page ?? demoPage(o.terms.relay));
  return concat(
    u16(link.length), link, u16(page.length), page, u16(o.uses), u16(used(o)),
    u32(o.epoch), u32(o.lastEpoch), u32(o.admins), Uint8Array.of(Number(o.revoked)),
  );
}

function encodeApplicant(a: Applicant): Bytes {
  const flags = (a.waiting ? waitingFlag : 0) | (a.counted ? countedFlag : 0) | (a.declined ? declinedFlag : 0);
  const name = utf8(a.name);
  return concat(
    keyBytes(a.key), u32(a.revision ?? 0), Uint8Array.of(flags), u64(BigInt(millis(a.asked))), u64(BigInt(millis(a.rested))),
    a.nonce, Uint8Array.of(name.length), name,
  );
}

/** Keeps a new link from displacing one that can still admit a key, since devices would then count its uses apart. */
function rankOfLink(o: Offer, now: number): number {
  const isOpen = now <= o.terms.expires + maxDelay || o.applicants.some((a) => a.waiting);
  if (!isOpen) return 2;
  return o.shared ? 0 : 1;
}

function rankOfApplicant(a: Applicant): number {
  if (a.declined) return 0;
  return a.waiting ? 1 : 2;
}

/**
 * Returns a record of at most `size` bytes, and the links that are in it. Links have precedence over applicants, whose uses
 * are counted even if they are left out.
 */
export function encodeRecord(offers: Offer[], size: number, now: number): { data: Bytes; included: Offer[] } {
  let room = size - 1;
  const fits = (length: number): boolean => {
    if (length > room) return false;
    room -= length;
    return true;
  };
  const ranked = offers.filter((o) => !isForgotten(o, now));
  ranked.sort((a, b) => rankOfLink(a, now) - rankOfLink(b, now) || b.terms.expires - a.terms.expires || compareSecrets(a, b));
  const included = ranked.filter((o) => fits(encodeOffer(o).length + countSize));
  included.sort(compareSecrets);
  if (included.length === 0) return { data: new Uint8Array(0), included };

  const candidates = included.flatMap((o, index) => o.applicants.map((a) => ({ a, index, encoded: encodeApplicant(a) })));
  candidates.sort((x, y) => rankOfApplicant(x.a) - rankOfApplicant(y.a) || millis(y.a.asked) - millis(x.a.asked) ||
    x.index - y.index || compareText(x.a.key, y.a.key));
  const chosen = candidates.filter(({ encoded }) => fits(encoded.length));
  chosen.sort((x, y) => compareText(x.a.key, y.a.key));

  const parts = included.flatMap((o, index) => {
    const applicants = chosen.filter((c) => c.index === index).map((c) => c.encoded);
    return [encodeOffer(o), u16(applicants.length), ...applicants];
  });
  return { data: concat(Uint8Array.of(recordVersion), ...parts), included };
}

/** Takes the fields of a record, and throws if they are invalid. */
class Reader extends FieldReader {
  constructor(b: Bytes) {
    super(b, () => new UnknownRecord());
  }

  u8 = (): number => this.next(1)[0]!;
  time = (): number => Number(view(this.next(8)).getBigUint64(0));

  text(size: number): string {
    const text = fromUTF8(this.next(size));
    if (text === undefined) throw new UnknownRecord();
    return text;
  }

  offer(): Offer {
    const terms = decodeTerms(this.next(this.u16()));
    return {
      version: 1, terms: { ...terms, expires: terms.expires.getTime() }, copied: true, shared: true,
      page: this.text(this.u16()),
      uses: this.u16(),
      taken: this.u16(),
      epoch: this.u32(),
      lastEpoch: this.u32(),
      admins: this.u32(),
      revoked: this.u8() !== 0,
      applicants: Array.from({ length: this.u16() }, () => this.applicant()),
    };
  }

  private applicant(): Applicant {
    const key = hex(this.next(32));
    const revision = this.u32();
    const flags = this.u8();
    return {
      key, revision,
      waiting: (flags & waitingFlag) !== 0, counted: (flags & countedFlag) !== 0, declined: (flags & declinedFlag) !== 0,
      asked: this.time(),
      rested: this.time(),
      nonce: this.next(8),
      name: this.text(this.u8()),
    };
  }
}

/** Returns the links in a record, which may be empty. It throws UnknownRecord. */
export function decodeRecord(b: Bytes): Offer[] {
  if (b.length > 0 && b[0] !== recordVersion) throw new UnknownRecord();
  const reader = new Reader(b.subarray(1));
  const offers: Offer[] = [];
  try {
    while (reader.hasMore) offers.push(reader.offer());
  } catch {
    throw new UnknownRecord();
  }
  return offers;
}

/** Returns the later revision, with the decisions of both. */
function mergeApplicant(a: Applicant, b: Applicant): Applicant {
  const later = hex(encodeApplicant(b)) > hex(encodeApplicant(a)) ? b : a; // the revision comes first
  const declined = a.declined || b.declined;
  const rested = Math.max(a.rested, b.rested);
  return { ...later, counted: a.counted || b.counted, declined, rested, waiting: later.waiting && !declined && rested === 0 };
}

export function mergeApplicants(own: Applicant[], others: Applicant[]): Applicant[] {
  const byKey = new Map(own.map((a) => [a.key, a]));
  for (const other of others) {
    const known = byKey.get(other.key);
    byKey.set(other.key, known === undefined ? other : mergeApplicant(known, other));
  }
  return [...byKey.values()];
}

/** Merges each of `others` into the offer for the same link, or else appends it. No fact of either is lost. */
export function mergeOffers(offers: Offer[], others: Offer[]): Offer[] {
  const bySecret = new Map(offers.map((o) => [hex(o.terms.secret), o]));
  for (const other of others) {
    const own = bySecret.get(hex(other.terms.secret));
    bySecret.set(hex(other.terms.secret), own === undefined ? other : {
      ...own,
      revoked: own.revoked || other.revoked,
      shared: own.shared || other.shared,
      taken: Math.max(own.taken, other.taken),
      lastEpoch: Math.max(own.lastEpoch, other.lastEpoch),
      applicants: mergeApplicants(own.applicants, other.applicants),
    });
  }
  return [...bySecret.values()];
}
