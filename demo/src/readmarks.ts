// How far the user has read a chat, in a form that another device can apply to its own list of the messages.

/** The end of the id of the last message that was read, and its time for a device that lacks that message. */
export type ReadMark = [idEnd: string, at: number];

/** A message from somebody else. */
export interface Incoming {
  id: string;
  at: number;
  arrival?: number;
}

const idEndLength = 12;

export function arrivalOf({ at, arrival }: Incoming): number {
  return arrival ?? at;
}

export function markOf(message: Incoming): ReadMark {
  return [message.id.slice(-idEndLength), arrivalOf(message)];
}

export function isReadMark(value: unknown): value is ReadMark {
  return Array.isArray(value) && typeof value[0] === 'string' && value[0] !== '' && typeof value[1] === 'number';
}

/** Returns how many of the messages, which are in the order of their arrival, come after a mark. */
export function countAfter(messages: Incoming[], [idEnd, at]: ReadMark): number {
  let lastRead = messages.findLastIndex(({ id }) => id.endsWith(idEnd));
  if (lastRead < 0) lastRead = messages.findLastIndex((message) => arrivalOf(message) <= at);
  return messages.length - 1 - lastRead;
}
