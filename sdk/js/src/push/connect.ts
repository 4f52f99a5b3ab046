// Lets the service worker connect briefly, so that notifications keep coming while no page is opened
// (spec push.md, "The service worker").

import { anySignal, untilAborted } from '../util/abort.js';
import { type Bytes, equal, fromBase64url, hex } from '../util/bytes.js';
import { aFlag, aFunction, anObject, aString, check, checkOptions, type Rule, withMethod } from '../util/check.js';
import { Client } from '../client.js';
import type { Key } from '../crypto/identity.js';
import { SottoError } from '../errors.js';
import { loadIdentity } from '../store/identitystore.js';
import { type Join, joinName } from '../links/rules.js';
import type { ClientOptions } from '../options.js';
import { Records } from '../store/records.js';
import type { Storage } from '../store/storage.js';
import { exclusively } from '../session/tabs.js';
import { decodeFrame, Type } from '../wire/frame.js';
import { FetchedGroups } from './fetched.js';
import { hintOf, openEntry, type PushData, type PushEntry, type PushMessage } from './open.js';
import { notify } from './page.js';
import { type PushRecord, recordName } from './record.js';
import { type Cause, Schedule } from './schedule.js';
import { permission, Subscriber } from './subscriber.js';
import { Visit } from './visit.js';
import type { PushNotification, ReceivedPush, WorkerConnection } from './worker.js';
import { WorkerStorage } from './workerstorage.js';

/** The options `relay`, `token`, `shareToken` and `WebSocket` should have the same values as in the page's client. */
export interface ConnectOptions extends Pick<ClientOptions, 'relay' | 'token' | 'shareToken' | 'WebSocket'> {
  /** As for the page's client, or a function that returns that. The relay that the page has selected is used. */
  url: ClientOptions['url'] | (() => Promise<ClientOptions['url']>);
  /** Returns the names of the feeds that notify in a group which the page has yet to join. Default: none. */
  logs?(group: string): string[] | Promise<string[]>;
  /**
   * Decides whether such a group notifies, unless the user has asked to join it by a link. Anybody can add the user to a
   * group, so use the rule of the page, which is still asked when it opens. `subscribed` names the groups that notify
   * already. Default: refuse all.
   */
  acceptGroup?(owner: Key, id: string, inviter: Key, subscribed: string[]): boolean | Promise<boolean>;
  /**
   * What is posted to a new group before the worker has subscribed causes no push. With this option, the worker shows the
   * latest entry for which it returns true. It is asked because the relay does not store which entries were quiet.
   * If it throws, the entry is not shown.
   */
  isLoud?(entry: PushEntry): boolean;
  /** Is shown if the push service has dropped the subscription, and the relay could not be given a new one. */
  stopped?: PushNotification;
  /** From `admitNewcomers`. Without it, requests to join by the user's links wait until the page is opened. */
  admit?: Admission;
}

/** What `admitNewcomers` returns. It is passed in, so that a worker without it does not load the code for links. */
export interface Admission {
  /** @internal Returns the message to show, if the push is a request to join by a known link. */
  onPush(push: ReceivedPush, errand: Errand): Promise<PushMessage | undefined>;
}

/** How long after an event the worker gives up connecting, in ms. Browsers end a worker after about 30 s. */
const workTime = 20_000;

/** How long a notification waits for its key, or for an admission. */
export const keyTime = 10_000;

/** The connections in a period, in all and for one subject. That is an entry's group, or the sender of a letter. */
const allowances = {
  entry: { all: 20, each: 6 },
  admission: { all: 6, each: 6 },
  invitation: { all: 6, each: 3 },
  check: { all: 3, each: 3 },
};

type Kind = keyof typeof allowances;

const defaultStopped: PushNotification = {
  title: 'Notifications have stopped',
  body: 'Open or reload the page to get them again.',
};

const aURL: Rule = {
  wanted: "the relay's URL, a list of relays, or a function that returns either",
  test: (value) => typeof value === 'string' || typeof value === 'function' || Array.isArray(value),
};

/**
 * Returns the option `connect` of `handlePush`. With it, the worker connects for a moment when the user has been added to a
 * group, when it lacks a group's key, and when the push service has dropped the subscription. It takes no letters, and
 * replaces no other session.
 */
