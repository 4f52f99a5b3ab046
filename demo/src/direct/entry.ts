// A message or file in a chat between two.

import type { Key, Status } from '../../../sdk/js/src/index.js';
import { seemsPhoto } from '../util/photos.js';

/** How far a message or file has come. */
export type Progress = 'sending' | Status | 'received' | 'offered' | 'running' | 'done' | 'failed';

export interface Entry {
  /** Of what has come in, with the sender's key before it: whoever sends may choose any. */
  id: string;
  /** The id by which receipts name an entry of ours. If a stored entry lacks this field, receipts name it by `id`. */
  sentAs?: string;
  /** The ids of its earlier attempts, separated by spaces. Those may have arrived, and only their receipts been lost. */
  sentBefore?: string | undefined;
  mine: boolean;
  at: number; // ms since 1970
  /** Of an entry that has come in after a later one: a time just after that one's. Files and texts can overtake each other. */
  arrival?: number;
  kind: 'text' | 'json' | 'file';
  text: string; // of a file: its name
  size?: number; // of a file
  done?: number; // likewise: how much of it has come
  /** Of an attachment: its reference, without the token. A stranger's is `received` until the user asks for it. */
  ref?: string | undefined;
  /** Why the stored file cannot be fetched, once this device has found that out. */
  loss?: 'gone' | 'damaged' | undefined;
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

/** The page's own notes, or their beginnings. They are stored and copied between releases, so they must not change. */
export const notes = {
  absent: 'this contact has probably been away for over 44 days, and their encryption keys have expired; ' +
    'send it again when they have been online',
  cancelled: 'cancelled',
  classical: 'encrypted, but not post-quantum',
  expired: 'it has expired after',
  fileMissing: 'neither the relay nor this browser has the file',
  legacy: 'the relay says that this contact uses MERK-BREP',
  needsBoth: 'the file could not be left at the relay, and the page was closed before it had arrived',
  refused: 'the file was refused',
  signed: 'signed, not encrypted',
  tooLarge: 'this page takes files of up to',
  truncated: 'truncated from',
  unsealed: 'not sealed',
};

/**
 * The key of the conversation that collects the letters without a valid signature, since a relay can make up such letters under
 * any contact's key. Nobody can own this key. Earlier releases show copies of the conversation as a chat with a stranger.
 */
export const unsignedChat: Key = '0'.repeat(64);

/** Reports whether the note of an entry says that it has come without a valid signature. */
export function isUnsigned({ mine, note = '' }: Pick<Entry, 'mine' | 'note'>): boolean {
  return !mine && ['unsigned', 'clear'].some((protection) => note.startsWith(`${notes.unsealed} (${protection})`));
}

/** How far a message of the user's has come. */
export type State = Pick<Entry, 'progress' | 'note' | 'sentAs' | 'sentBefore' | 'attempt' | 'storedAt'>;

/** The note of a transfer that has ended with the page. It may go on later, or on another device. */
export const interruptedNote = 'interrupted';

/** Says whether the content of an entry is at the relay, where another device has put it, and not here yet. */
export function awaitsFile(entry: Entry, hasFile: boolean): boolean {
  return entry.copyFiles !== undefined && entry.copyFiles.length > 0 && !hasFile;
}

export function idOf(chat: Key, id: string): string {
  return `${chat}/${id}`;
}

/** Returns the ids under which the recipient may have an entry of ours. Without `sentAs`, that includes the entry's own id. */
export function lettersOf({ id, sentAs = id, sentBefore = '' }: Entry): string[] {
  return [...new Set([...sentBefore.split(' '), sentAs])].filter((letter) => /^[0-9a-f]{32}$/.test(letter));
}

/** Reports whether an entry has a stored file that is not known to be lost. */
export function isFetchable({ ref, loss }: Entry): boolean {
  return ref !== undefined && loss === undefined;
}

/** Reports whether an entry is a file that travels beside the letters, and so may overtake them. */
export function isTransfer({ kind, ref }: Entry): boolean {
  return kind === 'file' && ref === undefined;
}

export function isPhoto({ text, size }: Entry): boolean {
  return size !== undefined && seemsPhoto({ name: text, size });
}

/** Reports whether an entry is a photo that is at the relay, and not here yet. */
export function awaitsPhoto(entry: Entry, hasFile: boolean): boolean {
  return !hasFile && isFetchable(entry) && isPhoto(entry);
}

/** Reports whether a file may take so long that later messages do not wait for it. */
export function isLarge(entry: Entry): boolean {
  return !isPhoto(entry) && entry.size! > 1 << 20;
}

/** Reports whether the page has work to do for an entry. Such an entry is always loaded, however old it is. */
export function isPending(entry: Entry, hasFile: boolean): boolean {
  const isUnderWay = ['sending', 'queued', 'offered', 'running'].includes(entry.progress);
  return isUnderWay || awaitsFile(entry, hasFile) || awaitsPhoto(entry, hasFile);
}
