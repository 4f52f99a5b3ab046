// Answers the requests that present this identity's links (spec invitations.md, "The maker").

import { type Bytes, equal } from '../util/bytes.js';
import type { Client } from '../client.js';
import type { Key } from '../crypto/identity.js';
import { groupAddress } from '../crypto/roster.js';
import { MovedError, SottoError, withUnknownOutcome } from '../errors.js';
import { reasonOf } from '../groups/machine/errors.js';
import { admins, epoch, has, hasEnded, isAdmin, isHosted, isJoined, type State } from '../groups/machine/state.js';
import { parseGroupName } from '../groups/name.js';
import type { Frame } from '../wire/frame.js';
import type { Book } from './book.js';
import { encodeLinkLetter, type LinkLetter } from './format.js';
import type { Passes } from './passes.js';
import { idOf } from './record.js';
import {
  added, type Applicant, applicantOf, isAhead, isAnswered, type JoinRequest, judge, maxDelay, mayAdmitUnattended, type Offer,
  type Refusal, unseen, type Verdict, wasAddedUnder, withApplicant, withWithdrawal,
} from './rules.js';

/** A decision may differ once a departure has arrived, or the group's epoch has settled. */
export class InDoubt extends SottoError {
  constructor() {
    super('expired', 'the group has changed while a request to join was being handled; try again');
  }
}

/** Another device made the link, and this one lacks its group. */
export class LacksGroup extends SottoError {
  constructor() {
    super('not-in-room', 'this device lacks the current state of the group; use the device that made the link');
  }
}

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

/** Like compare, but rejects if the group has moved, since nobody can be added at this relay then. */
export async function compareHere(client: Client, group: string, signal?: AbortSignal): Promise<State | undefined> {
  const state = await compare(client, group, signal);
  const moved = client.groupKeys.table.get(parseGroupName(group))?.moved;
  if (moved !== undefined) throw moved;
  return state;
}

type Decide = (o: Offer, state: State | undefined, known: Applicant | undefined) => [Applicant, Verdict] | undefined;

/** A request's place in the inbox. */
export interface Arrival {
  frame: Frame;
  /** Reports whether the request's sender has left the group since sending it. */
  isVoid(): boolean;
  /** See InboxPass.note. */
  needsPass(): boolean;
}

export class Desk {
  constructor(
    private readonly client: Client,
    private readonly book: Book,
    private readonly passes: Passes,
    private readonly onRequest: (r: JoinRequest, admitted: boolean) => void,
    /** Is awaited before an addition is recorded, after which no device answers the request again. */
    private readonly onAdded?: () => Promise<void>,
  ) {}

  stateOf(group: string): State | undefined {
    return this.client.groupKeys.table.get(parseGroupName(group))?.state;
  }

  async takeDeparture(sender: Key, { group, from, to }: LinkLetter & { kind: 'departure' }): Promise<void> {
    if ((await this.book.offers(group)).length === 0) return;
    const state = await compare(this.client, group);
    if (!isAdmin(state, sender) || to > epoch(state)) return;
    await this.book.outlast(group, from, to);
    await this.book.share();
  }

  /** Records that a key's requests have ended: the requests that its leaving has made void, and any that waits for approval. */
  async withdraw(key: Key, address: Bytes, voided: LinkLetter[]): Promise<void> {
    await this.book.refresh();
    for (const offer of await this.book.offers()) {
      const known = applicantOf(offer, key);
      const request = voided.filter((l) => l.kind === 'request').filter((l) => equal(l.secret, offer.terms.secret)).at(-1);
      const nonce = request?.nonce ?? (known?.waiting ? known.nonce : undefined);
      const { owner, id } = parseGroupName(offer.terms.group);
      if (nonce === undefined || !equal(await groupAddress(owner, id), address)) continue;
      await this.book.change(offer, (o) => withWithdrawal(o, key, nonce, this.client.groupKeys.login.now()));
    }
  }

  /**
   * Decides on a request and carries out the decision. It does neither if this device does not know the link, or has to read its
   * inbox first.
   */
  async takeRequest(
    key: Key, request: LinkLetter & { kind: 'request' }, arrival: Arrival, isSecondTry: boolean,
  ): Promise<'done' | 'unknown' | 'needsPass'> {
    if (arrival.isVoid()) return 'done';
    const { frame } = arrival;
    const offer = await this.book.find(request);
    if (offer === undefined) return 'unknown';
    try {
      await compareHere(this.client, request.group);
    } catch (err) {
      // A request by a link for the new relay can arrive here too, if the relays are linked.
      const isLeftBehind = err instanceof MovedError && offer.terms.relayKey === this.client.links.link?.relay;
      if (!isLeftBehind || has(this.stateOf(request.group), key)) throw err;
      await this.refuse(offer, { key, nonce: request.nonce }, 'revoked');
      return 'done';
    }
    if (arrival.needsPass()) return 'needsPass';
    const isHere = offer.terms.relayKey === this.client.links.link?.relay;
    const isHostedHere = isHere && this.client.groupKeys.accepted.wasHosted(request.group);
    const own = this.stateOf(request.group);
    if (isHostedHere && isAhead(offer, own) && !isJoined(own)) { // the maker is no member any more
      await this.refuse(offer, { key, nonce: request.nonce }, 'revoked');
      return 'done';
    }
    const now = this.client.groupKeys.login.now();
    const accepted = Math.min(frame.waited || now - (Date.now() - frame.time!), now); // by the relay's clock
    await this.decide(offer, key, (o, state, known) => {
      if (arrival.isVoid() || isAnswered(known, request.nonce, accepted)) return undefined;
      if (isAhead(o, state)) throw new LacksGroup();
      if (!isSecondTry && !o.revoked && epoch(state) > o.lastEpoch && (admins(state).length > 0 || o.shared)) throw new InDoubt();
      const asked = known?.waiting ? known.asked : Math.max(accepted, now - maxDelay);
      const a = { key, ...unseen, ...known, name: request.name, nonce: request.nonce, asked };
      return [a, judge(o, state, a)];
    });
    return 'done';
  }

