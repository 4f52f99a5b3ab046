// What the service worker does about groups while it is connected (spec push.md, "The service worker").

import { base64url, type Bytes, concat, equal, sha256 } from '../util/bytes.js';
import { aString, check } from '../util/check.js';
import type { Client } from '../client.js';
import type { Key } from '../crypto/identity.js';
import { groupAddress, isAdminOf, type SignedRoster } from '../crypto/roster.js';
import { nameOf } from '../groups/letters.js';
import { byRank, pagesOfGroups, type Row } from '../groups/list.js';
import type { Fetched } from '../groups/machine/events.js';
import { hasEnded, isJoined, mayRejoin } from '../groups/machine/state.js';
import { formatGroupName, parseGroupName } from '../groups/name.js';
import { noAnchor } from '../history/cursor.js';
import { Mode, readFrame } from '../history/frames.js';
import { logID } from '../history/logid.js';
import type { LogLink } from '../logport.js';
import { decodeFrame } from '../wire/frame.js';
import type { FetchedGroups } from './fetched.js';
import { type Invitation, openEntry, type PushEntry, type PushMessage } from './open.js';
import type { SubscribedLog } from './record.js';
import type { Subscriber } from './subscriber.js';

/** How many of the relay's invitations are looked at, besides the pushed one and those that the user has asked for. */
const maxInvitations = 8;

/** Among so many entries at the end of a new log, the worker looks for one to show. */
const maxMissed = 8;

export interface VisitOptions {
  client: Client;
  link: LogLink;
  subscriber: Subscriber;
  groups: FetchedGroups;
  /** The groups that this device has asked to join by a link. */
  requested: string[];
  /** The application's names of the logs that notify. */
  logNames(group: string): string[] | Promise<string[]>;
  /** Without it, no log is read. */
  isLoud: ((entry: PushEntry) => boolean) | undefined;
  announce(message: PushMessage, tag: string): Promise<void>;
}

/** Any member can write an entry that the application's test throws on. That must not hide the others. */
function passes(isLoud: (entry: PushEntry) => boolean, entry: PushEntry): boolean {
  try {
    return isLoud(entry);
  } catch {
    return false;
  }
}

type FetchMode = 'invitation' | 'part' | 'whole';

/** Fetches and verifies a roster that lists the user. The relay does not count that as using the group. */
export async function fetchRoster(client: Client, link: LogLink, address: Bytes, how: FetchMode): Promise<Fetched> {
  const fetched = await client.groupKeys.rosters.fetch(link, address, {
    type: 'fetch', whole: how === 'whole', invitation: how === 'invitation',
    joined: false, have: undefined, candidates: [], adding: [],
  });
  // One group that is invalid or forbidden must not hold up the others.
  if (fetched.err !== undefined && !['malformed', 'denied'].includes(fetched.err.code)) throw fetched.err;
  return fetched;
}

/** The work on one connection. It may be repeated on another. */
export class Visit {
  private hasRecords = false;

  constructor(private readonly options: VisitOptions) {}

  /** Fetches the current roster and keys of a log's group. Another of the identity's devices may have subscribed to it. */
  async fetchKeys(log: Bytes): Promise<void> {
    const { groups } = this.options;
    const address = log.slice(0, 16);
    const subscribed = await this.subscribedAt(address);
    if (subscribed.some(({ id }) => equal(id, log))) return this.refresh(address, subscribed);
    const { roster } = await this.fetch(address, 'invitation');
    if (roster === undefined) return;
    const group = formatGroupName(nameOf(roster));
    const isWelcome = isJoined(await groups.stateInPage(group)) || (await this.consents(group, roster.signer));
    if (isWelcome) await this.refresh(address, await this.logsOf(group));
  }

  /** Subscribes to the logs of the groups to which the user has been added, as far as the application accepts them. */
  async followInvitations(pushed: Invitation | undefined): Promise<void> {
    const rows = await this.listGroups();
    if (pushed !== undefined) await this.followPushed(pushed, rows);
    const open: Row[] = [];
    for (const row of byRank([...rows.values()])) {
      const isRequested = this.options.requested.includes(formatGroupName(row));
      if (!isRequested && (row.used || open.length >= maxInvitations)) continue;
      if (await this.isNew(formatGroupName(row), row)) open.push(row);
    }
    for (const { owner, id } of open) {
      const { roster } = await this.fetch(await groupAddress(owner, id), 'invitation');
      if (roster !== undefined) await this.followRoster(roster, roster.signer);
    }
  }

