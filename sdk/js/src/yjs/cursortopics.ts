// The blinded topics over which awareness is shared (spec yjs.md). The documents of a client share its
// subscriptions and its publication rate, because a relay limits both for each connection.

import { hex, sha256, utf8 } from '../util/bytes.js';
import type { Client } from '../client.js';
import type { GroupKey } from '../crypto/group.js';
import { asError, type SottoError } from '../errors.js';
import type { Group } from '../groups/group.js';
import type { Publication } from '../subscription/publications.js';
import { Turns } from '../util/turns.js';

const subscribeDelay = 50; // ms, so that the documents that are opened together are read first
const maxRetryDelay = 30_000; // ms
/** A client with more open documents than this uses one wildcard for those of each group. */
const fewDocuments = 8;
const wildcard = 'yjs/+';

// At most 80 publications a second, of the 200 that a relay allows by default.
const roundInterval = 100; // ms
const roundSize = 8;
const maxUnconfirmed = 3 * roundSize;

export type Timer = ReturnType<typeof setTimeout>;

/** Keeps a timer from holding a Node process open. */
export function unref(timer: Timer): Timer {
  (timer as { unref?(): void }).unref?.();
  return timer;
}

/** Why a document publishes. A greeting is a request for states, an answer to one, or a farewell. */
export type Reason = 'change' | 'greeting' | 'renewal';

/** An open document that shares its awareness. */
export interface Subscriber {
  readonly name: string;
  /** Does not reject. */
  publish(): Promise<void>;
  receive(bytes: Uint8Array): void;
  onSubscribed(topic: string): void;
  onError(err: SottoError): void;
  /** Called when the client's membership has ended. */
  onEnded(): void;
}

/** Paces the publications of a client's documents. The reasons take turns, so that a cursor does not wait for idle documents. */
export class Schedule {
  private readonly queues: Record<Reason, Set<Subscriber>> = { change: new Set(), greeting: new Set(), renewal: new Set() };
  private running = false;
  private unconfirmed = 0;
  private turn = 0; // outlasts a round, which may have room for only one publication

  add(subscriber: Subscriber, reason: Reason): void {
    this.queues[reason].add(subscriber);
    if (this.running) return;
    this.running = true;
    queueMicrotask(() => this.round());
  }

  remove(subscriber: Subscriber): void {
    for (const queue of Object.values(this.queues)) queue.delete(subscriber);
  }

  private round(): void {
    const queues = Object.values(this.queues);
    const hasWork = (): boolean => queues.some((queue) => queue.size > 0);
    this.running = hasWork();
    if (!this.running) return;
    for (let sent = 0; hasWork() && sent < roundSize && this.unconfirmed < maxUnconfirmed; this.turn++) {
      const [next] = queues[this.turn % queues.length]!;
      if (next === undefined) continue;
      this.remove(next);
      sent++;
      this.unconfirmed++;
      void next.publish().finally(() => this.unconfirmed--);
    }
    unref(setTimeout(() => this.round(), roundInterval));
  }
}

/** What the documents of one client have in common. */
interface Common {
  schedule: Schedule;
  documents: number;
  groups: WeakMap<Group, Subscriptions>;
}

const clients = new WeakMap<Client, Common>();

/** Returns the subscriptions for the client's present membership in a group. The given handle may have ended. */
export function subscriptionsOf(client: Client, handle: Group): Subscriptions {
  if (!clients.has(client)) clients.set(client, { schedule: new Schedule(), documents: 0, groups: new WeakMap() });
  const [common, group] = [clients.get(client)!, client.group(handle.name)];
  if (!common.groups.has(group)) common.groups.set(group, new Subscriptions(client, group, common));
  return common.groups.get(group)!;
}

/** How publications reach one document. */
interface Route {
  topic?: string;
  /** The filter of the subscription that covers the topic, once the relay has confirmed it. */
  filter?: string;
  /** The topic as a wildcard reports it, under each of the group's keys. */
  blinded?: string[];
}

/** Keeps a client subscribed to the topics of its open documents in one group, until its membership ends. */
export class Subscriptions {
  private readonly routes = new Map<Subscriber, Route>();
  private readonly active = new Map<string, () => Promise<void>>(); // the function that unsubscribes, by filter
  private readonly turns = new Turns();
  private keys: GroupKey[] = []; // those of Route.blinded
  private timer: Timer | undefined;
  private failures = 0;

