// How things are written.

import type { Key } from '../../../sdk/js/src/index.js';

/** A key, short: to tell people apart, not to compare keys by. */
export function shortKey(key: Key): string {
  return `${key.slice(0, 6)}…${key.slice(-4)}`;
}

export function size(bytes: number): string {
  if (bytes < 1000) return `${bytes} bytes`;
  const unit = bytes < 1e6 ? ([1e3, 'kB'] as const) : bytes < 1e9 ? ([1e6, 'MB'] as const) : ([1e9, 'GB'] as const);
  return `${(bytes / unit[0]).toFixed(1)} ${unit[1]}`;
}

const formats = {
  today: new Intl.DateTimeFormat([], { timeStyle: 'short' }), earlier: new Intl.DateTimeFormat([], { dateStyle: 'short', timeStyle: 'short' }),
};

export function time(ms: number): string {
  return formats[isToday(ms) ? 'today' : 'earlier'].format(ms);
}

export function dateAndTime(ms: number): string {
  return formats.earlier.format(ms);
}

const days = {
  short: new Intl.DateTimeFormat([], { dateStyle: 'short' }),
  long: new Intl.DateTimeFormat([], { dateStyle: 'long' }),
};

function isToday(ms: number): boolean {
  return new Date().toDateString() === new Date(ms).toDateString();
}

/** Returns the time without its day. */
export function clock(ms: number): string {
  return formats.today.format(ms);
}

export function day(ms: number): string {
  return isToday(ms) ? 'Today' : days.long.format(ms);
}

/** Returns the time if it is today's, and otherwise the date. */
export function shortTime(ms: number): string {
  return isToday(ms) ? clock(ms) : days.short.format(ms);
}

/** More characters than a row of the list has room for. */
export const previewLength = 100;

export function previewOf(text: string | undefined, mine: boolean): string {
  if (text === undefined) return 'No messages yet';
  return (mine ? 'You: ' : '') + text.slice(0, previewLength);
}

/** A hue for somebody, from the key. */
export function hue(key: Key): number {
  return Math.floor((parseInt(key.slice(0, 4), 16) / 0x10000) * 12);
}

/** The longest name or title, in characters as a reader counts them, and in the bytes that links and chats have room for. */
const longestName = { characters: 40, bytes: 255 };

/** Control characters, halves of characters, and whatever breaks a line, overrides the direction of text or hides some. */
const unsafe = /[\p{Cc}\p{Cs}\u2028-\u202e\u2066-\u206f\ufeff\ufff9-\ufffb]/gu;

/** A flag, or a letter or emoji with all that is attached to it. Firefox has Intl.Segmenter only since version 125. */
const character = /(?:\p{RI}{2}|.)(?:\u200d\p{Extended_Pictographic}|[\p{M}\p{Cf}\p{Emoji_Modifier}])*/gu;

/** Makes a name or title safe to show, and ends it with an ellipsis if it is too long. Its spelling stays. */
export function cutName(name: string): string {
  const safe = name.replace(unsafe, '');
  // Direction marks could reorder the words of a Latin name, which has no need of them.
  const isRightToLeft = /(?=\p{L})[\p{sc=Arabic}\p{sc=Hebrew}\p{sc=Syriac}\p{sc=Thaana}]/u.test(safe);
  const whole = (isRightToLeft ? safe : plainName(safe)).replace(/^[\s\p{Cf}]+/u, '').trimEnd();
  const characters = whole.slice(0, 2 * longestName.bytes).match(character) ?? [];
  if (characters.length <= longestName.characters && fitsName(whole)) return whole;
  const kept = characters.slice(0, longestName.characters - 1);
  while (!fitsName(`${kept.join('')}…`)) kept.pop();
  return `${kept.join('')}…`;
}

function fitsName(text: string): boolean {
  return new TextEncoder().encode(text).length <= longestName.bytes;
}

/** Returns the name of a file without the marks that turn letters around, by which a program looks like a picture. */
export function plainName(name: string): string {
  return name.replace(/\p{Bidi_Control}/gu, '');
}

/** Returns the name that the browser keeps for another member's file. */
export function keptFileName(name: string): string {
  return plainName(name).slice(0, 255) || 'file';
}

export function messageOf(err: unknown): string {
  const message = err instanceof Error ? err.message : String(err);
  return message.replace(/; set the option token .*/, ''); // the SDK's advice is for programmers
}

/** Returns an error as a sentence, without its code. */
export function sentenceOf(err: unknown): string {
  return `${messageOf(err).replace(/^(?:[a-z-]+: )?(.)/, (_, first: string) => first.toUpperCase())}.`.replace(/([?.])\.$/, '$1');
}

const timeUnits = [
  ['year', 365 * 86_400_000], ['day', 86_400_000], ['hour', 3_600_000], ['minute', 60_000], ['second', 1000],
] as const;

/** Returns a duration in ms in the largest unit that divides it or fits three times, rounded down: "90 days". */
export function duration(ms: number): string {
  const [name, unit] = timeUnits.find(([, length]) => ms % length === 0 || ms >= 3 * length) ?? timeUnits[4];
  const count = Math.floor(ms / unit);
  return `${count} ${name}${count === 1 ? '' : 's'}`;
}