  /** Adds a key if a service worker may, and otherwise does nothing. The caller has compared rosters. */
  async admitUnattended(offer: Offer, key: Key, { name, nonce }: LinkLetter & { kind: 'request' }): Promise<void> {
    await this.decide(offer, key, (o, state, known) => {
      const asked = this.client.groupKeys.login.now();
      return mayAdmitUnattended(o, state, key, asked) ? [{ key, ...unseen, ...known, name, nonce, asked }, 'admit'] : undefined;
    });
  }

  /** Approves or declines a request that waits. It returns undefined if there is none. */
  async settle(offer: Offer, key: Key, wish: 'admit' | 'declined'): Promise<Verdict | undefined> {
    if (!applicantOf(offer, key)?.waiting) return undefined;
    return this.decide(offer, key, (o, state, a) => {
      if (!a?.waiting) return undefined;
      if (wish === 'declined') return [a, wish];
      if (isAhead(o, state)) throw new LacksGroup();
      return [a, judge(o, state, a, true)];
    });
  }

  /** Ends a link, and refuses those who wait for approval. */
  async revoke(offer: Offer): Promise<void> {
    await this.book.save({ ...offer, revoked: true }, []); // first, so that it reaches the relay later if it cannot now
    await this.spreadRevocation(offer).catch((err: unknown) => {
      throw withUnknownOutcome(err, 'the link is revoked on this device; repeat the call to be sure');
    });
  }

  private async spreadRevocation(offer: Offer): Promise<void> {
    let waiting: Applicant[] = [];
    await this.book.change(offer, (o) => {
      waiting = o.applicants.filter((a) => a.waiting);
      return waiting.reduce((changed, a) => withApplicant(changed, { ...a, waiting: false }), o);
    });
    this.book.checkRevokedForAll(offer);
    const state = this.stateOf(offer.terms.group);
    for (const a of waiting) if (!has(state, a.key)) await this.refuse(offer, a, 'revoked');
    await this.passes.sync();
  }

  /** Stores a verdict before acting on it. After a crash, the repeated request gets the same. */
  private async decide(offer: Offer, key: Key, f: Decide): Promise<Verdict | undefined> {
    const state = this.stateOf(offer.terms.group); // before the link, which then has the departures that led to it
    let decision: ReturnType<Decide>;
    const changed = await this.book.change(offer, (o) => {
      decision = f(o, state, applicantOf(o, key));
      return decision === undefined ? o : withVerdict(o, ...decision);
    });
    if (decision === undefined) return undefined;
    const [a, verdict] = decision;
    const { lastEpoch } = changed;
    const wasListed = has(state, key);
    if (verdict === 'ignore') return undefined;
    if (verdict === 'admit') {
      await this.admit(offer, a, lastEpoch);
      const wasInterrupted = a.counted && a.rested === 0; // it has taken a use, but no addition was noted
      if (!wasListed || wasInterrupted) this.onRequest(requestOf(offer, a), true);
    } else if (verdict === 'confirm') {
      await this.passes.addGuest(offer, a.key);
    } else if (verdict === 'hold') {
      if (!a.waiting) this.onRequest(requestOf(offer, a), false);
      // A member needs no approval, and its device has no other way to get the group key.
      if (wasListed && !isHosted(state)) await this.add(offer, key, lastEpoch);
    } else if (!wasListed || !wasAddedUnder(applicantOf(changed, key), a.nonce)) {
      // A key that was added for this request gets no refusal, because the refusal could overtake its invitation.
      await this.refuse(offer, a, verdict);
    }
    return verdict;
  }

  private async refuse(offer: Offer, { key, nonce }: Pick<Applicant, 'key' | 'nonce'>, reason: Refusal): Promise<void> {
    const letter = encodeLinkLetter({ kind: 'refusal', group: offer.terms.group, nonce, reason });
    await this.client.groupKeys.options.send(key, letter, { toIdentity: true, quiet: false });
  }

  private async admit(offer: Offer, a: Applicant, inEpoch: number): Promise<void> {
    await this.passes.addGuest(offer, a.key); // first, so that no member is left outside the relay
    await this.add(offer, a.key, inEpoch);
    await this.onAdded?.();
    await this.book.change(offer, (o) => withApplicant(o, added(a)));
    await this.passes.sync().catch((failure: unknown) => this.client.groupKeys.report(failure));
  }

  /** Adds a key, unless the group has left the epoch in which that was decided. */
  private async add(offer: Offer, key: Key, inEpoch: number): Promise<void> {
    const group = parseGroupName(offer.terms.group);
    const { err, failures } = await this.client.groupKeys.request(group, { op: 'add', keys: [key], epoch: inEpoch });
    if (reasonOf(err) === 'newEpoch') throw new InDoubt();
    if (err !== undefined) throw err;
    for (const failure of failures) this.client.groupKeys.report(failure.err); // the members are told again later
  }
}

function withVerdict(o: Offer, a: Applicant, verdict: Verdict): Offer {
  if (verdict === 'admit') return a.counted ? o : withApplicant(o, { ...a, counted: true });
  if (verdict === 'hold') return withApplicant(o, { ...a, waiting: true });
  return a.waiting ? withApplicant(o, { ...a, waiting: false, declined: verdict === 'declined' }) : o;
}
