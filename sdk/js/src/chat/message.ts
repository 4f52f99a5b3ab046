// The messages of a chat (spec chat.md).

import { utf8 } from '../util/bytes.js';
import type { Key } from '../crypto/identity.js';
import { SottoError } from '../errors.js';
import { parseRef } from '../files/ref.js';
import type { Entry } from '../history/index.js';
import { parseItem } from './item.js';
import { noTitle, type Title } from './title.js';
import { mostHiddenCharacters } from './token.js';

/** How many items of an entry readers take, and how many bytes of each. */
const maxItems = 100;
const maxSize = 32 << 10;

/** A stored file that is attached to a message. */
export interface ChatFile {
  /** For `openFile`. */
  ref: string;
  /** Do not use it as a path without checking it. */
  name: string;
  /** In bytes. A download cannot exceed it. */
  size: number;
  /** A media type, or empty. */
  type: string;
  /** The result of `hideToken`. */
  erase?: string | undefined;
}

/**
 * An item of a chat. One with neither a text nor a file is an introduction, which only gives the names.
 * Only `from` is authenticated: a member can choose any name, title and description of a file.
 */
export interface Message {
  /** That of its entry, which may have further messages. */
  id: string;
  from: Key;
  /** By the author's clock. */
  time: Date;
  /** The author is no longer a member, or is now a reader, so a bot should not obey it. */
  former?: boolean;
  /** Messages may be missing before this one, because they have expired, were lost, or are at another relay. */
  gap?: boolean;
  /** What the author calls itself. It is undefined for an item in another format, which becomes a text. */
  name: string | undefined;
  /** What the author calls the group, which may be empty or outdated; see the chat's `title`. */
  title: string;
  /** Plain text, which may be empty if there is a file. */
  text: string;
  file: ChatFile | undefined;
}

/** Returns the item for `log.append`. It throws `too-large` beyond the 32 KiB that readers take. */
export function encodeMessage(
  { name = '', title = '', text, file }: Partial<Pick<Message, 'name' | 'title' | 'text' | 'file'>>,
): string {
  return encodeItem(name, { ...noTitle, text: title }, text, file);
}

export function encodeItem(name: string, title: Title, text?: string, file?: ChatFile): string {
  const item = JSON.stringify({
    name, title: title.text, title_serial: title.serial || undefined, text: text || (file && placeholderOf(file)), file,
  });
  if (utf8(item).length > maxSize) {
    throw new SottoError('too-large',
      `a chat message may have ${maxSize} bytes, with the writer's name; post a longer text as a file`);
  }
  return item;
}

/** Returns the messages of an entry, including introductions. */
export function messagesOf(entry: Entry): Message[] {
  return itemsOf(entry).map((fields, i) => messageOf(entry, fields, i === 0));
}

/** Returns the fields of the items that readers take. */
export function itemsOf({ items }: Entry): Record<string, unknown>[] {
  return items.slice(0, maxItems).map((item) => parseItem(new TextDecoder().decode(item.subarray(0, maxSize))));
}

export function messageOf({ id, from, time, former, gap }: Entry, fields: Record<string, unknown>, isFirst: boolean): Message {
  const name = fields.name as string | undefined;
  const file = readFile(fields.file);
  const text = file !== undefined && fields.text === placeholderOf(file) ? '' : textOf(fields.text);
  return { id, from, time, former, gap: gap && isFirst, name, title: textOf(fields.title), text, file };
}

/** Returns the text of an item that has only a file, for readers that know no files. */
function placeholderOf(file: ChatFile): string {
  return `[File: ${file.name}]`;
}

function textOf(value: unknown): string {
  return typeof value === 'string' ? value : '';
}

function readFile(value: unknown): ChatFile | undefined {
  const { ref, name, type, erase } = (value ?? {}) as Record<string, unknown>;
  if (typeof ref !== 'string') return undefined;
  try {
    const parsed = parseRef(ref);
    const hidden = typeof erase === 'string' && erase.length <= mostHiddenCharacters ? erase : undefined;
    return { ref: String(parsed), name: textOf(name), size: parsed.size, type: textOf(type), erase: hidden };
  } catch {
    return undefined; // the item's text stands in for it
  }
}
