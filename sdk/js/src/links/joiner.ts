// Keeps and repeats this identity's requests to join (spec invitations.md, "The newcomer").

import { anySignal } from '../util/abort.js';
import { concat, equal, hex, random } from '../util/bytes.js';
import { Changes } from '../util/changes.js';
import type { Client } from '../client.js';
import type { Key } from '../crypto/identity.js';
import { asError, SottoError, withUnknownOutcome } from '../errors.js';
import type { Group } from '../groups/group.js';
import { reasonOf } from '../groups/machine/errors.js';
import { day, epoch, hasKey, hour, isJoined, isUnproven, minute, type State } from '../groups/machine/state.js';
import { parseGroupName } from '../groups/name.js';
import { exclusively } from '../session/tabs.js';
import { ignoreCannotShare } from './book.js';
import { compare } from './desk.js';
import { encodeLinkLetter, type Link, linkOf, type Terms } from './format.js';
import { isRefusedBy, refusalIn, type RefusalLetter, refusalsName, withRefusal } from './refusals.js';
import { isForgotten, type Join, JoinError, joinName, maxDelay, type Refusal, refusalError, termsOf } from './rules.js';

/** This identity's request to join a group. */
export interface PendingJoin {
  link: Link;
  /** The refusal, if one had come when this object was returned. */
  error: JoinError | undefined;
  /** Resolves when the client has the group's key. It rejects with a JoinError, with `cancelled`, or when the client stops. The request outlasts the signal. */
  wait(signal?: AbortSignal): Promise<Group>;
  /** Forgets the request, or its refusal. The maker is not told. If it still adds this client, that is an invitation like any other. */
  cancel(): Promise<void>;
}

const hasProvenKey = (state: State | undefined): boolean => hasKey(state) && !isUnproven(state);

export class Joiner {
  /** By group, the epoch of the last roster that the relay has sent. */
  readonly listedIn = new Map<string, number>();
  /** By group, as the storage had them at the latest review. Undefined before the first. */
  private joins: Map<string, Join> | undefined;
  private readonly repeated = new Map<string, number>(); // when, by nonce
  private readonly lastLooks = new Map<string, 'running' | 'done'>(); // by nonce; see giveUp
  private readonly changes = new Changes();
  private timer: ReturnType<typeof setTimeout> | undefined;

  constructor(private readonly client: Client, private readonly on: { joined(group: Group): void; refused(join: PendingJoin): void; change(): void }) {}

  /** Reports whether a request waits for a group, or for any. */
  wants(group?: string): boolean {
    return this.wanted().some((name) => (group ?? name) === name);
  }

  /** Returns the groups for which a request waits. */
  wanted(): string[] {
    return [...(this.joins?.values() ?? [])].filter((join) => join.refusal === undefined).map((join) => join.terms.group);
  }

  async list(): Promise<PendingJoin[]> {
    await this.review();
    return [...this.joins!.values()].map((j) => this.pendingOf(j));
  }

  async begin(terms: Terms, name: string, signal?: AbortSignal): Promise<PendingJoin> {
    const { client } = this;
    const relay = await client.logPort.retry(async (link) => link.relay, signal);
    if (relay !== terms.relayKey) throw new SottoError('not-here', `the invitation link is for another relay, whose key is ${terms.relayKey}; connect to the one that it names`);
    const join: Join = { version: 1, terms: { ...terms, expires: terms.expires.getTime() }, name, nonce: random(8), made: client.groupKeys.login.now() };
    const hasExpired = join.made > join.terms.expires;
    try {
      if (!this.isApplicant()) await client.groupKeys.find(parseGroupName(terms.group), signal);
      await this.look(terms.group, signal);
    } catch (err) {
      if (hasExpired || signal?.aborted) throw err; // otherwise the maker can still answer
    }
    if (await this.confirmMembership(terms.group, signal)) return this.pendingOf(join);
    const earlier = client.groupKeys.table.get(parseGroupName(terms.group))?.stored;
    if (hasProvenKey(earlier) && !this.isApplicant()) join.left = epoch(earlier);
    if (hasExpired) throw new JoinError('expired');
    await this.change(() => client.logPort.storage.set(joinName(client.key, terms.group), join));
    await this.share(terms.group, true, signal);
    await this.send(join, false).catch((err: unknown) => {
      throw withUnknownOutcome(err, 'the request is stored, and will be repeated unless it is cancelled');
    });
    return this.pendingOf(join);
  }

  /**
   * Joins a group if the identity has been added already. In that case there may be no further invitation, and the earlier
   * invitation may still be waiting for the application's decision on any device.
   */
  private async look(group: string, signal?: AbortSignal): Promise<void> {
    const { groupKeys } = this.client;
    if (this.isApplicant() || isJoined(groupKeys.table.get(parseGroupName(group))?.stored)) return;
    await groupKeys.consent.grant(parseGroupName(group), () => compare(this.client, group, signal));
  }