  constructor(readonly client: Client, readonly group: Group, readonly common: Common) {
    const off = client.on('group', (changed) => changed === group && this.updateAfter(subscribeDelay));
    group.ending.addEventListener('abort', () => {
      off();
      this.keepOnly(new Set()); // otherwise the client reports each subscription as an error
      queueMicrotask(() => { // by then the client has dropped the handle
        for (const subscriber of this.routes.keys()) subscriber.onEnded();
      });
    });
  }

  add(subscriber: Subscriber): void {
    this.routes.set(subscriber, {});
    this.common.documents++;
    this.updateAfter(subscribeDelay);
  }

  remove(subscriber: Subscriber): void {
    if (this.routes.delete(subscriber)) this.common.documents--;
    this.updateAfter(subscribeDelay);
  }

  /** Schedules an update, unless one is due. It replaces a pending retry. */
  private updateAfter(ms: number): void {
    if (this.timer !== undefined && this.failures === 0) return;
    clearTimeout(this.timer);
    this.timer = unref(setTimeout(() => {
      this.timer = undefined;
      this.turns.run('update', () => this.update()).catch((err: unknown) => this.fail(asError(err)));
    }, ms));
  }

  /** Brings the subscriptions in line with the open documents. */
  private async update(): Promise<void> {
    const { client, group } = this;
    if (group.epoch === 0) return; // the event `group` reports the key
    const routes = [...this.routes];
    const topics = new Set(await Promise.all(routes.map(async ([{ name }, route]) => (route.topic ??= `yjs/${hex(await sha256(utf8(name)))}`))));
    const isWide = topics.size > 1 && (this.common.documents > fewDocuments || this.active.has(wildcard) || this.failures > 0);
    const filters = isWide ? new Set([wildcard]) : topics;
    this.keepOnly(filters); // first, in case the relay has no room for more
    for (const filter of filters) {
      if (!this.active.has(filter)) {
        const receive = (p: Publication): Promise<void> => this.turns.run('receive', () => this.receive(p, filter));
        this.active.set(filter, await client.subscribe(filter, receive, { group, names: 'blinded' }));
      }
      for (const [subscriber, route] of routes) {
        if (route.filter === filter || !this.routes.has(subscriber) || !(isWide || route.topic === filter)) continue;
        route.filter = filter;
        subscriber.onSubscribed(route.topic!);
      }
    }
    this.failures = 0;
  }

  private keepOnly(filters: Set<string>): void {
    for (const [filter, unsubscribe] of this.active) {
      if (filters.has(filter)) continue;
      this.active.delete(filter);
      unsubscribe().catch(() => undefined);
      for (const route of this.routes.values()) if (route.filter === filter) route.filter = undefined;
    }
  }

  private fail(err: SottoError): void {
    if (this.client.logPort.stopped() !== undefined || this.group.ending.aborted) return;
    const waiting = [...this.routes].find(([, route]) => route.filter === undefined)?.[0];
    if (this.failures === 0) waiting?.onError(err);
    this.updateAfter(Math.min(1000 * 2 ** this.failures++, maxRetryDelay));
  }

  private async receive({ name, bytes }: Publication, filter: string): Promise<void> {
    if (filter === wildcard) await this.blindTopics();
    for (const [subscriber, { topic, blinded }] of this.routes) if (topic === name || blinded?.includes(name)) subscriber.receive(bytes);
  }

  /** Computes the blinded names that are missing, or all of them if the group has a new key. */
  private async blindTopics(): Promise<void> {
    const keys = this.group.usableKeys();
    const hasNewKey = keys.some((key) => !this.keys.some((known) => known.equals(key)));
    this.keys = keys;
    const outdated = [...this.routes.values()].filter(({ topic, blinded }) => topic !== undefined && (hasNewKey || blinded === undefined));
    await Promise.all(outdated.map(async (route) => {
      route.blinded = await Promise.all(keys.map((key) => key.blind(route.topic!, 'blinded', false)));
    }));
  }
}
