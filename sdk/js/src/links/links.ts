// Invitation links, as the application uses them.

import { type Bytes, hex, utf8 } from '../util/bytes.js';
import { aBoolean, aGroup, aSignal, aString, check, checkOptions, type Rule, withMethod } from '../util/check.js';
import type { Client } from '../client.js';
import { isWellFormed } from '../crypto/content.js';
import type { Key } from '../crypto/identity.js';
import { groupAddress } from '../crypto/roster.js';
import { malformed, SottoError, withUnknownOutcome } from '../errors.js';
import { Emitter } from '../util/events.js';
import type { Group } from '../groups/group.js';
import { groupError } from '../groups/machine/errors.js';
import { day, epoch, errorOf, has, isAdmin } from '../groups/machine/state.js';
import { parseGroupName } from '../groups/name.js';
import type { Delivery } from '../inbound/inbox.js';
import { readKey, readURL } from '../util/input.js';
import { sleep } from '../util/timers.js';
import { tabChannel } from '../session/tabs.js';
import { Turns } from '../util/turns.js';
import { whyUnavailable } from '../session/unsupported.js';
import { Book } from './book.js';
import { type Arrival, compareHere, Desk, InDoubt, LacksGroup, requestOf } from './desk.js';
import { decodeLink, decodeLinkLetter, isRelayURL, type Link, type LinkLetter, linkOf, withSecret } from './format.js';
import { InboxPass, NotPrimary } from './inboxpass.js';
import { Joiner, type PendingJoin } from './joiner.js';
import { isAdmittedSince, Passes } from './passes.js';
import { idOf } from './record.js';
import { refusalsName } from './refusals.js';
import {
  type Applicant, isKnownToHaveEnded, JoinError, type JoinRequest, type Offer, type Refusal, type StoredOffer, termsOf, used,
} from './rules.js';
import { maxLetters, OpenLetter, Unsettled } from './unsettled.js';

/** The terms of a link. By default it admits one key within 7 days. */
export interface LinkOptions {
  /** The group's name for the newcomer, in at most 255 bytes. */
  name?: string;
  /** In ms, and at most 365 days. */
  lifetime?: number;
  /** How many keys may join, at most 1,000. */
  uses?: number;
  /** Requests wait for `approve`. */
  approval?: boolean;
  /** The URL at which newcomers reach the relay. Default: the client's. Its user and query are left out. */
  relay?: string;
  /** The URL that the link opens, without a fragment. Default: the relay's demo. */
  page?: string;
  signal?: AbortSignal;
}

/** A link that this identity has made, as far as the client knows. */
export interface LinkStatus {
  link: Link;
  uses: number;
  used: number;
  /** Those whom the link has added, through any device or service worker. They may have left since. */
  admitted: JoinRequest[];
  status: 'open' | 'used-up' | 'expired' | 'revoked';
  /** The relay has the link in the identity's records, so that all its devices can answer it. */
  shared: boolean;
}

export interface LinkEvents {
  /** A request has begun to wait for approval. Only the tab that receives letters emits it. */
  request: JoinRequest;
  /** This client has added somebody who had one of its links. */
  admitted: JoinRequest;
  /** A group that this identity has asked to join has arrived. */
  joined: Group;
  /** A request of this identity has failed with `error`. It stays in `pending` until it is cancelled. */
  refused: PendingJoin;
  /** What `list`, `requests` or `pending` return may have changed, also through another tab or device. */
  change: undefined;
  /** A listener has failed. It is also an `error` event of the client. */
  error: Error;
}

/** How long a request waits for a departure that may be behind it in the inbox, or that another device has yet to write. */
const departureWait = 3000;

/** How many letters about links may wait in the relay's window. */
const windowShare = 64;

