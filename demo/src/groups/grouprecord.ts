// What the browser stores of a group.

import type { Title } from '../../../sdk/js/src/chat/index.js';
import type { Key } from '../../../sdk/js/src/index.js';
import type { Attachment } from './groupfiles.js';
import type { RelayAddress } from '../relays.js';
import { keptFileName } from '../util/text.js';

export interface Line {
  /** Names the line in this browser. */
  id: string;
  /** The id of its entry in the log, once that is known. */
  entry?: string | undefined;
  /** Empty for a line that marks a gap or a move. */
  from: Key;
  /** Its author was no longer a member, or only a reader, when it was read. */
  former?: boolean | undefined;
  /** For a line that marks a move, the key of the relay that has the lines before it. */
  formerRelay?: Key;
  at: number; // ms since 1970
  text: string;
  file?: Attachment | undefined;
  /** The token of the file, hidden for those who may delete the line. */
  erase?: string | undefined;
  /** For an unsent line, the reference that erases its file. */
  upload?: string;
  /** Why the relay did not store it. */
  error?: string;
  /** The technical message. If a stored line lacks this field, the technical message is in `error`. */
  errorDetails?: string;
}

export interface GroupRecord {
  /** In version 1, lines have no `entry`. */
  version: 1 | 2;
  /** As it is shown. */
  title: string;
  /** The title as the chat knows it. A stored record may have only `title` and `secondhand`. */
  knownTitle?: Title;
  /** The title is another member's word. */
  secondhand?: boolean;
  names: Record<Key, string>;
  /** The owner and the other members, for the service worker and a page that is offline. A stored record may lack them. */
  members?: Key[];
  /** Likewise, whether there is an admin besides the owner. */
  hasAdmin?: boolean;
  lines: Line[];
  /** The user's messages that have not come back from the log. */
  unsent: Line[];
  cursor: string;
  /** Where the chat was last read. */
  relay?: RelayAddress;
  /** Where that relay has said that the group has gone. */
  movedTo?: RelayAddress | undefined;
  unread: number;
  last: number; // the latest activity, ms since 1970
  /** The log may have messages before the first line. */
  shortened?: boolean;
  /** Any messages before the first line have expired at the relay. */
  expired?: boolean;
  removed?: boolean;
  /** Whether the user is a reader, for a page that is offline. Only a read-only group has it. */
  reader?: boolean;
  muted?: boolean;
  /** The owner has left the group to its admins. */
  hidden?: boolean;
  /** The user has looked at the group. Until then, a stranger's group is not told the user's name. */
  opened?: boolean;
  /** The note has edits that the relay may lack. */
  noteUnsent?: boolean;
  /**
   * The user lost the right to write before the note's edits were sent. The edits wait until the user sends them again, or
   * discards them.
   */
  noteRefused?: boolean;
  /** The references that erase the user's files, by the ids of their entries. */
  uploads?: Record<string, string>;
  /** Those, or the tokens, whose messages are gone, until the relay has erased the files. */
  toErase?: string[];
}

export function newRecord(title: string): GroupRecord {
  return { version: 2, title, names: {}, lines: [], unsent: [], cursor: '', unread: 0, last: Date.now() };
}

export function isGroupRecord(value: unknown): value is GroupRecord {
  const r = value as Partial<GroupRecord> | null;
  return (r?.version === 1 || r?.version === 2) && Array.isArray(r.lines) && Array.isArray(r.unsent);
}

export function knownTitleOf({ knownTitle, title, secondhand }: GroupRecord): Title {
  return knownTitle ?? { text: title, serial: 0, byOwner: !secondhand };
}

/** Returns the text of a line that has only a file. */
export function textOfFile(name: string): string {
  return `[File: ${name}]`;
}

/** Reports whether a line's text only stands in for its file. */
export function hasOnlyFile({ file, text }: Line): boolean {
  const name = /^\[File: (.*)\]$/s.exec(text)?.[1];
  // A stored line may have the text as its writer sent it, with the file's name before it was cleaned.
  return file !== undefined && name !== undefined && (name === file.name || keptFileName(name) === file.name);
}
