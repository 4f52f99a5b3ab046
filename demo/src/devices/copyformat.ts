// The entries of the device logs by which a person's devices share their chats between two (spec messenger.md, "Copies of
// letters").

import type { Key } from '../../../sdk/js/src/index.js';
import { type Entry, interruptedNote, isUnsigned, type Progress, type State, unsignedChat } from '../direct/entry.js';
import { attachmentLetter, recognizeAttachment } from '../direct/letters.js';

export type Message = State & Pick<Entry, 'id' | 'mine' | 'at' | 'arrival' | 'kind' | 'text' | 'size' | 'signed'>;

export type Item = { chat: Key } & (
  | { type: 'message'; message: Message; after?: string | undefined; file?: string | undefined; attachment?: string | undefined }
  | { type: 'state'; id: string; state: State }
  | { type: 'delete'; id: string; asked?: number | undefined }
  | { type: 'clear'; until: number });

export const copyLogs = { contacts: 'messenger.contacts', strangers: 'messenger.strangers' };

const version = 1;

/** The states of a message, each replacing those before it. A receipt can still come for a message that was given up. */
const ownSteps: Progress[] = ['written', 'handed', 'stored', 'failed', 'read'];
const theirSteps: Progress[] = ['received', 'offered', 'running', 'failed', 'done'];
const ranksPerAttempt = 10;

/** Reports whether an entry is far enough to be copied. Until then, only the device that handles it can do anything with it. */
export function isCopyable({ mine, progress, note }: Pick<Entry, 'mine' | 'progress' | 'note'>): boolean {
  if (mine) return ownSteps.includes(progress);
  return theirSteps.includes(progress) && progress !== 'running' && note !== interruptedNote;
}

/** Returns a number that is greater for each later state of a message. */
export function rankOf(mine: boolean, { progress, attempt = 0 }: State): number {
  return attempt * ranksPerAttempt + (mine ? ownSteps : theirSteps).indexOf(progress);
}

/** Reports whether the other devices lack an entry, or its state. */
export function isBehind(entry: Entry): boolean {
  return isCopyable(entry) && (entry.copiedRank === undefined || rankOf(entry.mine, entry) > entry.copiedRank);
}

/** Reports whether the copies lack the present attempt of a message. */
export function isNewAttempt({ copiedRank, attempt = 0 }: Entry): boolean {
  return copiedRank === undefined || copiedRank < attempt * ranksPerAttempt;
}

export function stateOf({ progress, note, sentAs, sentBefore, attempt, storedAt }: State): State {
  return { progress, note, sentAs, sentBefore, attempt, storedAt };
}

/** Returns the copy of an entry. An attachment is copied as the text of its letter. */
export function copyOf(entry: Entry): Message {
  if (entry.ref === undefined) return messageOf(entry);
  return messageOf({ ...entry, kind: 'text', text: attachmentLetter(entry.text, entry.ref) });
}

/** Returns the entry for a copy. The copy of a received attachment may lack the field `attachment`. */
export function entryOf({ chat, message, attachment }: Item & { type: 'message' }): Entry {
  const entry: Entry = messageOf(message);
  if ((attachment !== undefined || !entry.mine) && entry.id.startsWith(`${chat}/`)) recognizeAttachment(entry);
  return entry;
}

function messageOf(entry: Message): Message {
  const { id, mine, at, arrival, kind, text, size, signed } = entry;
  const fields = Object.entries({ id, mine, at, arrival, kind, text, size, signed, ...stateOf(entry) });
  return Object.fromEntries(fields.filter(([, value]) => value !== undefined)) as Message;
}

export function encodeItem(item: Item): string {
  return JSON.stringify({ version, ...item });
}

/** Returns undefined for what is damaged, or from a later version. */
export function decodeItem(data: Uint8Array): Item | undefined {
  let value: unknown;
  try {
    value = JSON.parse(new TextDecoder().decode(data));
  } catch {
    return undefined;
  }
  const item = fieldsOf(value);
  if (item.version !== version || typeof item.chat !== 'string' || !/^[0-9a-f]{64}$/.test(item.chat)) return undefined;
  return isComplete(item, item.chat) ? apartIfUnsigned(value as Item) : undefined;
}

/**
 * Moves the copy of an unsigned letter to `unsignedChat`. A device with an earlier release files such a letter under the sender
 * that the letter claims.
 */
function apartIfUnsigned(item: Item): Item {
  return item.type === 'message' && isUnsigned(item.message) ? { ...item, chat: unsignedChat } : item;
}

function isComplete(item: Record<string, unknown>, chat: Key): boolean {
  switch (item.type) {
    case 'message':
      return isMessage(fieldsOf(item.message), chat) &&
        [item.after, item.file, item.attachment].every((v) => isOptional(v, 'string'));
    case 'state':
      return typeof item.id === 'string' && isState(fieldsOf(item.state), true);
    case 'delete':
      return typeof item.id === 'string' && (item.asked === undefined || isTime(item.asked));
    case 'clear':
      return typeof item.until === 'number';
    default:
      return false;
  }
}

function isMessage(m: Record<string, unknown>, chat: Key): boolean {
  const hasValidTime = isTime(m.at) && isOptional(m.arrival, 'number');
  const hasValidID = typeof m.id === 'string' && (m.kind !== 'file' || m.id.startsWith(`${chat}/`)); // it names the stored file
  return hasValidID && hasValidTime && typeof m.mine === 'boolean' && isState(m, m.mine) && typeof m.text === 'string' &&
    ['text', 'json', 'file'].includes(m.kind as string) && isOptional(m.size, 'number') && isOptional(m.signed, 'boolean');
}

function isState(s: Record<string, unknown>, mine: boolean): boolean {
  return isCopyable({ mine, progress: s.progress as Progress }) && isOptional(s.note, 'string') && isOptional(s.sentAs, 'string') &&
    isOptional(s.sentBefore, 'string') && isOptional(s.attempt, 'number') && isOptional(s.storedAt, 'number');
}

function isTime(value: unknown): boolean {
  return typeof value === 'number' && !Number.isNaN(new Date(value).getTime());
}

function fieldsOf(value: unknown): Record<string, unknown> {
  return typeof value === 'object' && value !== null ? (value as Record<string, unknown>) : {};
}

function isOptional(value: unknown, type: string): boolean {
  return value === undefined || typeof value === type;
}
