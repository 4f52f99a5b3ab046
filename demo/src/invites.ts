// Invitation links: the user's requests to join groups, and those of others that wait for the user's approval.

import type { Client } from '../../sdk/js/src/index.js';
import { type JoinRequest, type Link, Links, type PendingJoin } from '../../sdk/js/src/links/index.js';
import type { Groups } from './groups.js';
import { serial } from './serial.js';
import { cutName, messageOf } from './text.js';

export class Invites {
  links!: Links;
  pending: PendingJoin[] = [];
  /** It rises whenever the links may have changed. */
  revision = 0;
  private requests: JoinRequest[] = [];

  private readonly refresh = serial(async () => {
    const { alert, onChange } = this.groups.options;
    try {
      [this.pending, this.requests] = await Promise.all([this.links.pending(), this.links.requests()]);
    } catch (err) {
      alert(`The invitations could not be read: ${messageOf(err)}`);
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
    this.links.on('joined', ({ name }) => this.groups.get(name)?.joinedByLink(cutName(this.pending.find((p) => p.link.group === name)?.link.name ?? '')));
    this.links.on('admitted', ({ group, from, name }) => {
      const chat = this.groups.get(group);
      if (chat === undefined) return;
      chat.record.names[from] ??= cutName(name);
      chat.introduce(); // so that the newcomer has the title
    });
    this.refresh();
  }

  requestsFor(group: string): JoinRequest[] {
    return this.requests.filter((r) => r.group === group);
  }

  /** Asks to join, and reports whether the request waits for an answer. */
  async join(link: Link, signal: AbortSignal): Promise<boolean> {
    this.groups.checkRoom();
    await this.links.join(link, { name: this.groups.name.toWellFormed(), signal });
    return (await this.links.pending()).some((request) => request.link.group === link.group);
  }
}
