// What is stored about links, and the decision on a request (spec invitations.md, "The maker").

import { type Bytes, equal } from '../util/bytes.js';
import type { Key } from '../crypto/identity.js';
import { maxMembers } from '../crypto/roster.js';
import { SottoError } from '../errors.js';
import { day, epoch, has, hour, isAdmin, isHosted, isJoined, needsRepair, type State } from '../groups/machine/state.js';
import type { Storage } from '../store/storage.js';
import { linkID, type refusals, type Terms } from './format.js';

/** Why a request to join has failed. A link counts as `revoked` also after a removal, or its maker's demotion. */
export type Refusal = (typeof refusals)[number];

const errors = {
  'used-up': [
    'quota', 'the invitation link is used up, or leaving the group has ended this request; join again, or ask for a new link',
  ],
  expired: ['expired', 'the invitation link has expired; ask for a new one'],
  revoked: ['denied', 'the invitation link has ended, because a member was removed, ' +
    'its maker was dismissed as an admin, the group has moved, or it was revoked; ask for a new one'],
  declined: ['denied', 'the request to join was declined'],
  full: ['quota', 'the group is full; an admin must remove a member first'],
} as const;

/** The refusal of a request to join. */
export class JoinError extends SottoError {
  constructor(readonly reason: Refusal) {
    super(errors[reason][0], errors[reason][1]);
  }
}

/** Returns the error for a stored request. That was made while its link was valid, so an expiry means that the maker was late. */
export function refusalError(reason: Refusal): JoinError {
  const error = new JoinError(reason);
  if (reason === 'expired') {
    error.message = "expired: the link's maker did not answer the request in time, and the link has expired since; " +
      'ask for a new one';
  }
  return error;
}

/** Somebody's wish to join a group by a link of this identity. */
export interface JoinRequest {
  /** As in `group.name`. */
  group: string;
  /** The id of the link. */
  link: string;
  from: Key;
  /** Untrusted text, which the newcomer has chosen. */
  name: string;
  time: Date;
}

/** A key that has presented a link. */
export interface Applicant {
  key: Key;
  name: string;
  nonce: Bytes;
  asked: number;
  /** For approval, or after that to be added. */
  waiting: boolean;
  /** It has one of the uses. */
  counted: boolean;
  declined: boolean;
  /** Limits how often the key is added. Each addition moves this time an hour further into the future. */
  rested: number;
  /** Counts the changes, so that devices can tell which copy is the latest. A stored applicant may lack this field. */
  revision?: number;
}

type StoredTerms = Omit<Terms, 'expires'> & { expires: number };

/** What the maker stores of a link. */
export interface StoredOffer {
  version: 1;
  terms: StoredTerms;
  page?: string | undefined;
  uses: number;
  /** The group's epoch and admin serial when the link was made. The stored format requires the serial, which is not used. */
  epoch: number;
  admins: number;
  revoked: boolean;
  applicants: Applicant[];
  /** Another device of the identity made the link. */
  copied?: boolean;
}

/** A link with all that the identity's devices know of it. */
export interface Offer extends StoredOffer {
  /** The uses according to the identity's record, which may lack some of their applicants. */
  taken: number;
  /** The latest epoch in which the link holds. */
  lastEpoch: number;
  /** The link is in the identity's record. */
  shared: boolean;
}

/** What a newcomer stores of its request. */
export interface Join {
  version: 1;
  terms: StoredTerms;
  name: string;
  nonce: Bytes;
  made: number;
  refusal?: Refusal;
  /** The epoch of a group that the client still had when it asked, although the relay did not list it. */
  left?: number;
}

/** An epoch that followed another only because a member left. */
export interface Departure {
  from: number;
  to: number;
}

/** The relay's word on the time of a request counts for so long. */
export const maxDelay = 7 * day;

export const offerName = (self: Key, id: string): string => `link/${self}/${id}`;
export const joinName = (self: Key, group: string): string => `join/${self}/${group}`;

export const termsOf = ({ terms }: StoredOffer | Join): Terms => ({ ...terms, expires: new Date(terms.expires) });

/** Returns the link that a request presents, if it is in the storage. */
export async function findOffer(
  storage: Storage, self: Key, { group, secret }: { group: string; secret: Bytes },
): Promise<StoredOffer | undefined> {
  const offer = (await storage.get(offerName(self, linkID(secret)))) as StoredOffer | undefined;
  return offer?.terms.group === group && equal(offer.terms.secret, secret) ? offer : undefined;
}

/** Reports whether a link has expired so long ago that nobody asks or answers any more. */
export const isForgotten = ({ terms }: StoredOffer | Join, now: number): boolean => now > terms.expires + 30 * day;

export const used = (o: Offer): number => Math.max(o.taken, o.applicants.filter((a) => a.counted).length);

export const applicantOf = (o: StoredOffer, key: Key): Applicant | undefined => o.applicants.find((a) => a.key === key);

/** Returns the link with a changed applicant, and with a use taken if that has gained one. */
export function withApplicant(o: Offer, a: Applicant): Offer {
  const old = applicantOf(o, a.key);
  const fields = ['name', 'asked', 'waiting', 'counted', 'declined', 'rested'] as const;
  if (old !== undefined && equal(old.nonce, a.nonce) && fields.every((field) => old[field] === a[field])) return o;
  return {
    ...o,
    taken: used(o) + (a.counted && !old?.counted ? 1 : 0),
    applicants: [...o.applicants.filter((other) => other !== old), { ...a, revision: (old?.revision ?? 0) + 1 }],
  };
}

