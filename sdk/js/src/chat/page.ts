// Reads a chat backwards, counting messages instead of entries.

import { anAmount, check } from '../util/check.js';
import type { Key } from '../crypto/identity.js';
import type { Entry, Page } from '../history/index.js';
import type { Message } from './message.js';
import { noTitle, type Title, withLater } from './title.js';
import { PendingGap, type Update, updateOf } from './update.js';

/** So many entries are fetched at once while a page lacks messages. */
const minBatch = 50;

/** A flood of introductions must not make a page endless. */
const maxUpdates = 10_000;

/** A part of a chat. It leaves out deleted messages. */
export interface ChatPage {
  /** The oldest first. A gap after the last message is reported by one more update. */
  updates: Update[];
  /** Those of the updates. */
  messages: Message[];
  /** The position after the page. */
  cursor: string;
  /** The chat goes further back, so `earlier` may find messages. */
  more: boolean;
  /** The chat begins with this page, and any earlier messages have expired. */
  expired: boolean;
  /** Returns the n messages before this page. */
  earlier(n: number, signal?: AbortSignal): Promise<ChatPage>;
}

/** What pages need from their chat. */
export interface PageSource {
  owner: Key;
  noteTitle(title: Title, isLatest: boolean): void;
}

/** Where a page ends. */
interface PageEnd {
  /** The earliest part of the log that has been fetched. */
  fetched: Page;
  /** Those of its entries that later pages have left. Default: all. */
  unused?: Entry[];
  isLatest: boolean;
}

/** Goes back through the log until it has n messages. */
export async function fillPage(source: PageSource, end: PageEnd, n: number, signal?: AbortSignal): Promise<ChatPage> {
  check('the number of messages', n, anAmount);
  let { fetched } = end;
  let unused = [...(end.unused ?? fetched.entries)];
  let title = noTitle;
  const updates: Update[] = [];
  const hasMore = (): boolean => unused.length > 0 || fetched.more;
  for (let missing = n; missing > 0 && updates.length < maxUpdates && hasMore();) {
    const entry = unused.pop();
    if (entry === undefined) {
      fetched = await fetched.earlier(Math.max(missing, minBatch), signal);
      unused = [...fetched.entries];
      continue;
    }
    const [update, given] = updateOf(entry, source.owner);
    updates.push(update);
    title = withLater(given, title);
    missing -= update.messages.length;
  }
  source.noteTitle(title, end.isLatest);
  updates.reverse();
  const gap = new PendingGap();
  for (const update of updates) gap.passTo(update);
  return {
    updates,
    messages: updates.flatMap((update) => update.messages),
    cursor: end.unused === undefined ? end.fetched.cursor : (updates.at(-1)?.cursor ?? ''),
    more: hasMore(),
    expired: !hasMore() && fetched.expired,
    earlier: (count, stop) => fillPage(source, { fetched, unused, isLatest: false }, count, stop),
  };
}
