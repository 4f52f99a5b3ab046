// Closes a notification when its message has been read, here or on another device.

import type { App } from '../app.js';

/** For the address of each chat's notification: how much is unread there, and the time of its latest activity. */
type States = Map<string, { unread: number; last: number }>;

export class Dismissal {
  private states: States;

  constructor(private readonly app: App) {
    this.states = this.look();
  }

  /**
   * Must be called after changes. A notification can be ahead of the page, so it is not enough that a chat has nothing unread: it
   * must have changed too.
   */
  async closeRead(registration: ServiceWorkerRegistration): Promise<void> {
    const before = this.states;
    const now = this.look();
    this.states = now;
    const read = new Set([...before.keys(), ...now.keys()].filter((url) => {
      const state = now.get(url);
      return !state?.unread && (state?.unread !== before.get(url)?.unread || state?.last !== before.get(url)?.last);
    }));
    if (read.size === 0) return;
    const isAllRead = [...now.values()].every(({ unread }) => unread === 0) && this.app.requests.list().length === 0;
    for (const notification of await registration.getNotifications()) {
      const hash = (notification.data as { url?: string } | null)?.url?.replace(/^[^#]*/, '') ?? '';
      const namesNoChat = !/^#\/\w+\/./.test(hash); // its push could not be opened
      if (namesNoChat ? isAllRead : read.has(hash)) notification.close();
    }
  }

  private look(): States {
    const { book, groups, invites } = this.app;
    const states: States = new Map();
    for (const { key, unread, last } of book.list()) states.set(`#/chats/${key}`, { unread, last });
    for (const { id, record: { unread, last } } of groups.list()) {
      states.set(`#/groups/${id}`, { unread, last });
      states.set(`#/groups/${id}/members`, { unread: invites.requestsFor(id).length, last: 0 });
    }
    return states;
  }
}