  private async followPushed({ address, from, group, epoch }: Invitation, rows: Map<string, Row>): Promise<void> {
    const subscribed = await this.subscribedAt(address); // as by a page that waits to join
    if (subscribed.length > 0) return this.catchUp(subscribed);
    const { roster } = await this.fetch(address, 'invitation');
    const name = roster === undefined ? group : formatGroupName(nameOf(roster));
    if (name === undefined) return;
    const row = rows.get(name);
    rows.delete(name); // so that the application is asked only once
    if (!(await this.isNew(name, row))) return;
    if (roster !== undefined) return this.followRoster(roster, isAdminOf(roster, from) ? from : roster.signer);
    // The group has no logs yet, so the relay knows nothing of it.
    const inPage = await this.options.groups.stateInPage(name);
    if (epoch > (inPage?.ended ?? 0)) await this.follow(name, from, epoch);
  }

  private async followRoster(roster: SignedRoster, inviter: Key): Promise<void> {
    const { groups, client } = this.options;
    const group = formatGroupName(nameOf(roster));
    const inPage = await groups.stateInPage(group);
    if (inPage === undefined || mayRejoin(inPage, client.key, roster)) await this.follow(group, inviter, roster.epoch);
  }

  /** Reports whether no page has had the chance to choose a group's logs. If one has, the user may have muted it. */
  private async isNew(group: string, row: Row | undefined): Promise<boolean> {
    const { groups, subscriber, requested } = this.options;
    if (row?.left || (await subscriber.logs()).some((log) => log.group === group)) return false;
    const inPage = await groups.stateInPage(group);
    if (inPage !== undefined) return hasEnded(inPage);
    return !row?.used || requested.includes(group);
  }

  private async follow(group: string, inviter: Key, epoch: number): Promise<void> {
    const { groups, subscriber, link } = this.options;
    const logs = await this.logsOf(group);
    if (logs.length === 0 || !(await this.consents(group, inviter))) return;
    await subscriber.add(logs, link);
    await groups.accept(group, epoch, logs);
    await this.catchUp(logs);
  }

  /** Fetches the keys for a new group's logs, and shows what was posted before they caused pushes. */
  private async catchUp(logs: SubscribedLog[]): Promise<void> {
    await this.refresh(logs[0]!.id.slice(0, 16), logs);
    for (const log of logs) await this.showLatest(log);
  }

  /** Shows the latest entry that would have caused a push if the log had been subscribed. */
  private async showLatest(log: SubscribedLog): Promise<void> {
    const { groups, link, client, isLoud, announce } = this.options;
    const state = await groups.state(log.group);
    if (state === undefined || isLoud === undefined) return;
    const { entries } = await link.call(readFrame(log.id, Mode.before, noAnchor, maxMissed));
    for (const { frame } of entries.slice(-maxMissed).reverse()) {
      const entry = await openEntry(state, log, frame);
      if (entry === undefined || entry.from === client.key) continue;
      const message = { ...entry, count: 1 };
      if (!passes(isLoud, message)) continue;
      // It has the tag of its push, which may be on its way too.
      const { sender, id } = decodeFrame(frame);
      const digest = await sha256(concat(sender, id));
      return announce(message, base64url(digest.subarray(0, 12)));
    }
  }

  private async consents(group: string, inviter: Key): Promise<boolean> {
    const { client, link, requested } = this.options;
    if (requested.includes(group)) return true;
    if (!this.hasRecords) await client.groupKeys.accepted.refresh(link.signal); // what other devices have accepted or asked for
    this.hasRecords = true;
    return client.groupKeys.consent.decide(parseGroupName(group), inviter, () => true);
  }

  private async subscribedAt(address: Bytes): Promise<SubscribedLog[]> {
    const logs = await this.options.subscriber.logs();
    return logs.filter(({ id }) => equal(id.subarray(0, 16), address));
  }

  private async logsOf(group: string): Promise<SubscribedLog[]> {
    const logs: SubscribedLog[] = [];
    for (const name of new Set(await this.options.logNames(group))) {
      check('the name of a log', name, aString);
      logs.push({ id: await logID(parseGroupName(group), name, false), group, name, document: false });
    }
    return logs;
  }

  private async refresh(address: Bytes, logs: SubscribedLog[]): Promise<void> {
    let fetched = await this.fetch(address, 'part');
    if (fetched.roster !== undefined && fetched.key === undefined) fetched = await this.fetch(address, 'whole');
    if (fetched.roster !== undefined) await this.options.groups.adopt(fetched.roster, fetched.logKeys, logs);
  }

  private fetch(address: Bytes, how: FetchMode): Promise<Fetched> {
    return fetchRoster(this.options.client, this.options.link, address, how);
  }

  /** Returns the rows by their groups' names. */
  private async listGroups(): Promise<Map<string, Row>> {
    const { client, link } = this.options;
    const all = new Map<string, Row>();
    if (!link.offers('logs')) return all;
    for await (const rows of pagesOfGroups((after) => client.requests.ask('list_groups', { after }, link.signal))) {
      for (const row of rows) all.set(formatGroupName(row), row);
    }
    return all;
  }
}