export function connectWhenNeeded(options: ConnectOptions): WorkerConnection {
  checkOptions(options, {
    relay: aString, WebSocket: aFunction, logs: aFunction, acceptGroup: aFunction, isLoud: aFunction, stopped: anObject,
    shareToken: aFlag, admit: withMethod('onPush', 'from admitNewcomers'),
  });
  check('the option url', options.url, aURL);
  return {
    keyTime,
    async onPush(push) {
      const errand = new Errand(options, push);
      const message = await errand.afterPush(push);
      return (await options.admit?.onPush(push, errand)) ?? message;
    },
    async onSubscriptionChange(registration, handling) {
      const identity = await loadIdentity(handling.storage, handling.identityName);
      if (identity !== undefined) await new Errand(options, { registration, options: handling, identity }).resubscribe();
    },
  };
}

/** @internal */
type Surroundings = Pick<ReceivedPush, 'registration' | 'options' | 'identity'>;

/** A pushed entry, and the id of its log. */
interface Entry {
  log: Bytes;
  frame: Bytes;
}

/** @internal The answer to one event. */
export class Errand {
  readonly records: Storage;
  readonly groups: FetchedGroups;
  readonly self: Key;
  private readonly deadline = AbortSignal.timeout(workTime);

  constructor(private readonly options: ConnectOptions, private readonly around: Surroundings) {
    this.self = around.identity.key;
    this.records = new Records(around.options.storage, report);
    this.groups = new FetchedGroups(this.records, this.self);
  }

  /** Returns the push's message as soon as it can be opened, and does the rest in the background. */
  async afterPush(push: ReceivedPush): Promise<PushMessage | undefined> {
    const entry = push.message === undefined ? entryIn(push.data) : undefined;
    const open = async () => push.message ?? (entry && this.open(entry, push.data));
    const message = await open();
    const waiting = new AbortController();
    const work = this.inTurn(async () => {
      const isOpened = (await open()) !== undefined; // an earlier push may have fetched the key meanwhile
      if (isOpened) waiting.abort();
      await this.connectIfNeeded(push, isOpened ? undefined : entry, () => waiting.abort());
    });
    push.event.waitUntil(work.catch(report));
    if (message !== undefined || entry === undefined) return message;
    await untilAborted(work, anySignal([waiting.signal, AbortSignal.timeout(keyTime)])).catch(() => undefined);
    return open();
  }

  /** Gives the relay a new subscription, or tells the user that notifications have stopped. */
  async resubscribe(): Promise<void> {
    const record = await this.choice();
    if (record === undefined || (permission() ?? 'granted') !== 'granted') return;
    let isRenewed = false;
    // It does not wait for its turn, which could use up its only chance.
    await this.connected(async (visit, renew) => {
      await renew();
      isRenewed = true;
      await this.inTurn(() => this.followInvitations(visit)); // their pushes may have been lost
    }).catch(report);
    if (isRenewed) return;
    const { stopped = defaultStopped } = this.options;
    await notify(this.around.registration, { url: record.url, tag: 'sotto-stopped', ...stopped });
  }

  private async connectIfNeeded(push: ReceivedPush, unopened: Entry | undefined, onKeys: () => void): Promise<void> {
    const schedule = await Schedule.load(this.records, this.self, allowances);
    const cause = await this.causeOf(push, unopened, schedule);
    if (cause === undefined) return;
    const isAllowed = await schedule.begin(cause);
    if (!isAllowed) return;
    await this.connected(async (visit, renew) => {
      if (unopened !== undefined) await visit.fetchKeys(unopened.log);
      onKeys();
      await renew();
      await this.followInvitations(visit, push.invitation);
    });
    await schedule.complete();
  }

  private async causeOf(
    push: ReceivedPush, unopened: Entry | undefined, schedule: Schedule<Kind>,
  ): Promise<Cause<Kind> | undefined> {
    const { invitation, data } = push;
    const logs = (await this.choice())?.logs ?? [];
    if (unopened !== undefined && (this.options.logs !== undefined || logs.some(({ id }) => equal(id, unopened.log)))) {
      return { kind: 'entry', subject: hex(unopened.log.subarray(0, 16)) };
    }
    const mayFollow = await this.mayFollow();
    const fetched = await this.groups.logs();
    if (mayFollow && invitation !== undefined && !fetched.some(({ id }) => equal(id.subarray(0, 16), invitation.address))) {
      const isAnswer = (await this.joins()).some(({ terms }) => terms.maker === invitation.from);
      if (isAnswer || this.options.acceptGroup) return { kind: isAnswer ? 'admission' : 'invitation', subject: invitation.from };
    }
    const mayHideInvitation = mayFollow && (hintOf(data).count > 1 || (schedule.isIdle && (await this.getsOnlyLastPush())));
    return mayHideInvitation || schedule.isDue ? { kind: 'check', subject: '' } : undefined;
  }

