// Invitation links: the user's requests to join groups, and those of others that wait for the user's approval.

import type { Client } from '../../../sdk/js/src/index.js';
import { type JoinRequest, type Link, Links, type PendingJoin } from '../../../sdk/js/src/links/index.js';
import type { GroupChat } from './groupchat.js';
import type { Groups } from './groups.js';
import { because } from '../util/problems.js';
import { serial } from '../util/serial.js';
import { cutName } from '../util/text.js';

export class Invites {
  links!: Links;
  pending: PendingJoin[] = [];
  /** It rises whenever the links may have changed. */
  revision = 0;
  private requests: JoinRequest[] = [];
  /** The titles in the links by which the user has asked to join. */
  private readonly titles = new Map<string, string>();

  private readonly refresh = serial(async () => {
    const { alert, onChange } = this.groups.options;
    try {
      [this.pending, this.requests] = await Promise.all([this.links.pending(), this.links.requests()]);
      for (const { link } of this.pending) this.titles.set(link.group, cutName(link.name));
    } catch (err) {
      alert(because('Your invitations could not be read. Reload the page.', err));
    }
    this.revision++;
    onChange();
  });

  constructor(private readonly groups: Groups) {}

  /** Call it before the client connects. */
  listen(client: Client): void {
    this.links = new Links(client);
    this.links.on('change', this.refresh);
    client.on('connected', this.refresh);
    this.links.on('joined', ({ name }) => this.groups.get(name)?.joinedByLink(this.titles.get(name) ?? ''));
    for (const event of ['group', 'groupWaiting'] as const) client.on(event, ({ name }) => this.showTitle(name));
    this.links.on('admitted', ({ group, from, name }) => {
      const chat = this.groups.get(group);
      if (chat === undefined) return;
      chat.record.names[from] ??= cutName(name);
      chat.introduce(); // so that the newcomer has the title
    });
    this.refresh();
  }

  /** A group is listed before the event `joined`, and would be unnamed until then. */
  private showTitle(id: string): void {
    const chat = this.groups.get(id);
    const title = this.titles.get(id);
    if (title !== undefined && chat?.record.title === '') chat.joinedByLink(title);
  }

  /** Returns the user's links to a group that can still bring a request, or may hold one. */
  async liveLinks(chat: GroupChat): Promise<Link[]> {
    await this.groups.connectedClient();
    const isAsked = this.requestsFor(chat.id).length > 0;
    const all = await this.links.list(chat.group!);
    const live = all.filter(({ status, link }) => status === 'open' || (isAsked && link.approval && status !== 'revoked'));
    return live.map(({ link }) => link);
  }

  /** Only a link's maker can answer its holders, so an owner who steps back ends them. */
  async revokeAll(chat: GroupChat): Promise<void> {
    for (const { id } of await this.liveLinks(chat)) await this.links.revoke(chat.group!, id);
  }

  requestsFor(group: string): JoinRequest[] {
    return this.requests.filter((r) => r.group === group);
  }

  /** Asks to join, and reports whether the request waits for an answer. */
  async join(link: Link, signal: AbortSignal): Promise<boolean> {
    this.groups.checkRoom();
    this.titles.set(link.group, cutName(link.name));
    await this.links.join(link, { name: this.groups.name.toWellFormed(), signal });
    return (await this.links.pending()).some((request) => request.link.group === link.group);
  }
}
