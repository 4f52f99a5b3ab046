// What the entries of a chat's log mean to a reader.

import type { Key } from '../crypto/identity.js';
import type { Entry } from '../history/index.js';
import { itemsOf, type Message, messageOf } from './message.js';
import { noTitle, type Title, titleAfter } from './title.js';

/** What one entry of the log brings: messages, an introduction or a deletion. One without an author only carries flags. */
export interface Update {
  /** That of the entry and its messages. It is empty for a deletion. */
  id: string;
  from: Key;
  /** By the author's clock. */
  time: Date;
  /** The author is no longer a member, or is now a reader. */
  former: boolean;
  /** What the author calls itself, which may be empty. It is undefined if the entry does not say. */
  name: string | undefined;
  /** Usually one; none in an introduction. */
  messages: Message[];
  /** The id of messages that `from` has deleted, and that the application should remove; or empty. */
  deleted: string;
  /** Messages may be missing before this update. */
  gap: boolean;
  /** The chat begins here, and any earlier messages have expired. */
  expired: boolean;
  /** The chat had nothing later. */
  caughtUp: boolean;
  /** Where to resume once the update is handled. */
  readonly cursor: string;
}

/** Decodes an entry, and also returns the title that it gives. */
export function updateOf(entry: Entry, owner: Key): [Update, Title] {
  const { id, from, time, former, deleted, gap, expired, caughtUp } = entry;
  const update: Update = {
    id, from, time, former, deleted, gap, expired, caughtUp, name: undefined, messages: [],
    get cursor() {
      return entry.cursor; // which is encoded only on demand
    },
  };
  let title = noTitle;
  for (const fields of itemsOf(entry)) {
    const message = messageOf(entry, fields, update.messages.length === 0);
    if (!former) title = titleAfter(title, fields, from === owner);
    if (message.name || update.name === undefined) update.name = message.name;
    if (message.text !== '' || message.file !== undefined) update.messages.push(message);
  }
  return [update, title];
}

/** A gap that no message has reported yet. */
export class PendingGap {
  private isPending = false;

  /** Takes the next update, and marks its first message if there has been a gap since the previous message. */
  passTo({ gap, messages: [first] }: Update): void {
    this.isPending ||= gap;
    if (first === undefined) return;
    first.gap = this.isPending;
    this.isPending = false;
  }
}
