// A message or file in a chat between two.

import type { Status } from '../../sdk/js/src/index.js';

/** How far a message or file has come. */
export type Progress = 'sending' | Status | 'received' | 'offered' | 'running' | 'done' | 'failed';

export interface Entry {
  /** Of what has come in, with the sender's key before it: whoever sends may choose any. */
  id: string;
  /** The id by which receipts name an entry of ours. Earlier versions of the page put it in `id`. */
  sentAs?: string;
  mine: boolean;
  at: number; // ms since 1970
  /** Of an entry that has come in after a later one: a time just after that one's. Files and texts can overtake each other. */
  arrival?: number;
  kind: 'text' | 'json' | 'file';
  text: string; // of a file: its name
  size?: number; // of a file
  done?: number; // likewise: how much of it has come
  progress: Progress;
  /** What is to be said about it: an error, or that it was not sealed. */
  note?: string | undefined;
  /** It is ours, and not to be sealed. */
  signed?: boolean;
  /** The whole text of a message of ours, until it is given to the client, and again if that refuses it. */
  held?: string | undefined;
  /** How often it has been sent again. */
  attempt?: number | undefined;
  /** When the relay stored it for the recipient, ms since 1970. */
  storedAt?: number | undefined;
  // The rest describes its copies for the user's other devices. Nested objects would triple the time that a talk takes to load.
  /** The rank of the latest state that has been copied. */
  copiedRank?: number;
  /** Where the copies are, separated by spaces. */
  copyPlaces?: string;
  /** The references of the file's copies. */
  copyFiles?: string[];
}

/** How far a message of the user's has come. */
export type State = Pick<Entry, 'progress' | 'note' | 'sentAs' | 'attempt' | 'storedAt'>;

/** The note of a transfer that has ended with the page. It may go on later, or on another device. */
export const interruptedNote = 'interrupted';

/** Says whether the content of an entry is at the relay, where another device has put it, and not here yet. */
export function awaitsFile(entry: Entry, hasFile: boolean): boolean {
  return entry.copyFiles !== undefined && entry.copyFiles.length > 0 && !hasFile;
}

/** Reports whether the page has work to do for an entry. Such an entry is always loaded, however old it is. */
export function isPending(entry: Entry, hasFile: boolean): boolean {
  return ['sending', 'queued', 'offered', 'running'].includes(entry.progress) || awaitsFile(entry, hasFile);
}
