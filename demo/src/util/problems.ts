// What the page says when something has gone wrong: a short sentence for people, and the technical message behind it.

import { messageOf, sentenceOf } from './text.js';

export interface Problem {
  text: string;
  /** Shown only on request. It may be empty. */
  details: string;
}

/** A problem that is shown above every page. */
export interface Alert extends Problem {
  /** A link to where the user can solve the problem, or a button that solves it. */
  action?: { label: string; href: string } | { label: string; run(): void };
  /** Reports whether the cause has gone. It is asked whenever the connection, a chat or a group changes. */
  isOver?(): boolean;
}

/** An error whose words have been chosen where its cause is known. */
export class PlainError extends Error {
  constructor(text: string, readonly details = '') {
    super(text);
  }
}

export const noConnection = 'There is no connection. Try again when it is back.';
export const notAMember = 'You are no longer a member.';
export const onlyAdminsWrite = 'Only admins can write in this group.';
const busy = 'The relay is busy. Try again in a moment.';
const outdated = 'The relay is too old for this. Ask its operator to update it.';
const unknown = 'Something went wrong. Try again.';

/** By the `detail` or the `code` of the SDK's errors, and by the `name` of the browser's. */
const sentences = new Map<unknown, string>(Object.entries({
  'token-expired': 'Your access token has expired. Ask for a new one.',
  'banned': 'The relay’s operator has banned you.',
  'kicked': 'The relay’s operator has disconnected you.',
  'in-use': 'You are connected somewhere else. Close sotto there.',
  'invitation': 'This invitation does not let you in. Ask for a new link.',
  'device-code': 'This device code does not work. Make a new one.',
  'applicant': 'This works once you have been let in.',
  'relay-too-old': 'This relay is too old. Ask its operator to upgrade it.',
  'client-too-old': 'This page is too old for the relay. Reload it, or open sotto at the relay’s own address.',
  'no-logs': 'Groups do not work at this relay. Tell its operator.',
  'read-only': onlyAdminsWrite,
  'loses-history': 'That would lose the group’s history. Try again when another member is online.',
  'several-links': 'There are several links here. Paste only one.',
  'card-expired': 'They have been away for a long time. Ask them to open sotto.',
  'deadline': 'It was not picked up in time. Send it again.',
  'unreachable': 'The other side could not be reached. Try again, or ask the relay’s operator whether your token allows this.',

  'disconnected': noConnection,
  'going-away': noConnection,
  'closed': 'It was interrupted. Try again.',
  'timeout': 'There was no answer. Try again.',
  'rate-limited': busy,
  'overloaded': busy,
  'too-large': 'That is too large for this relay. Try something smaller.',
  'quota': 'You have reached a limit of this relay. Try again later.',
  'inbox-full': 'They have too many unread messages. Try again later.',
  'storage-full': 'The relay is full. Tell its operator.',
  'not-here': 'They are not online. Try again when they are.',
  'not-in-room': notAMember,
  'not-found': 'The relay no longer has it.',
  'expired': 'It has expired.',
  'cancelled': 'The other side did not take it. Try again later.',
  'not-authenticated': 'This relay is private. Ask for an invitation.',
  'denied': 'You are not allowed to do that here.',
  'replaced': 'You have opened sotto somewhere else.',
  'key-mismatch': 'The relay is not the one that was expected. Ask its operator.',
  'card': 'It cannot be encrypted for them yet. Ask them to open sotto.',
  'unknown-key': 'Their device could not open it. Send it again.',
  'unopened': 'It is damaged. Ask for it again.',
  'malformed': 'That is not valid. Check it and try again.',
  'weak-key': 'That address is not valid. Ask for it again.',
  'identity': 'Your identity cannot be read in this browser.',
  'unsupported-version': 'This page or its relay cannot do that. Ask the relay’s operator.',
  'unknown-verb': 'This relay does not offer that. Ask its operator.',
  'legacy-relay': outdated,
  'legacy-session': outdated,

  'QuotaExceededError': 'This device is full. Free some space.',
  'NotAllowedError': 'The browser does not allow that. Check its settings for this site.',
  'NotReadableError': 'The file cannot be read. Pick it again.',
}));

/**
 * Puts an error into plain words. Strings and bare Errors are the page's own, and are already written for people.
 * `special` has the sentences for codes that mean something particular to the caller.
 */
export function plainly(err: unknown, special: Record<string, string> = {}): Problem {
  if (err instanceof PlainError) return { text: err.message, details: err.details };
  const { code, detail, name } = (err ?? {}) as Record<string, unknown>;
  if (typeof err === 'string' || (name === 'Error' && code === undefined)) return { text: sentenceOf(err), details: '' };
  const text = [detail, code, name].map((key) => special[String(key)] ?? sentences.get(key)).find(Boolean);
  return { text: text ?? unknown, details: messageOf(err) };
}

/** Throws if a message is too long to be sent whole. */
export function checkLength(text: string, limit: number, remedy: string): void {
  if (text.length <= limit) return;
  const counting = /[\ud800-\udbff]/.test(text) ? ' An emoji counts as two or more.' : '';
  throw new PlainError(`A message can have ${limit} characters, and this one has ${text.length}.${counting} ${remedy}`);
}

/**
 * Reports whether an error means that a single feature is unsupported. It is false if the client has stopped because it or its
 * relay is too old.
 */
export function isUnsupported(err: unknown): boolean {
  const { code, detail } = (err ?? {}) as Record<string, unknown>;
  return code === 'unsupported-version' && detail !== 'relay-too-old' && detail !== 'client-too-old';
}

/** For what the user has typed or pasted. Only the SDK's own message says what is wrong with it. */
export function aboutInput(err: unknown, special?: Record<string, string>): Problem {
  return plainly((err as { code?: string }).code === 'malformed' ? messageOf(err) : err, special);
}

export function aboutGroup(err: unknown): Problem {
  return plainly(err, {
    'not-here': 'This group is at another relay.',
    'not-authenticated': 'The relay does not let you in at present.',
  });
}

export function aboutNotifications(err: unknown): Problem {
  const { byRelay } = err as { byRelay?: boolean };
  const refused = 'The relay cannot notify this browser. Tell its operator.';
  return plainly(err, {
    malformed: refused,
    denied: byRelay ? refused : 'The browser does not allow notifications. Check its settings for this site.',
  });
}

/** Returns a problem with the caller's sentence, and an error as its details. */
export function because(text: string, err: unknown): Problem {
  return { text, details: plainly(err).details || messageOf(err) };
}
