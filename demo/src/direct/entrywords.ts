// What the row of a message says about its state. Notes are stored, and copied between releases, so they stay technical and are
// put into plain words here.

import { parseRef } from '../../../sdk/js/src/files/index.js';
import { type Entry, interruptedNote, isUnsigned, notes } from './entry.js';
import { plainly, type Problem } from '../util/problems.js';
import { day } from '../util/text.js';

const words: Record<Entry['progress'], string> = {
  sending: 'waiting to be sent…', queued: 'waiting to be sent…', written: 'sent', stored: '✓ sent', handed: '✓ delivered',
  read: '✓✓', received: '', offered: 'offered to you', running: '', done: '', failed: '',
};

export const tooLargeFile = 'This file is too large. Ask for a smaller one.';

export const losses = {
  gone: 'This file has expired or was deleted.',
  damaged: 'This file is damaged. Ask for it again.',
};

/** Sentences by a part of the note, which is all that is left of an error. The first match counts. */
type Sentences = [part: string, sentence: string][];

const ownFailures: Sentences = [
  [notes.absent, 'They have been away for a long time. Ask them to open sotto.'],
  [notes.legacy, 'Their app may be too old to open this.'],
  [notes.expired, 'They did not pick it up in time.'],
  [notes.needsBoth, 'Send this file when you are both online.'],
  [notes.fileMissing, 'This device no longer has the file. Pick it again.'],
  [interruptedNote, 'The page was closed too early.'],
  ['too many transfers', 'They are busy with other files. Try again in two minutes.'],
  ['disk is full', 'Their device is full.'],
  ['cannot save it', 'Their device could not save it.'],
  [notes.tooLarge, 'It is too large for them.'],
  ['size limits', 'It is too large for them.'],
  ['the file was refused', 'They did not accept it.'],
  ['discarded', 'They did not accept it.'],
];

const theirFailures: Sentences = [
  [notes.tooLarge, tooLargeFile],
  ['could not store it', 'This device could not save it. Free some space.'],
];

const remarks: Sentences = [
  [notes.legacy, 'Their app may be too old to open this.'],
  [notes.signed, 'Not encrypted.'],
  [notes.unsealed, 'Not encrypted.'],
  [notes.classical, 'Older encryption.'],
  [notes.truncated, 'Only the beginning is shown.'],
];

/** Reports whether the user has ended a file, which is no failure. */
export function isDeclined({ mine, progress, note = '' }: Entry): boolean {
  return progress === 'failed' && (mine ? note === notes.cancelled : note.endsWith('refused'));
}

export function stateWord(e: Entry): string {
  if (isDeclined(e)) return e.mine ? 'cancelled' : 'refused';
  if (e.progress === 'failed') return e.mine ? 'not delivered' : 'not received';
  return words[e.progress];
}

/** Returns a sentence for an entry's note, with the note as its details. */
export function explanationOf(e: Entry): Problem | undefined {
  const { note } = e;
  if (!note || isDeclined(e)) return undefined;
  return { text: sentenceFor(e, note), details: note };
}

function sentenceFor({ mine, progress }: Entry, note: string): string {
  const among = (sentences: Sentences): string | undefined => sentences.find(([part]) => note.includes(part))?.[1];
  if (isUnsigned({ mine, note })) return 'Anybody could have written this.';
  if (progress !== 'failed') return among(remarks) ?? 'There was a problem on the way.';
  if (!mine) return among(theirFailures) ?? 'It did not arrive. Ask for it again.';
  return among(ownFailures) ?? plainly({ code: note.split(':')[0] }).text;
}

const year = 365 * 86_400_000;

/**
 * Says how long the relay keeps a file, unless that is over a year. The date is only the sender's word, and the relay may have
 * extended it, so nothing is said about a date in the past.
 */
export function availabilityOf(ref: string): string {
  const { expires } = parseRef(ref);
  if (expires <= Date.now() || expires > Date.now() + year) return '';
  return day(expires) === day(Date.now()) ? 'may expire today' : `available until ${day(expires)}`;
}
