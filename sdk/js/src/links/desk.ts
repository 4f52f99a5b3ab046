// Keeps this identity's links, and answers the requests that present them (spec invitations.md, "The maker").

import type { Client } from '../client.js';
import type { Key } from '../crypto/identity.js';
import { SottoError } from '../errors.js';
import { reasonOf } from '../groups/machine/errors.js';
import { admins, day, epoch, has, hasEnded, isAdmin, isHosted, type State } from '../groups/machine/state.js';
import { parseGroupName } from '../groups/name.js';
import type { Storage } from '../storage.js';
import { exclusively } from '../tabs.js';
import { encodeLinkLetter, linkID, type LinkLetter } from './format.js';
import { added, type Applicant, findOffer, isForgotten, type JoinRequest, judge, lastEpoch, type Offer, offerName, type Standing, type Verdict } from './rules.js';

/** The relay's word on the time of a request counts for so long. */
const maxDelay = 7 * day;
const maxDepartures = 1024;

/** A decision may differ once a departure has arrived, or the group's epoch has settled. */
export class InDoubt extends SottoError {
  constructor() {
    super('expired', 'the group has changed while a request to join was being handled; try again');
  }
}

export const idOf = (o: Offer): string => linkID(o.terms.secret);

export const requestOf = (o: Offer, a: Applicant): JoinRequest => ({ group: o.terms.group, link: idOf(o), from: a.key, name: a.name, time: new Date(a.asked) });

/** Returns the group's state after comparing it with the relay's, for which it waits. */
export async function compare(client: Client, group: string, signal?: AbortSignal): Promise<State | undefined> {
  const name = parseGroupName(group);
  return client.logPort.retry(async () => {
    const { err } = await client.groupKeys.request(name, { op: 'compare', keys: [] });
    const state = client.groupKeys.table.get(name)?.state;
    if (err === undefined || hasEnded(state) || (!isHosted(state) && ['notHosted', 'unsupported'].includes(reasonOf(err)!))) return state;
    throw err;
  }, signal);
}

export class Desk {
  private readonly storage: Storage;

  constructor(private readonly client: Client, private readonly on: { request(r: JoinRequest, admitted: boolean): void; change(): void }) {
    this.storage = client.logPort.storage;
  }

  /** Returns the links of a group, or of all, in the order of their expiry. It forgets the old ones. */
  async offers(group?: string): Promise<Offer[]> {
    const all = ((await this.storage.list(offerName(this.client.key, ''))) as [string, Offer][]).map(([, o]) => o);
    const kept = all.filter((o) => !isForgotten(o, this.client.groupKeys.login.now()));
    for (const o of all.filter((other) => !kept.includes(other))) {
      if (!kept.some(({ terms }) => terms.group === o.terms.group)) await this.storage.delete(this.departuresName(o.terms.group));
      await this.storage.delete(offerName(this.client.key, idOf(o)));
    }
    kept.sort((a, b) => a.terms.expires - b.terms.expires);
    return kept.filter((o) => group === undefined || o.terms.group === group);
  }

  async save(o: Offer): Promise<void> {
    await this.storage.set(offerName(this.client.key, idOf(o)), o);
    this.on.change();
  }

  /** Calls f with the stored form of a link, while no other tab can change it. f must not wait for the relay. */
  withOffer<T>(offer: Offer, f: (stored: Offer) => Promise<T>): Promise<T> {
    return exclusively(offerName(this.client.key, idOf(offer)), async () => f((await findOffer(this.storage, this.client.key, offer.terms)) ?? { ...offer, revoked: true }));
  }

  /** Reads the departures after the state, so that it has those that led to that. */
  async standing(group: string): Promise<Standing> {
    const state = this.client.groupKeys.table.get(parseGroupName(group))?.state;
    return { state, departures: ((await this.storage.get(this.departuresName(group))) as Standing | undefined)?.departures ?? [] };
  }

  private departuresName(group: string): string {
    return `departures/${this.client.key}/${group}`;
  }

  /** Lets a group's links hold beyond an epoch that has ended because a member left. */
  outlast(group: string, from: number, to: number): Promise<void> {
    return exclusively(this.departuresName(group), async () => {
      const earliest = Math.min(...(await this.offers(group)).filter((o) => !o.revoked).map((o) => o.epoch));
      if (from < earliest || from >= to) return;
      const departures = [...(await this.standing(group)).departures.filter((d) => d.from >= earliest && d.from !== from), { from, to }];
      departures.sort((a, b) => a.from - b.from);
      await this.storage.set(this.departuresName(group), { version: 1, departures: departures.slice(-maxDepartures) });
      this.on.change();
    });
  }

