// How things are written.

import type { Key } from '../../sdk/js/src/index.js';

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

/** Cuts what somebody calls himself. Joiners and the tags of flag emoji are part of the spelling, and stay. */
export function cutName(name: string): string {
  return [...name.replace(/(?![\p{Join_Control}\u{e0020}-\u{e007f}])\p{C}/gu, '').trim()].slice(0, 40).join('');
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