  /** When a request is repeated, retries the steps that may have failed for the first request. */
  private async catchUp(group: string): Promise<void> {
    // Unless the request is in the identity's record, no other device would pass a refusal on to this device.
    if (!this.client.groupKeys.accepted.wasRequested(group)) await this.share(group, true);
    await this.look(group);
  }

  /** Compares a group that the client has with the relay's roster, and reports whether the client is a member with its key. */
  private async confirmMembership(group: string, signal?: AbortSignal): Promise<boolean> {
    if (!isJoined(this.stateOf(group)) || this.isApplicant()) return false;
    try {
      return hasProvenKey(await compare(this.client, group, signal));
    } catch (err) {
      // A client that was removed while it was away still has the group, if the signal has expired or went to another relay.
      if (!['removed', 'notHosted', 'otherRelay'].includes(reasonOf(asError(err))!)) throw err;
      return false;
    }
  }

  /** Tells the identity's other devices whether this one waits to join a group, unless there is no connection. */
  private async share(group: string, waits: boolean, signal?: AbortSignal): Promise<void> {
    const { login: { link }, accepted } = this.client.groupKeys;
    if (link !== undefined) await accepted.setRequested(group, waits, signal ? anySignal([signal, link.signal]) : link.signal);
  }

  async takeRefusal(from: Key, letter: RefusalLetter): Promise<void> {
    const [{ storage }, name] = [this.client.logPort, joinName(this.client.key, letter.group)];
    if (!isRefusedBy((await storage.get(name)) as Join | undefined, from, letter)) return this.passOn(from, letter);
    await this.look(letter.group).catch(() => undefined); // a member needs no link; the group's state shows the result
    return this.review(async () => {
      const join = (await storage.get(name)) as Join | undefined;
      if (!isRefusedBy(join, from, letter)) return false;
      await storage.set(name, { ...join, refusal: letter.reason });
      return true;
    });
  }

  /**
   * Shows a refusal to the identity's other devices, if one of them has asked to join that group. Only the device that has asked
   * can verify the refusal.
   */
  private async passOn(from: Key, letter: RefusalLetter): Promise<void> {
    const { recordTable, groupKeys } = this.client;
    try {
      await recordTable.refresh();
      if (!groupKeys.accepted.wasRequested(letter.group)) return;
      await recordTable.update(refusalsName, (old) => withRefusal(old, from, letter));
    } catch (err) {
      ignoreCannotShare(err);
    }
  }

  /** Returns the reason if a waiting request has turned out to have failed. Its refusal may have gone to another device. */
  private newRefusalOf(join: Join): Refusal | undefined {
    if (join.refusal) return undefined;
    const isOver = this.lastLooks.get(hex(join.nonce)) === 'done';
    return refusalIn(this.client.recordTable.cached(refusalsName), join) ?? (isOver ? 'expired' : undefined);
  }

  private change(f: () => Promise<void>): Promise<void> {
    return this.review(() => f().then(() => true));
  }

  /** Makes an edit, which reports whether it has changed anything. Then it reads the requests, tells of news, and does what is due. */
  review(edit?: () => Promise<boolean>): Promise<void> {
    const [{ storage }, prefix] = [this.client.logPort, joinName(this.client.key, '')];
    return exclusively(prefix, async () => {
      let isChanged = await edit?.();
      const joins = new Map<string, Join>();
      for (const [name, stored] of (await storage.list(prefix)) as [string, Join][]) {
        const hasJoined = this.isIn(stored);
        const refusal = this.newRefusalOf(stored);
        const join: Join = refusal ? { ...stored, refusal } : stored;
        if (hasJoined || join !== stored) await (hasJoined ? storage.delete(name) : storage.set(name, join));
        if (!hasJoined) joins.set(join.terms.group, join);
        isChanged ||= hasJoined || join !== stored;
      }
      await this.adopt(joins);
      if (isChanged) this.on.change();
    });
  }

  private async adopt(joins: Map<string, Join>): Promise<void> {
    const before = [...(this.joins ?? [])];
    // Another tab may have stored the group, and then deleted the request.
    for (const [group] of before) if (!joins.has(group)) await this.client.groupKeys.reload(parseGroupName(group));
    this.joins = joins;
    // A later invitation needs the user's consent again, on every device.
    for (const [group, join] of joins) if (join.refusal) void this.share(group, false);
    for (const [group, old] of before) {
      const join = joins.get(group);
      if (join === undefined && this.hasNewKey(old)) this.on.joined(this.client.group(group));
      if (join?.refusal && !old.refusal) this.on.refused(this.pendingOf(join));
      if (join === undefined || !equal(join.nonce, old.nonce)) this.repeated.delete(hex(old.nonce));
    }
    this.wake();
  }

