// The part of spec chat.md that a notification needs. It imports nothing, so that a service worker stays small.

/** The name of the log that holds a group's chat. */
export const chatLog = 'chat';

/**
 * Returns the fields of one item, such as that of a push, without checking their types. An item in another format becomes a
 * `text`. For an entry of a log, use `messagesOf`.
 */
export function parseItem(item: string): Record<string, unknown> {
  try {
    const value = JSON.parse(item) as Record<string, unknown>;
    return typeof value.name === 'string' ? value : { text: item };
  } catch {
    return { text: item };
  }
}
