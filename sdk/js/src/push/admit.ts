// Lets the service worker add those who ask to join by the user's links (spec invitations.md, "While the page is closed").
// This is the only part of the worker that runs a group's machine and the desk of links, and it does so on a copy in memory.

import { anySignal, untilAborted } from '../util/abort.js';
import { equal } from '../util/bytes.js';
import type { Client } from '../client.js';
import { groupAddress, isSameRoster } from '../crypto/roster.js';
import { epoch, has, type State } from '../groups/machine/state.js';
import { parseGroupName } from '../groups/name.js';
import { Book } from '../links/book.js';
import { compareHere, Desk } from '../links/desk.js';
import { linkID } from '../links/format.js';
import { Passes } from '../links/passes.js';
import { applicantOf, isOpenWithoutApproval, mayAdmitUnattended, type Offer, offerName } from '../links/rules.js';
import type { Storage } from '../store/storage.js';
import { exclusively } from '../session/tabs.js';
import { type Admission, type Errand, keyTime, report } from './connect.js';
import { hintOf, type PushedRequest, type PushMessage } from './open.js';
import { Schedule } from './schedule.js';
import { fetchRoster } from './visit.js';
import { WorkerStorage } from './workerstorage.js';

/**
 * How long after a push the worker gives up, in ms. An admission takes about a dozen round trips, and several may wait for their
 * turn. A browser that ends the worker earlier does no harm.
 */
const workTime = 55_000;

/** The connections in a period, in all and for one link. Anybody can send a request with an unknown secret. */
const allowances = {
  knownLink: { all: 60, each: 40 },
  unknownLink: { all: 6, each: 3 },
};

/**
 * Returns the option `admit` of `connectWhenNeeded`. With it, somebody who opens one of the user's invitation links gets in
 * although no page is open, and `show` gets a `joinRequest` with `admitted`. The group must have a log or a document. The worker
 * refuses nobody: a request that needs approval, or is in doubt, waits for the page's `Links`.
 */
export function admitNewcomers(): Admission {
  return {
    async onPush({ request, options, identity, data, event }, errand): Promise<PushMessage | undefined> {
      if (request === undefined) return undefined;
      const answer = new Answer(errand, request);
      const lock = `pushschedule/${identity.key}/requests`;
      const work = exclusively(lock, () => answer.run(options.storage), workTime).catch(report);
      event.waitUntil(work);
      const { signal } = answer.admitted;
      await untilAborted(work, anySignal([signal, AbortSignal.timeout(keyTime)])).catch(() => undefined);
      if (answer.offer === undefined || answer.offer.revoked) return undefined;
      const { from, group, name } = request;
      return { kind: 'joinRequest', from, group, name, admitted: signal.aborted, count: hintOf(data).count };
    },
  };
}

/** The work on one request, as one more device of the identity. */
class Answer {
  /** The link that the request presents, once it has been found. */
  offer: Offer | undefined;
  /** Is aborted once the key is in the group. */
  readonly admitted = new AbortController();
  private readonly deadline = AbortSignal.timeout(workTime);

  constructor(private readonly errand: Errand, private readonly request: PushedRequest) {}

  async run(page: Storage): Promise<void> {
    const storage = await this.copyOf(page);
    await this.errand.withClient(storage, this.deadline, (client) => this.runWith(client));
  }

  /** Returns a storage that has, in memory, what the page knows of the group, the link, the records and others' cards. */
  private async copyOf(page: Storage): Promise<Storage> {
    const { self } = this.errand;
    const { group, secret } = this.request;
    const copy = new WorkerStorage(page);
    const prefixes = [
      `group/${self}/${group}`, `departures/${self}/${group}`, `record/${self}/`, `contact/${self}/`, `lasting/${self}/`,
    ];
    for (const prefix of prefixes) {
      for (const [name, value] of await page.list(prefix)) await copy.set(name, value);
    }
    // The mark keeps the book from taking a use that the record does not get, since this copy does not last.
    const name = offerName(self, linkID(secret));
    const offer = await page.get(name);
    if (offer !== undefined) await copy.set(name, { ...offer, copied: true });
    return copy;
  }

  private async runWith(client: Client): Promise<void> {
    const { errand, request } = this;
    const book = new Book(client, () => undefined, this.deadline);
    await client.recordTable.load();
    this.offer = await book.find(request);
    if (this.offer !== undefined && !isOpenWithoutApproval(this.offer, Date.now())) return;

    const schedule = await Schedule.load(errand.records, `${errand.self}/requests`, allowances);
    const known = { kind: 'knownLink', subject: linkID(request.secret) } as const;
    const isKnown = this.offer !== undefined ||
      schedule.recent().some(({ kind, subject }) => kind === known.kind && subject === known.subject);
    const isAllowed = await schedule.begin(isKnown ? known : { ...known, kind: 'unknownLink' });
    if (!isAllowed) return;

    client.connect().catch(() => undefined); // the work fails with the same error
    await client.recordTable.refresh();
    this.offer = await book.find(request);
    if (this.offer === undefined) return;
    if (!isKnown) await schedule.begin(known); // another device has made it, and more requests may follow
    await this.admit(client, book, this.offer);
  }

  private async admit(client: Client, book: Book, offer: Offer): Promise<void> {
    const { request } = this;
    const state = await this.fetchState(client);
    // The group's machine repairs rosters and tells members of changes by itself, so it runs only if the answer will be yes.
    const mayAdmit = mayAdmitUnattended(offer, state, request.from, client.groupKeys.login.now());
    if (!mayAdmit) return this.noteEarlierAnswer(book, state);
    await client.groupKeys.accepted.refresh(this.deadline);
    await client.groupKeys.find(parseGroupName(request.group));
    await compareHere(client, request.group);

    // The other links may only seem to have ended, so their passes are left alone.
    const passes = new Passes(client, { offers: async () => [(await book.find(request))!] });
    const desk = new Desk(client, book, passes, () => undefined, () => this.deliverLetters(client));
    await desk.admitUnattended(offer, request.from, request);
    await this.noteEarlierAnswer(book, desk.stateOf(request.group));
  }

  /** Waits for the invitation and the other members' letters, which no storage keeps. */
  private async deliverLetters(client: Client): Promise<void> {
    this.admitted.abort();
    await client.flush().catch(report);
  }

  /** Notes whether another device has admitted the key for this request. */
  private async noteEarlierAnswer(book: Book, state: State | undefined): Promise<void> {
    const { from, nonce } = this.request;
    const offer = await book.find(this.request);
    const applicant = offer && applicantOf(offer, from);
    if (has(state, from) && applicant?.counted && equal(applicant.nonce, nonce)) this.admitted.abort();
  }

  /** Returns the page's state with the relay's roster, or undefined if there is none, or this browser has seen a later one. */
  private async fetchState(client: Client): Promise<State | undefined> {
    const { groups } = this.errand;
    const { group } = this.request;
    const { owner, id } = parseGroupName(group);
    const address = await groupAddress(owner, id);
    const { roster, logKeys } = await client.logPort.retry((link) => fetchRoster(client, link, address, 'invitation'));
    if (roster === undefined || roster.epoch < epoch(await groups.state(group))) return undefined;
    const logs = (await groups.logs()).filter((log) => log.group === group);
    await groups.adopt(roster, logKeys, logs);
    const state = await groups.state(group);
    return isSameRoster(state?.roster, roster) ? state : undefined;
  }
}
