// The two texts that have a meaning in a chat between two (spec messenger.md, "Attachments" and "Deleting for both sides").
// They are texts so that other programs show something useful.

import { parseRef } from '../../../sdk/js/src/files/index.js';
import type { Key } from '../../../sdk/js/src/index.js';
import { type Entry, notes } from './entry.js';
import { dateAndTime, keptFileName } from '../util/text.js';

/** How long its author can delete a message for both sides, in ms. The limit protects the chat from the thief of a device. */
const retractionTime = 2 * 86_400_000;

export function attachmentLetter(name: string, ref: string): string {
  return `[File: ${safeName(name)}]\nTo get it, reload this page, or run: sotto get ${ref}`;
}

/** Returns the fields of an entry for the file that a letter announces. The size is the one that a download verifies. */
export function parseAttachment(text: string): { kind: 'file'; text: string; size: number; ref: string } | undefined {
  const match = /^\[File: ([^\n]*)\]\nTo get it, reload this page, or run: sotto get ([\w-]{178})$/.exec(text);
  if (match === null) return undefined;
  try {
    const ref = parseRef(match[2]!);
    return { kind: 'file', text: safeName(match[1]!), size: ref.size, ref: String(ref) };
  } catch {
    return undefined;
  }
}

/** Turns an entry whose text announces a file into that file. */
export function recognizeAttachment(entry: Entry): void {
  if (isSealedText(entry) && entry.progress !== 'sending') Object.assign(entry, parseAttachment(entry.text));
}

export function retractionLetter(sentAs: string): string {
  return `[Deleted message: ${sentAs}]`;
}

function parseRetraction(text: string): string | undefined {
  return /^\[Deleted message: ([0-9a-f]{32})\]$/.exec(text)?.[1];
}

/** Returns the id of the entry that a letter deletes. Only what its sender has written has an id of this form. */
export function retractedBy(from: Key, letter: Entry): string | undefined {
  const sentAs = !letter.mine && isSealedText(letter) ? parseRetraction(letter.text) : undefined;
  return sentAs && `${from}/${sentAs}`;
}

/** Reports whether a request to delete a message, made at one time, is honoured for a message of another. */
export function isInTime(asked: number, written: number): boolean {
  return asked - written <= retractionTime;
}

/** Returns the entry that shows a request which came too late. Every device gives it the same id. */
export function refusedRetraction(message: Entry, asked: number): Entry {
  const text = `[Asked to delete the message of ${dateAndTime(message.at)}. It was over two days old, so it is kept.]`;
  return { id: `${message.id}-kept`, mine: false, at: asked, kind: 'text', text, progress: 'received' };
}

/** Returns what a notification says about a letter. */
export function summaryOf(text: string): string {
  if (parseRetraction(text) !== undefined) return 'Asked to delete a message.';
  return parseAttachment(text)?.text ?? text;
}

function isSealedText({ kind, signed, note }: Entry): boolean {
  return kind === 'text' && !signed && !note?.startsWith(notes.unsealed);
}

function safeName(name: string): string {
  return keptFileName(name.replace(/[/\\\p{Cc}]/gu, '_')).replace(/\p{Surrogate}/gu, '_');
}