  /** Ends the waits that are over, and repeats the requests that are due. */
  wake(): void {
    this.changes.notify();
    clearTimeout(this.timer);
    if (!this.client.connected || !this.wants()) return;
    const now = this.client.groupKeys.login.now();
    const open = [...this.joins!.values()].filter((join) => !join.refusal);
    for (const join of open) {
      if (isForgotten(join, now)) this.giveUp(join).catch((err: unknown) => this.client.groupKeys.report(err));
    }
    if (this.client.groupKeys.options.isSecondary()) return;
    const pauses = open.filter((join) => !isForgotten(join, now)).map((join) => {
      if (now >= this.nextRepeat(join)) {
        this.repeated.set(hex(join.nonce), now);
        this.send(join, true).catch(() => undefined); // it is repeated again
        this.catchUp(join.terms.group).catch(() => undefined); // likewise
      }
      return this.nextRepeat(join) - now;
    });
    this.timer = setTimeout(() => void this.review().catch((err: unknown) => this.client.groupKeys.report(err)), Math.min(hour, ...pauses));
  }

  /** Ends an overdue request, but first asks the relay for the group: the client may have been admitted while it was away. */
  private async giveUp({ nonce, terms }: Join): Promise<void> {
    const id = hex(nonce);
    if (this.lastLooks.has(id)) return;
    this.lastLooks.set(id, 'running');
    try {
      if (!this.isApplicant()) await this.client.groupKeys.find(parseGroupName(terms.group));
      await this.confirmMembership(terms.group); // a waiting letter may have brought the key, which counts only with the roster
    } catch (err) {
      this.lastLooks.delete(id);
      throw err;
    }
    this.lastLooks.set(id, 'done');
    await this.review();
  }

  private nextRepeat({ nonce, made }: Join): number {
    const last = this.repeated.get(hex(nonce)) ?? made;
    return last + Math.min(Math.max(3 * (last - made), minute), day);
  }

  /** All repeats have one id, so that an inbox holds only one of them. */
  private send({ terms: { maker, group, secret }, nonce, name }: Join, isRepeat: boolean): Promise<unknown> {
    const id = isRepeat ? concat(nonce, new Uint8Array(8)) : undefined;
    return this.client.groupKeys.options.send(maker, encodeLinkLetter({ kind: 'request', group, nonce, secret, name }), { id, toIdentity: true, quiet: isRepeat });
  }

  /** Reports whether a pass has admitted the client (spec guests.md). Even a member has to ask then. */
  private isApplicant(): boolean {
    return this.client.links.link?.offers('applicant') === true;
  }

  /**
   * Reports whether the client has a group's key, and may use the relay. A late letter can bring back an earlier membership. So
   * if the request is still waiting and the link's relay hosts the roster, that relay must confirm the membership.
   */
  private isIn(join: Join, isWaiting = true): boolean {
    const { state, synced } = this.client.groupKeys.table.get(parseGroupName(join.terms.group)) ?? {};
    const isConfirmed = synced !== undefined || (this.listedIn.get(join.terms.group) ?? 0) > (join.left ?? 0);
    const needsConfirmation = isWaiting && !isConfirmed && state?.roster?.relay === join.terms.relayKey;
    return this.hasNewKey(join) && !needsConfirmation && !this.isApplicant();
  }

  /** The key of an earlier membership does not count, unless the relay turns out to list the client after all. */
  private hasNewKey({ terms: { group }, left = 0 }: Join): boolean {
    const { state, synced } = this.client.groupKeys.table.get(parseGroupName(group)) ?? {};
    return hasProvenKey(state) && (epoch(state) > left || synced !== undefined);
  }

  private stateOf(group: string) {
    return this.client.groupKeys.table.get(parseGroupName(group))?.state;
  }

  async deadline({ link }: PendingJoin): Promise<Date> {
    const { letters } = await this.client.lifetimes();
    const made = this.joins?.get(link.group)?.made ?? Infinity; // the request may have ended
    return new Date(Math.min(made + letters, link.expires.getTime() + maxDelay));
  }

  private pendingOf(join: Join): PendingJoin {
    const [{ client }, { group }] = [this, join.terms];
    return {
      link: linkOf(termsOf(join)), error: join.refusal && refusalError(join.refusal),
      wait: (signal) => this.wait(join, signal),
      cancel: async () => {
        await this.change(() => client.logPort.storage.delete(joinName(client.key, group)));
        await this.share(group, false);
      },
    };
  }

  private async wait(request: Join, signal?: AbortSignal): Promise<Group> {
    const { group } = request.terms;
    while (!this.isIn(request, this.joins?.has(group) === true)) {
      const [join, stopped] = [this.joins?.get(group), this.client.logPort.stopped()];
      if (join === undefined) throw new SottoError('cancelled', 'the request to join was cancelled');
      if (join.refusal) throw refusalError(join.refusal);
      if (stopped) throw stopped;
      await this.changes.next(signal);
    }
    return this.client.group(group);
  }
}
