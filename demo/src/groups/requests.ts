// Invitations to groups: those of contacts are accepted at once, and those of strangers wait for the user's answer.

import type { Client, Key } from '../../../sdk/js/src/index.js';
import { hasRoomForRequest, mostGroups } from './acceptance.js';
import type { Groups } from './groups.js';
import type { People } from '../people/people.js';

export interface GroupRequest {
  /** The group's name, as in `group.name`. Its title is not known before the user has joined. */
  id: string;
  owner: Key;
  inviter: Key;
  /** When this page was first asked, in ms since 1970. */
  at: number;
}

interface Open {
  request: GroupRequest;
  answer: Promise<boolean>;
  resolve(accept: boolean): void;
}

export class GroupRequests {
  /** Is told of the user's answers, for the other devices. */
  onAnswer = (_id: string, _accept: boolean): void => {};
  private readonly open = new Map<string, Open>();

  constructor(private readonly groups: Groups, private readonly people: People) {}

  /** A new client asks again about every open invitation. */
  listen(client: Client): void {
    this.open.clear();
    this.groups.options.onChange();
    client.on('group', ({ name }) => this.settle(name, true)); // joined by a link, or on another device
  }

  list(): GroupRequest[] {
    return [...this.open.values()].map(({ request }) => request);
  }

  /** The client's option acceptGroup. */
  decide(owner: Key, groupID: string, inviter: Key): boolean | Promise<boolean> {
    const { groups } = this;
    const { self, isContact, alert, onChange } = groups.options;
    const id = `${owner}/${groupID}`;
    const known = groups.get(id);
    const isTrusted = owner === self || isContact(owner) || isContact(inviter);
    if (known !== undefined && (isTrusted || !known.record.removed)) return true;
    const waiting = this.open.get(id);
    if (waiting !== undefined) return waiting.answer;

    const refuse = (remedy: string): false => {
      alert(`An invitation from ${this.people.label(inviter)} was refused. ${remedy}, and ask to be added again.`);
      return false;
    };
    if (known === undefined && groups.list().length >= mostGroups.all) return refuse('Leave some groups');
    if (isTrusted) return true;
    if (!hasRoomForRequest(owner, this.list().map((request) => request.owner), groups.isRestoring)) {
      return refuse('Answer the other requests');
    }
    let resolve!: (accept: boolean) => void;
    const answer = new Promise<boolean>((settle) => (resolve = settle));
    this.open.set(id, { request: { id, owner, inviter, at: Date.now() }, answer, resolve });
    onChange();
    return answer;
  }

  /** Accepts the open invitations of somebody who has become a contact. */
  reconsider(key: Key): void {
    const { groups } = this;
    if (this.open.size === 0 || !groups.options.isContact(key)) return;
    const room = Math.max(0, mostGroups.all - groups.list().length);
    const theirs = this.list().filter(({ owner, inviter }) => owner === key || inviter === key);
    if (theirs.length > room) return; // the user has to choose
    for (const { id } of theirs) this.settle(id, true);
  }

  async accept(id: string): Promise<void> {
    if (this.groups.get(id) === undefined) this.groups.checkRoom();
    await this.groups.connectedClient();
    this.settle(id, true);
    this.onAnswer(id, true);
  }

  /** Refuses an invitation for good, on all of the user's devices. */
  async decline(id: string): Promise<void> {
    const client = await this.groups.connectedClient();
    await client.leaveGroup(client.group(id)).catch((err: unknown) => {
      if ((err as { code?: string }).code !== 'unknown-key') throw err; // the invitation is gone already
    });
    this.settle(id, false);
    this.onAnswer(id, false);
  }

  /** Ends a request, if it is open. */
  settle(id: string, accept: boolean): void {
    const open = this.open.get(id);
    if (open === undefined) return;
    this.open.delete(id);
    open.resolve(accept);
    this.groups.options.onChange();
  }
}