const aName: Rule = { wanted: 'a well-formed string of at most 255 bytes', test: (v) => typeof v === 'string' && isWellFormed(v) && utf8(v).length <= 255 };
const aLifetime: Rule = { wanted: 'a positive number of ms, and at most 365 days', test: (v) => typeof v === 'number' && v > 0 && v <= 365 * day };
const aCount: Rule = { wanted: 'an integer from 1 to 1,000', test: (v) => Number.isInteger(v) && (v as number) >= 1 && (v as number) <= 1000 };
const aPage: Rule = { wanted: 'an absolute URL without a fragment', test: (v) => typeof v === 'string' && URL.canParse(v) && !/[#\s]/.test(v) };

const linksOf = new WeakMap<Client, Links>();

const noRequest = (): SottoError => new SottoError('not-found', 'no request of that key waits for approval; links.requests lists them');

/**
 * A client's invitation links, and its requests to join by those of others. Make one for each client, before `connect`
 * and at every start, since it answers and repeats requests in the background. Both are kept in the client's storage,
 * so neither side has to be online when the other is. Links are also kept in the identity's records, for its other devices.
 * A second `new Links(client)` returns the object that the first call has made.
 */
export class Links extends Emitter<LinkEvents> {
  private readonly book!: Book;
  private readonly desk!: Desk;
  private readonly joiner!: Joiner;
  private readonly passes!: Passes;
  private readonly inboxPass!: InboxPass;
  private readonly unsettled = new Unsettled();
  private openLetters = 0;
  private readonly turns = new Turns();
  private readonly stopped = new AbortController();

  constructor(private readonly client: Client) {
    super();
    check('the client', client?.logPort, withMethod('retry', 'a Client'));
    if (linksOf.has(client)) return linksOf.get(client)!; // a framework may run an initializer twice
    linksOf.set(client, this);
    let channel = tabChannel(`link/${client.key}/`);
    const change = (): void => {
      channel?.postMessage(null);
      this.emit('change', undefined);
    };
    this.book = new Book(client, change, this.stopped.signal);
    this.passes = new Passes(client, this.book);
    this.inboxPass = new InboxPass(client, this.stopped.signal);
    this.desk = new Desk(client, this.book, this.passes, (r, admitted) => this.emit(admitted ? 'admitted' : 'request', r));
    this.joiner = new Joiner(client, { change, joined: (group) => this.emit('joined', group), refused: (join) => this.emit('refused', join) });
    const { patience } = client.logPort;
    const report = (err: unknown): void => client.groupKeys.report(err);
    // The login waits for the first review, but not for its repeats.
    const reviewAgain = (): void => void patience.repeat(() => this.joiner.review()).catch(report);
    const review = (): Promise<void> => this.joiner.review().catch(reviewAgain);
    channel?.addEventListener('message', () => void review().then(() => this.emit('change', undefined)));
    this.on('error', report);
    client.on('connected', review);
    const share = (): void => this.book.inBackground(() => this.book.share().then(() => this.passes.sync()));
    client.on('connected', share);
    if (client.connected) share();
    this.on('change', () => this.book.inBackground(() => this.passes.sync()));
    client.on('group', review);
    client.recordTable.onChange((name) => {
      if (name === refusalsName) void review();
    });
    client.on('groupMembers', (group) => {
      if (this.joiner.wants(group.name)) void review(); // the roster may arrive after the key
    });
    for (const event of ['groupMembers', 'groupRemoved'] as const) client.on(event, () => this.emit('change', undefined));
    client.on('disconnected', ({ error, retryIn }) => {
      this.joiner.wake();
      if (retryIn !== undefined) return;
      this.stopped.abort(error);
      channel?.close();
      channel = undefined;
    });
    client.useLinks({
      loaded: review(), wants: (group) => this.joiner.wants(group), wanted: () => this.joiner.wanted(),
      receive: (delivery, data) => this.receive(delivery, data),
      listed: (group, listedIn) => {
        this.joiner.listedIn.set(group, listedIn);
        if (this.joiner.wants(group)) void review();
      },
      left: (...args) => this.left(...args),
      departed: (group, from, to) => this.book.takeOwnDeparture(group, from, to),
    });
  }

  /**
   * Makes a link, and waits for the relay. It rejects with `denied` unless this client is the owner or an admin. Removing any
   * member ends all earlier links of the group, and so does the maker's demotion. A member's own leaving does not.
   * At a private relay, the link admits its holder too, unless `whyNoPass` gives a reason.
   */
  async create(group: Group, options: LinkOptions = {}): Promise<Link> {
    check('the group', group, aGroup);
    checkOptions(options, { name: aName, lifetime: aLifetime, uses: aCount, approval: aBoolean, relay: aString, page: aPage, signal: aSignal });
    const { client } = this;
    const relay = readURL(options.relay ?? client.server.url).replace(/\?.*/s, '').replace(/\/\/[^/]*@/, '//'); // the rest may hold a token
    if (!isRelayURL(relay)) throw malformed("the relay's URL in a link must have at most 255 ASCII characters; set the option relay");
    const state = await compareHere(client, group.name, options.signal);
    const err = errorOf(state) ?? (isAdmin(state, client.key) ? undefined : groupError('notOwner'));
    if (err !== undefined) throw err;
    const relayKey = await client.logPort.retry(async (link) => link.relay, options.signal);
    if (relayKey === undefined) throw new SottoError('legacy-session', 'the relay supports only handshake v1, which carries no invitations; use a sotto relay');
    const expires = Math.ceil((client.groupKeys.login.now() + (options.lifetime ?? 7 * day)) / 1000) * 1000;
    const terms = withSecret({
      name: options.name ?? '', group: group.name, relay, relayKey, maker: client.key, expires: new Date(expires),
      approval: options.approval ?? false,
    });
    const offer: StoredOffer = {
      version: 1, terms: { ...terms, expires },
      page: options.page ?? undefined, uses: options.uses ?? 1, epoch: epoch(state), admins: state!.roster?.admins.serial ?? 0, revoked: false, applicants: [],
    };
    await this.book.save(offer, []);
    try {
      await this.book.share(options.signal);
      await this.passes.sync(options.signal);
    } catch (failure) {
      throw options.signal?.aborted ? failure : withUnknownOutcome(failure, 'the link is stored; look for it in the list');
    }
    return linkOf(termsOf(offer), offer.page);
  }

  /**
   * Asks a private relay why a new link would not admit a newcomer who has no token. The result is undefined if it would (see
   * `passOf`), and also at a public relay. The reason is text from the relay, so do not trust it.
   */
  async whyNoPass(signal?: AbortSignal): Promise<string | undefined> {
    return whyUnavailable(await this.client.requests.ask('capabilities', {}, signal), 'passes') || undefined;
  }

  /** Returns the links that this identity has made for a group, in the order of their expiry. Each is forgotten 30 days after that. */
  async list(group: Group): Promise<LinkStatus[]> {
    const offers = await this.offersOf(group);
    const state = this.desk.stateOf(group.name);
    const statusOf = (o: Offer): LinkStatus['status'] => {
      if (isKnownToHaveEnded(o, state)) return 'revoked';
      if (this.client.groupKeys.login.now() > o.terms.expires) return 'expired';
      return used(o) >= o.uses ? 'used-up' : 'open';
    };
    return offers.map((o) => ({
      link: linkOf(termsOf(o), o.page), uses: o.uses, used: used(o), status: statusOf(o), shared: o.shared,
      admitted: o.applicants.filter((a) => a.rested > 0).map((a) => requestOf(o, a)),
    }));
  }

  /**
   * Ends the link with an id. Those who have joined stay, and those who wait for approval are refused. If other devices have
   * the link, it waits for the relay.
   */
  async revoke(group: Group, id: string): Promise<void> {
    const offer = (await this.offersOf(group)).find((o) => idOf(o) === id);
    if (offer === undefined) throw new SottoError('not-found', 'this identity has made no link with that id for the group; links.list has them');
    await this.desk.revoke(offer);
  }

  /** Returns the requests that wait for this identity's approval, in a group or in all, the oldest first. A link holds up to 256. */
  async requests(group?: Group): Promise<JoinRequest[]> {
    const all: JoinRequest[] = [];
    const offers = await (group === undefined ? this.book.currentOffers() : this.offersOf(group));
    const membersMayWait = this.client.links.link?.offers('guests') === true; // to be let into the relay
    for (const o of offers) {
      const state = this.desk.stateOf(o.terms.group);
      if (isKnownToHaveEnded(o, state)) continue;
      const isOutside = (a: Applicant): boolean => !has(state, a.key) || (membersMayWait && !isAdmittedSince(offers, o, a));
      all.push(...o.applicants.filter((a) => a.waiting && isOutside(a)).map((a) => requestOf(o, a)));
    }
    all.sort((a, b) => a.time.getTime() - b.time.getTime());
    return all;
  }

  /** Adds a key whose request waits. If the link has ended or is used up by now, or the group is full, it refuses the request, and rejects with that JoinError. */
  async approve(group: Group, key: Key): Promise<void> {
    check('the group', group, aGroup);
    const newcomer = readKey(key);
    await compareHere(this.client, group.name);
    await this.awaitLeavings();
    const offers = await this.offersOf(group);
    let refusal: Refusal | undefined;
    for (const offer of offers) { // under another link, the key may fare better
      const verdict = await this.desk.settle(offer, newcomer, 'admit');
      if (verdict === 'admit') return;
      refusal = (verdict as Refusal | undefined) ?? refusal;
    }
    throw refusal ? new JoinError(refusal) : noRequest();
  }

  /** Refuses a request that waits. The key cannot use that link again. */
  async decline(group: Group, key: Key): Promise<void> {
    const [offers, newcomer] = [await this.offersOf(group), readKey(key)];
    if (!(await Promise.all(offers.map((offer) => this.desk.settle(offer, newcomer, 'declined')))).includes('declined')) throw noRequest();
  }

  /**
   * Asks a link's maker to add this client, which then accepts the group without `acceptGroup`. The option `name` tells the
   * maker who asks. It waits for the relay, but not for the maker, and replaces any earlier request for the group. A member
   * sends nothing. It rejects with `not-here` if the link is for another relay, and with a JoinError if it has expired.
   */
  async join(link: Link | string, options: { name?: string; signal?: AbortSignal } = {}): Promise<PendingJoin> {
    const text = typeof link === 'string' ? link : link?.url;
    check('the link', text, { ...aString, wanted: 'a string, or a Link from parseLink' });
    checkOptions(options, { name: aName, signal: aSignal });
    return this.joiner.begin(decodeLink(text), options.name ?? '', options.signal);
  }

  /** Returns this identity's requests that wait, and those that were refused and have not been cancelled. */
  pending(): Promise<PendingJoin[]> {
    return this.joiner.list();
  }

  /**
   * Returns by when a link's maker must come online to get a request. It waits for a connection. A later answer is possible
   * if the maker has seen the request by then, or if this client is online to repeat it before the link expires.
   */
  deadline(request: PendingJoin): Promise<Date> {
    return this.joiner.deadline(request);
  }

  private offersOf(group: Group): Promise<Offer[]> {
    check('the group', group, aGroup);
    return this.book.currentOffers(group.name);
  }

  /** Waits until the "leave" signals in the inbox have been handled, if this session reads the inbox. */
  private async awaitLeavings(): Promise<void> {
    if (this.client.groupKeys.options.isWorker) return;
    await this.inboxPass.pass().catch((err: unknown) => {
      if (!(err instanceof NotPrimary)) throw err;
    });
    await this.turns.run('', async () => undefined);
  }

  private async left(from: Key, address: Bytes, leftIn: number, id: Bytes): Promise<void> {
    const withdrawn = this.unsettled.leave(from, address, leftIn, id);
    if (withdrawn === undefined) return;
    const record = (): Promise<void> => this.desk.withdraw(from, address, withdrawn.map((l) => l.letter));
    await Promise.all([...withdrawn.map((l) => l.acknowledge()), this.turns.run('', record)]);
  }

  /** Handles letters in order. One that keeps failing stays at the relay for the next login. */
  private async receive(delivery: Delivery, data: Bytes): Promise<void> {
    const from = hex(delivery.frame.sender);
    let letter: LinkLetter;
    try {
      letter = decodeLinkLetter(data);
    } catch (err) {
      this.client.groupKeys.report(err);
      return delivery.settle('discard');
    }
    if (this.inboxPass.takeMarker(from, letter)) return;
    const open = new OpenLetter(delivery, letter);
    const { owner, id } = parseGroupName(letter.group);
    const forget = letter.kind === 'request' ? this.unsettled.add(from, await groupAddress(owner, id), open) : undefined;
    if (this.openLetters >= maxLetters) return open.skip();
    const isBeyondShare = this.openLetters >= windowShare && !this.client.groupKeys.options.isWorker;
    if (isBeyondShare) await open.skip(); // the letter is still handled, but must not keep the rest of the inbox from arriving
    const settled = this.settle(from, letter, open, forget);
    delivery.proceed?.();
    if (isBeyondShare) settled.catch((err: unknown) => this.client.groupKeys.report(err));
    else await settled;
  }

  private async settle(from: Key, letter: LinkLetter, open: OpenLetter, forget?: () => void): Promise<void> {
    const { frame } = open.delivery;
    const arrival = { frame, isVoid: () => open.isSettled, needsPass: this.inboxPass.note(frame) };
    this.openLetters++;
    try {
      await this.client.logPort.patience.repeatLetter(() => this.handle(from, letter, arrival));
    } catch (err) {
      if (!(err instanceof LacksGroup)) this.client.groupKeys.report(err);
      return await open.skip();
    } finally {
      this.openLetters--;
    }
    forget?.();
    await open.acknowledge();
  }

  private async handle(from: Key, letter: LinkLetter, arrival: Arrival): Promise<void> {
    if (letter.kind === 'refusal') return this.turns.run('', () => this.joiner.takeRefusal(from, letter));
    if (letter.kind === 'departure') {
      await this.book.lookUp();
      return this.turns.run('', () => this.desk.takeDeparture(from, letter));
    }
    // During a pass, requests wait in their order. Other letters go ahead, because they could otherwise fill the relay's window.
    const take = (isSecondTry: boolean) => this.turns.run('requests', async () => {
      for (;;) {
        const result = await this.turns.run('', () => this.desk.takeRequest(from, letter, arrival, isSecondTry));
        if (result !== 'needsPass') return result;
        await this.inboxPass.pass();
      }
    });
    try {
      if ((await take(false)) === 'done') return;
      await this.book.lookUp();
      await take(false);
    } catch (err) {
      if (!(err instanceof InDoubt)) throw err;
      await sleep(departureWait, this.stopped.signal);
      await take(true);
    }
  }
}