/** Lets a link outlast its group's departures, which are in the order of their epochs. */
export function withDepartures(o: Offer, departures: Departure[]): Offer {
  const follow = (first: number): number => departures.reduce((last, d) => (d.from === last ? d.to : last), first);
  return { ...o, lastEpoch: Math.max(follow(o.epoch), follow(o.lastEpoch)) };
}

/** Reports whether another device made the link for a group, or an epoch, that this one lacks. It cannot decide on it then. */
export const isAhead = (o: Offer, s: State | undefined): boolean =>
  o.copied === true && Math.max(epoch(s), s?.ended ?? 0) < o.epoch;

/** Reports whether a link was revoked, or may have seen a removal or its maker's demotion. */
function hasEnded(o: Offer, s: State | undefined): boolean {
  return o.revoked || !isJoined(s) || !isAdmin(s, o.terms.maker) || epoch(s) > o.lastEpoch;
}

/** Is `hasEnded` for a device that may lack the state of the link's group. */
export const isKnownToHaveEnded = (o: Offer, s: State | undefined): boolean => o.revoked || (!isAhead(o, s) && hasEnded(o, s));

/** After `ignore`, the newcomer asks again. `confirm` only makes a guest of a key that the roster lists already. */
export type Verdict = Refusal | 'admit' | 'confirm' | 'hold' | 'ignore';

/**
 * How many keys a link remembers that have not taken one of its uses, because they are waiting, were declined or have withdrawn.
 */
const maxUncounted = 256;

/** A key that has a use is added so many times at once, and then once an hour. */
const admissionBurst = 5;

/** Returns the record of a key that has been added. */
export const added = (a: Applicant): Applicant => ({ ...a, counted: true, waiting: false, rested: Math.max(a.rested, a.asked) + hour });

/** What is known of a key before its first request. */
export const unseen = { waiting: false, counted: false, declined: false, rested: 0 };

/** How far two devices may differ on the relay's time. A newcomer's first repeat comes a minute after its request. */
const clockTolerance = 5000;

/** Reports whether a key has been added for the request with a nonce. */
export function wasAddedUnder(a: Applicant | undefined, nonce: Bytes): boolean {
  return a !== undefined && a.rested > 0 && equal(a.nonce, nonce);
}

/** Reports whether a key has been added for a request that the relay accepted at the given time. */
export function isAnswered(a: Applicant | undefined, nonce: Bytes, accepted: number): boolean {
  return wasAddedUnder(a, nonce) && accepted <= a!.asked + clockTolerance;
}

export function judge(o: Offer, s: State | undefined, a: Omit<Applicant, 'name'>, isApproved = false): Verdict {
  if (hasEnded(o, s)) return 'revoked';
  if (a.declined) return 'declined';
  if (a.asked > o.terms.expires && !a.waiting) return 'expired';
  // The key may have left since it repeated its request. Without a hosted roster, it may need the invitation again.
  if (isHosted(s) && wasAddedUnder(applicantOf(o, a.key), a.nonce)) return has(s, a.key) ? 'confirm' : 'used-up';
  if (hasNoUse(o, a)) return 'used-up';
  if (isHosted(s) && s!.members.length >= maxMembers && !has(s, a.key)) return 'full';
  if (!a.waiting && a.rested - a.asked > (admissionBurst - 1) * hour) return 'used-up';
  if (a.counted || !o.terms.approval || isApproved) return 'admit';
  return hasRoomToWait(o, a) ? 'hold' : 'ignore';
}

/** Reports whether other keys have taken all uses, or the request repeats one that was withdrawn. */
function hasNoUse(o: Offer, a: Omit<Applicant, 'name'>): boolean {
  const known = applicantOf(o, a.key);
  const isWithdrawn = known !== undefined && !known.waiting && equal(known.nonce, a.nonce);
  return !a.counted && (isWithdrawn || used(o) >= o.uses);
}

/**
 * Ends a key's request, and remembers the request if there is room. A device that has missed the key's leaving will repeat it.
 */
export function withWithdrawal(o: Offer, key: Key, nonce: Bytes, now: number): Offer {
  const known = applicantOf(o, key);
  if (known === undefined && !hasRoomToWait(o, unseen)) return o;
  const a = { key, name: '', ...unseen, ...known, nonce, asked: now, waiting: false };
  return withApplicant(o, a.counted && a.rested === 0 ? added(a) : a);
}

function hasRoomToWait(o: Offer, a: Pick<Applicant, 'waiting'>): boolean {
  const uncounted = o.applicants.filter((other) => !other.counted);
  return a.waiting || uncounted.length < maxUncounted;
}

export function isOpenWithoutApproval(o: Offer, now: number): boolean {
  return !o.revoked && !o.terms.approval && now <= o.terms.expires;
}

/**
 * Reports whether a service worker may add a key. It sees neither the inbox nor the time of the request, which the relay can
 * repeat at will. It also must not start an epoch, as adding a listed key can.
 */
export function mayAdmitUnattended(o: Offer, s: State | undefined, key: Key, now: number): boolean {
  if (!o.shared || !isOpenWithoutApproval(o, now)) return false;
  if (!isHosted(s) || needsRepair(s!) || epoch(s) !== o.lastEpoch || has(s, key)) return false;
  const applicant = { key, nonce: new Uint8Array(), ...unseen, ...applicantOf(o, key), asked: now };
  const lacksApplicants = o.applicants.filter((a) => a.counted).length < used(o); // the record has had no room for them
  return applicant.rested === 0 && !lacksApplicants && judge(o, s, applicant) === 'admit';
}
