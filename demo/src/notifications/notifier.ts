// The page's part of notifications: the service worker, the subscription, and those that a hidden page shows itself.

import { chatLog } from '../../../sdk/js/src/chat/index.js';
import type { Client } from '../../../sdk/js/src/index.js';
import {
  disablePush, enablePush, notify, onNotificationClick, type PushNotification, type PushOptions, type PushState, pushState, resumePush, updatePush,
} from '../../../sdk/js/src/push/index.js';
import type { App } from '../app.js';
import { Dismissal } from './dismissal.js';
import { contactNotice, groupNotice, requestNotice } from './notices.js';
import { aboutNotifications, noConnection, type Problem } from '../util/problems.js';
import { serial } from '../util/serial.js';
import { messageOf } from '../util/text.js';

declare const trustedTypes: { createPolicy(name: string, rules: object): { createScriptURL(url: string): string } } | undefined;

export class Notifier {
  /** Undefined until it is known. */
  status: PushState['status'] | undefined;
  problem: Problem | undefined;
  registration: ServiceWorkerRegistration | undefined;
  private client: Client | undefined; // whose subscription has been resumed
  private told = ''; // the choice that the subscription has
  private unread: Map<string, number>;
  private readonly dismissal: Dismissal;
  private readonly watchers: (() => void)[] = [];

  /** Keeps the subscription in step with the groups and what is muted. */
  readonly refresh = serial(async () => {
    const { registration, app: { client } } = this;
    if (registration === undefined) return;
    try {
      if (client !== this.client) {
        this.told = ''; // the identity may have become shared
        await resumePush((this.client = client), registration);
      }
      const choice = this.choice();
      if (JSON.stringify(choice) !== this.told) {
        this.told = JSON.stringify(choice);
        await updatePush(client, registration, choice);
        this.problem = undefined;
      }
      const { status, error } = await pushState(client, registration);
      if (this.status === 'failed' || error) this.problem = error && aboutNotifications(error);
      this.status = status;
    } catch (err) {
      this.problem = aboutNotifications(err);
    }
    this.onChange();
  });

  /** The relay pushes nothing to a page that is connected. */
  private readonly tell = serial(async () => {
    const [before, chats] = [this.unread, this.chats()];
    this.unread = new Map(chats.map(([id, count]) => [id, count]));
    if (this.registration !== undefined) {
      await this.dismissal.closeRead(this.registration).catch((err: unknown) => this.app.log.add(messageOf(err), true));
    }
    if (!document.hidden || (this.status !== 'on' && this.status !== 'failed')) return;
    for (const [id, count, notice] of chats) {
      if (count > (before.get(id) ?? 0)) await notify(this.registration!, notice()).catch((err: unknown) => this.app.log.add(messageOf(err), true));
    }
  });

  constructor(private readonly app: App) {
    this.dismissal = new Dismissal(app);
    this.unread = new Map(this.chats().map(([id, count]) => [id, count]));
    const changed = (): void => {
      this.tell();
      if (JSON.stringify(this.choice()) !== this.told) this.refresh();
    };
    app.watch({ talk: changed, groups: changed, link: () => {
      if (this.problem !== undefined) this.told = ''; // so that it is tried again
      this.refresh();
    } });
    this.register().catch((err: unknown) => {
      app.log.add(`the page has no service worker: ${messageOf(err)}`, true);
      this.status = 'unsupported';
      this.onChange();
    });
  }

  /** Calls f whenever `status` or `problem` may have changed. */
  watch(f: () => void): void {
    this.watchers.push(f);
  }

  /** Call it directly from a click, or Safari does not ask the user. */
  async turn(on: boolean): Promise<void> {
    const { app: { client }, registration } = this;
    this.problem = undefined;
    try {
      if (on && !client.connected && this.app.link !== 'connecting') throw new Error(noConnection);
      await (on ? enablePush(client, registration!, this.choice()) : registration && disablePush(client, registration));
    } catch (err) {
      this.problem = aboutNotifications(err);
    }
    if (registration) this.status = (await pushState(client, registration)).status;
    this.onChange();
  }

  private onChange(): void {
    for (const watcher of this.watchers) watcher();
  }

  private async register(): Promise<void> {
    // The page's policy allows this one source of script URLs.
    const policy = typeof trustedTypes === 'undefined' ? undefined : trustedTypes.createPolicy('worker', { createScriptURL: () => 'worker.js' });
    const { serviceWorker } = navigator;
    const registered = serviceWorker.register(policy?.createScriptURL('') ?? 'worker.js');
    onNotificationClick((url) => (location.hash = new URL(url).hash));
    this.registration = await Promise.race([serviceWorker.ready, registered.then(() => serviceWorker.ready)]); // an earlier worker will do
    this.refresh();
  }

  private choice(): PushOptions {
    const groups = this.app.groups.list().filter(({ record }) => !record.removed && !record.muted).map(({ id }) => id);
    // The relay pushes only to members, so these begin with the admission, even if another device gets its letter.
    const awaited = this.app.invites.pending.filter(({ error }) => error === undefined).map(({ link }) => link.group);
    const muted = this.app.book.list().filter((c) => c.muted).map((c) => c.key);
    const logs = [...new Set([...groups, ...awaited])].toSorted().map((group) => ({ group, name: chatLog }));
    return { logs, muted: muted.toSorted() };
  }

  /** Returns what can notify: an id, a count that rises with each cause, and the notification for the latest. Muted chats never rise. */
  private chats(): [string, number, () => PushNotification][] {
    const { book, groups, invites, people, key } = this.app;
    type Chat = ReturnType<Notifier['chats']>[number];
    return [
      ...book.list().map((c): Chat => [c.key, c.muted ? -1 : c.unread, () =>
        contactNotice(people.get(c.key), book.talk(c.key).findLast((e) => !e.mine)?.text ?? '')]),
      ...groups.list().flatMap(({ id, record }): Chat[] => [
        [id, record.muted ? -1 : record.unread, () => {
          const line = record.lines.findLast(({ from }) => from !== '' && from !== key);
          return groupNotice(id, record, line?.from ?? '', line?.text ?? '', book.list());
        }],
        [`${id}/requests`, invites.requestsFor(id).length, () => requestNotice(id, record, invites.requestsFor(id).at(-1)?.name ?? '')],
      ]),
    ];
  }
}
