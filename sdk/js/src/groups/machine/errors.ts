// The errors of the state machine. Their reasons are named as in Go.

import type { Key } from '../../crypto/identity.js';
import { maxMembers } from '../../crypto/roster.js';
import { SottoError, withUnknownOutcome } from '../../errors.js';
import { unsupported } from '../../session/unsupported.js';

const errors = {
  noKey: ['unknown-key', "this client lacks the group's key; ask the owner or an admin for an invitation, and accept it with the option acceptGroup"],
  removed: ['not-in-room', 'this client is no longer a member of the group; ask its owner or an admin for an invitation'],
  notOwner: ['denied', 'only the owner of a group can change it; admins may invite and remove other members'],
  keyLost: ['unknown-key', "the group's current key has not arrived; " +
    'any other member supplies it when it is online, but not to a secondary session'],
  losesLogs: ['unknown-key', "the group's current key has not arrived, and a change without it would lose the group's history; " +
    'try again in a primary session when another member has been online, or pass the option { acceptLoss: true }'],
  notHosted: ['not-in-room', 'the relay has no roster of this group that lists this client; the owner or an admin must invite it, or connect to restore the roster'],
  behind: ['expired', "the group's roster is outdated; the owner or an admin must connect to repair it"],
  otherRelay: ['not-here', "the group's roster and logs are at a relay with another key; connect to that one, or if it is gone, have the owner call moveGroup"],
  outdatedMove: ['expired', 'the relay presents an outdated move of the group, which was not followed; ' +
    'tell its operator, or have the owner call moveGroup'],
  outrun: ['expired', 'other changes to the group kept coming first; try again'],
  newEpoch: ['expired', 'the group has changed while a request to join was being handled; try again'],
  tooLarge: ['quota', `a group with logs or admins can have ${maxMembers} members; remove some first`],
  adminUnlisted: ['not-found', 'an admin must be a member of the group; invite it first'],
  removesOwner: ['denied', 'the owner of a group cannot be removed'],
  ownerLeaves: ['denied', 'the owner cannot leave a group that has members; remove them first'],
  serialUsedUp: ['denied', "the roster's serial cannot grow; the group's owner must make the next change"],
  invalidLetter: ['denied', "ignored a group key or roster that is outdated, or does not come from the group's owner"],
  disconnected: ['disconnected', 'the connection to the relay was lost'],
} as const;

export type Reason = keyof typeof errors | 'conflict' | 'epoch' | 'unsupported';

const reasons = new WeakMap<Error, Reason>();

function withReason(reason: Reason, error: SottoError): SottoError {
  reasons.set(error, reason);
  return error;
}

export function reasonOf(error: Error | undefined): Reason | undefined {
  return error && reasons.get(error);
}

export function groupError(reason: keyof typeof errors): SottoError {
  const [code, message] = errors[reason];
  const detail = reason === 'losesLogs' ? 'loses-history' : undefined;
  return withReason(reason, new SottoError(code, message, false, detail));
}

/** The relay keeps no rosters. */
export function noLogsError(whyNot: string | undefined): SottoError {
  return withReason('unsupported', unsupported('the relay keeps no rosters or logs', whyNot, 'no-logs'));
}

/** The roster lists a key that the client knows to have been removed. */
export function conflictError(key: Key): SottoError {
  return withReason('conflict', new SottoError('expired',
    `the group's roster lists ${key}, who was removed; writing resumes when the owner or an admin has connected and removed that key again`));
}

/** A group's epoch is too far ahead of the time for a relay to accept its roster. */
export function epochError(epoch: number): SottoError {
  return withReason('epoch', new SottoError('denied',
    `the group's key was made under a clock that showed ${new Date(epoch * 1000).toISOString()}, and no relay accepts its roster until a day before that; create a new group`));
}

/** Returns the error of a change whose roster the relay may have stored all the same. */
export function doubted(err: SottoError): SottoError {
  const copy = withUnknownOutcome(err, 'the group may be changed all the same; repeat the call to be sure');
  const reason = reasonOf(err);
  return reason === undefined ? copy : withReason(reason, copy);
}
