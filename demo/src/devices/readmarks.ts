// How far the user has read a chat, in a form that another device can apply to its own list of the messages.

/** The hash of the id of the last message that was read, and its time for a device that lacks that message. */
export type ReadMark = [hash: number, at: number];

/** A message from somebody else. */
export interface Incoming {
  id: string;
  at: number;
  arrival?: number;
}

/** Shortens an id, since the shared map has little room. A part of it would not do: those of files end alike. */
export function hashOf(id: string): number {
  let hash = 0x811c9dc5; // FNV-1a
  for (let i = 0; i < id.length; i++) hash = Math.imul(hash ^ id.charCodeAt(i), 0x01000193);
  return hash >>> 0;
}

export function arrivalOf({ at, arrival }: Incoming): number {
  return arrival ?? at;
}

export function markOf(message: Incoming): ReadMark {
  return [hashOf(message.id), arrivalOf(message)];
}

export function isReadMark(value: unknown): value is ReadMark {
  return Array.isArray(value) && typeof value[0] === 'number' && typeof value[1] === 'number';
}

/** Returns how many of the messages, which are in the order of their arrival, come after a mark. */
export function countAfter(messages: Incoming[], [hash, at]: ReadMark): number {
  let lastRead = messages.findLastIndex(({ id }) => hashOf(id) === hash);
  if (lastRead < 0) lastRead = messages.findLastIndex((message) => arrivalOf(message) <= at);
  return messages.length - 1 - lastRead;
}