  /** Reports whether the browser's push service is Mozilla's, which keeps only the last push while the browser is off. */
  private async getsOnlyLastPush(): Promise<boolean> {
    const subscription = await this.around.registration.pushManager.getSubscription();
    return /^https:\/\/([\w-]+\.)*push\.services\.mozilla\.com\//.test(subscription?.endpoint ?? '');
  }

  /** Reports whether the application could want the notifications of any new group. */
  private async mayFollow(): Promise<boolean> {
    return this.options.logs !== undefined && (this.options.acceptGroup !== undefined || (await this.joins()).length > 0);
  }

  private async followInvitations(visit: Visit, pushed?: ReceivedPush['invitation']): Promise<void> {
    if (await this.mayFollow()) await visit.followInvitations(pushed);
  }

  /** Calls f on a secondary session, and again whenever the connection is lost, until the deadline. */
  private async connected(f: (visit: Visit, renew: () => Promise<void>) => Promise<void>): Promise<void> {
    const { options, groups } = this;
    const requested = (await this.joins()).map(({ terms }) => terms.group);
    const announce = (message: PushMessage, tag: string) => this.announce(message, tag);
    const logNames = (group: string) => options.logs?.(group) ?? [];
    await this.withClient(new WorkerStorage(this.around.options.storage), this.deadline, (client) => {
      const subscriber = new Subscriber(client, this.around.registration);
      client.connect().catch(() => undefined); // the work fails with the same error
      return client.logPort.retry((link) => {
        const visit = new Visit({ client, link, subscriber, groups, requested, logNames, isLoud: options.isLoud, announce });
        return f(visit, () => subscriber.add([], link));
      });
    });
  }

  /** Calls f with a secondary client that has yet to connect, and closes that afterwards or at the deadline. */
  async withClient(storage: Storage, deadline: AbortSignal, f: (client: Client) => Promise<void>): Promise<void> {
    const client = await untilAborted(this.newClient(storage), deadline);
    client.on('error', report);
    try {
      await untilAborted(f(client), deadline);
    } catch (err) {
      if (!deadline.aborted) throw err;
      throw new SottoError('timeout', 'the relay has not answered; the next push or the page tries again');
    } finally {
      await client.close();
    }
  }

  private async newClient(storage: Storage): Promise<Client> {
    const { url, relay, token, shareToken, WebSocket } = this.options;
    return new Client({
      url: typeof url === 'function' ? await url() : url, relay, token, shareToken, WebSocket,
      identity: this.around.identity, storage, secondary: true, backoff: { max: 3000 },
      acceptGroup: async (owner, id, inviter) => {
        const subscribed = new Set((await this.choice())?.logs.map((log) => log.group));
        return this.options.acceptGroup?.(owner, id, inviter, [...subscribed]) ?? false;
      },
    });
  }

  /** Shows a message that has come without a push. */
  private async announce(message: PushMessage, tag: string): Promise<void> {
    const record = await this.choice();
    const shown = await this.around.options.show(message);
    await notify(this.around.registration, {
      ...shown, title: shown?.title || record?.title, url: shown?.url ?? record?.url, tag: shown?.tag ?? tag,
    });
  }

  /** Opens an entry with what the worker has fetched. */
  private async open({ log: id, frame }: Entry, data: PushData): Promise<PushMessage | undefined> {
    const log = (await this.groups.logs()).find((other) => equal(other.id, id));
    const state = log && (await this.groups.state(log.group));
    const message = state && (await openEntry(state, log, frame));
    return message && { ...message, count: hintOf(data).count };
  }

  private async choice(): Promise<PushRecord | undefined> {
    return (await this.records.get(recordName(this.self))) as PushRecord | undefined;
  }

  /** Returns this device's requests to join that still wait. */
  private async joins(): Promise<Join[]> {
    const stored = await this.records.list(joinName(this.self, ''));
    return stored.map(([, join]) => join as Join).filter((join) => join.refusal === undefined);
  }

  private inTurn(f: () => Promise<void>): Promise<void> {
    return exclusively(`pushschedule/${this.self}`, f, workTime);
  }
}

function entryIn(data: PushData): Entry | undefined {
  const frame = typeof data.frame === 'string' ? fromBase64url(data.frame) : undefined;
  if (frame === undefined) return undefined;
  try {
    const { type, payload } = decodeFrame(frame);
    return type === Type.append && payload.length > 32 ? { log: payload.slice(0, 32), frame } : undefined;
  } catch {
    return undefined;
  }
}

export function report(err: unknown): void {
  console.error("sotto: the service worker's connection:", err);
}