  async takeDeparture(sender: Key, { group, from, to }: LinkLetter & { kind: 'departure' }): Promise<void> {
    if ((await this.offers(group)).length === 0) return;
    const state = await compare(this.client, group);
    if (isAdmin(state, sender) && to <= epoch(state)) await this.outlast(group, from, to);
  }

  /** Decides on a request that the relay accepted at a time by the local clock, and carries that out. */
  async takeRequest(key: Key, request: LinkLetter & { kind: 'request' }, time: number, isSecondTry: boolean): Promise<void> {
    const offer = await findOffer(this.storage, this.client.key, request);
    if (offer === undefined) return;
    await compare(this.client, request.group);
    await this.decide(offer, key, (o, standing, known) => {
      if (!isSecondTry && !o.revoked && epoch(standing.state) > lastEpoch(o, standing) && admins(standing.state).length > 0) throw new InDoubt();
      const asked = known?.waiting ? known.asked : this.client.groupKeys.login.now() - Math.min(Date.now() - time, maxDelay);
      const a = { key, waiting: false, counted: false, declined: false, rested: 0, ...known, name: request.name, nonce: request.nonce, asked };
      return [a, judge(o, standing, a)];
    });
  }

  /** Approves or refuses a request that waits. It returns undefined if there is none. */
  settle(offer: Offer, key: Key, wish: 'admit' | 'declined' | 'revoked'): Promise<Verdict | undefined> {
    return this.decide(offer, key, (o, standing, a) => (a?.waiting ? [a, wish === 'admit' ? judge(o, standing, a, true) : wish] : undefined));
  }

  /** Stores a verdict before acting on it. After a crash, the repeated request gets the same. */
  private async decide(offer: Offer, key: Key, f: (o: Offer, standing: Standing, known?: Applicant) => [Applicant, Verdict] | undefined): Promise<Verdict | undefined> {
    const decision = await this.withOffer(offer, async (o) => {
      const [standing, known] = [await this.standing(o.terms.group), o.applicants.find((a) => a.key === key)];
      const [a, verdict] = f(o, standing, known) ?? [];
      if (a === undefined || verdict === undefined || verdict === 'ignore') return undefined;
      if (verdict === 'admit') await this.put(o, { ...a, counted: true });
      else if (verdict === 'hold') await this.put(o, { ...a, waiting: true });
      else if (a.waiting) await this.put(o, { ...a, waiting: false, declined: verdict === 'declined' });
      return { a, verdict, wasListed: has(standing.state, key), inEpoch: lastEpoch(o, standing) };
    });
    if (decision === undefined) return undefined;
    const { a, verdict, wasListed, inEpoch } = decision;
    if (verdict === 'admit') {
      await this.admit(offer, a, inEpoch);
      if (!wasListed) this.on.request(requestOf(offer, a), true);
    } else if (verdict === 'hold') {
      if (!a.waiting) this.on.request(requestOf(offer, a), false);
    } else if (!wasListed) { // a refusal could overtake a member's invitation
      await this.client.groupKeys.options.send(key, encodeLinkLetter({ kind: 'refusal', group: offer.terms.group, nonce: a.nonce, reason: verdict }), { toIdentity: true, quiet: false });
    }
    return verdict;
  }

  private put(o: Offer, a: Applicant): Promise<void> {
    return this.save({ ...o, applicants: [...o.applicants.filter(({ key }) => key !== a.key), ...(a.waiting || a.counted || a.declined ? [a] : [])] });
  }

  /** Adds a key, unless the group has left the epoch in which that was decided. */
  private async admit(offer: Offer, a: Applicant, inEpoch: number): Promise<void> {
    const group = parseGroupName(offer.terms.group);
    const { err, failures } = await this.client.groupKeys.request(group, { op: 'add', keys: [a.key], epoch: inEpoch });
    if (reasonOf(err) === 'newEpoch') throw new InDoubt();
    if (err !== undefined) throw err;
    for (const failure of failures) this.client.groupKeys.report(failure.err); // the members are told again later
    await this.withOffer(offer, (o) => this.put(o, added(a)));
  }
}
