// What the user has typed and not sent. It is in localStorage, where a write is complete even if the page closes at once.

import type { Key } from '../../../sdk/js/src/index.js';

/** The drafts of one identity. A chat is named by its contact's key or its group's id. */
export class Drafts {
  private readonly texts = new Map<string, string>();
  private readonly prefix: string;

  constructor(self: Key) {
    this.prefix = `sotto-demo/draft-v1/${self}/`;
    for (const name of Object.keys(localStorage)) {
      if (name.startsWith(this.prefix)) this.texts.set(name.slice(this.prefix.length), localStorage.getItem(name)!);
    }
  }

  get(chat: string): string {
    return this.texts.get(chat) ?? '';
  }

  set(chat: string, text: string): void {
    if (text.trim() === '') return this.delete(chat);
    this.texts.set(chat, text);
    try {
      localStorage.setItem(this.prefix + chat, text);
    } catch {
      localStorage.removeItem(this.prefix + chat); // there is no room, so the draft lasts only until a reload
    }
  }

  /** Deletes the drafts of chats that are gone. */
  keepOnly(exists: (chat: string) => boolean): void {
    for (const chat of this.texts.keys()) if (!exists(chat)) this.delete(chat);
  }

  private delete(chat: string): void {
    this.texts.delete(chat);
    localStorage.removeItem(this.prefix + chat);
  }
}
