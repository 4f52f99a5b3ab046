// Shares awareness states over blinded topics of a group (spec logs.md, "Yjs"). The documents of a client share its
// subscriptions and its publication rate, because a relay limits both for each connection.

import { applyAwarenessUpdate, Awareness, encodeAwarenessUpdate, outdatedTimeout, removeAwarenessStates } from 'y-protocols/awareness';
import type * as Y from 'yjs';
import { concat, hex, sha256, utf8 } from '../bytes.js';
import { check, optional, withMethod } from '../check.js';
import type { Client } from '../client.js';
import type { GroupKey } from '../crypto/group.js';
import { asError, type SottoError } from '../errors.js';
import type { Group } from '../groups/group.js';
import type { Publication } from '../publications.js';
import { Turns } from '../turns.js';

const subscribeDelay = 50; // ms, so that the documents that are opened together are read first
const maxRetryDelay = 30_000; // ms
/** A client with more open documents than this uses one wildcard for those of each group. */
const fewDocuments = 8;
const wildcard = 'yjs/+';

// At most 80 publications a second, of the 200 that a relay allows by default.
const roundInterval = 100; // ms
const roundSize = 8;
const maxUnconfirmed = 3 * roundSize;

type Timer = ReturnType<typeof setTimeout>;

/** Keeps a timer from holding a Node process open. */
function unref(timer: Timer): Timer {
  (timer as { unref?(): void }).unref?.();
  return timer;
}

/** Why a document publishes. A greeting is a request for states, an answer to one, or a farewell. */
type Reason = 'change' | 'greeting' | 'renewal';

/** Paces the publications of a client's documents. The reasons take turns, so that a cursor does not wait for idle documents. */
class Schedule {
  private readonly queues: Record<Reason, Set<Sharing>> = { change: new Set(), greeting: new Set(), renewal: new Set() };
  private running = false;
  private unconfirmed = 0;

  add(sharing: Sharing, reason: Reason): void {
    this.queues[reason].add(sharing);
    if (this.running) return;
    this.running = true;
    queueMicrotask(() => this.round());
  }

  remove(sharing: Sharing): void {
    for (const queue of Object.values(this.queues)) queue.delete(sharing);
  }

  private round(): void {
    const queues = Object.values(this.queues);
    const hasWork = (): boolean => queues.some((queue) => queue.size > 0);
    this.running = hasWork();
    if (!this.running) return;
    for (let turn = 0, sent = 0; hasWork() && sent < roundSize && this.unconfirmed < maxUnconfirmed; turn++) {
      const [next] = queues[turn % queues.length]!;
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
function subscriptionsOf(client: Client, handle: Group): Subscriptions {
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
class Subscriptions {
  private readonly routes = new Map<Sharing, Route>();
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
        for (const sharing of this.routes.keys()) sharing.onEnded();
      });
    });
  }

  add(sharing: Sharing): void {
    this.routes.set(sharing, {});
    this.common.documents++;
    this.updateAfter(subscribeDelay);
  }

  remove(sharing: Sharing): void {
    if (this.routes.delete(sharing)) this.common.documents--;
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
      for (const [sharing, route] of routes) {
        if (route.filter === filter || !this.routes.has(sharing) || !(isWide || route.topic === filter)) continue;
        route.filter = filter;
        sharing.onSubscribed(route.topic!);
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
    for (const [sharing, { topic, blinded }] of this.routes) if (topic === name || blinded?.includes(name)) sharing.receive(bytes);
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

/** Returns the clock of each client in an update, or undefined if it is malformed. */
function clocksIn(update: Uint8Array): Awareness['meta'] | undefined {
  const trial = { clientID: -1, states: new Map<number, unknown>(), meta: new Map() as Awareness['meta'], emit: (): void => undefined };
  try {
    applyAwarenessUpdate(trial as unknown as Awareness, update, null);
  } catch {
    return undefined;
  }
  const isValid = [...trial.states.values()].every((state) => typeof state === 'object') && [...trial.meta.values()].every(({ clock }) => clock < 2 ** 52);
  return isValid ? trial.meta : undefined;
}

/** The highest clock published under each document's id. A new Awareness counts from 0, which the others would ignore. */
const clocks = new WeakMap<Y.Doc, number>();

/** Shares one awareness for as long as its provider is connected and the client's membership lasts. */
class Sharing {
  private readonly schedule: Schedule;
  private topic: string | undefined; // set once the client has subscribed
  private asking = false; // the next publication asks the others for their states
  private farewell: Uint8Array | undefined;
  private hasPublished = false;
  private failing = false;
  private stopped = false;

  constructor(
    private readonly subscriptions: Subscriptions, readonly name: string, private readonly awareness: Awareness,
    readonly onError: (err: SottoError) => void, readonly onEnded: () => void,
  ) {
    this.schedule = subscriptions.common.schedule;
    awareness.on('change', this.onChange);
    awareness.on('update', this.onUpdate);
    subscriptions.add(this);
  }

  private readonly onChange = (changes: Record<string, number[]>): void => this.sendIfLocal(changes, 'change');

  private readonly onUpdate = (changes: Record<string, number[]>): void => this.sendIfLocal(changes, 'renewal');

  private sendIfLocal(changes: Record<string, number[]>, reason: Reason): void {
    if (Object.values(changes).flat().includes(this.awareness.clientID)) this.send(reason);
  }

  private send(reason: Reason): void {
    if (this.topic !== undefined && !this.stopped) this.schedule.add(this, reason);
  }

  onSubscribed(topic: string): void {
    this.topic = topic;
    this.ask();
  }

  ask(): void {
    this.asking = true;
    this.send('greeting');
  }

  /** Applies a publication, unless it is malformed or about the local state, as the relay's echo is. */
  receive(bytes: Uint8Array): void {
    const update = bytes.subarray(1);
    const { clientID, doc } = this.awareness;
    const found = clocksIn(update);
    if (found === undefined) return;
    const own = found.get(clientID);
    if (own !== undefined) return void clocks.set(doc, Math.max(own.clock, clocks.get(doc) ?? 0));
    if (bytes[0] === 1) this.send('greeting');
    try {
      applyAwarenessUpdate(this.awareness, update, this);
    } catch (err) {
      this.onError(asError(err)); // thrown by a listener
    }
  }

  /** Publishes the local state. Of several failures in a row, the first is reported. */
  async publish(): Promise<void> {
    const { client, group } = this.subscriptions;
    try {
      const body = concat(Uint8Array.of(this.asking ? 1 : 0), this.farewell ?? this.encode(this.awareness.getStates()));
      [this.asking, this.hasPublished] = [false, true];
      await client.publish(this.topic!, body, { group, names: 'blinded' });
      this.failing = false;
    } catch (err) {
      if (!this.failing && !this.stopped && client.logPort.stopped() === undefined) this.onError(asError(err));
      this.failing = true;
    }
  }

  /** Encodes the local state with a new clock, since others ignore one that they have seen. */
  private encode(states: Awareness['states']): Uint8Array {
    const { clientID, doc, meta } = this.awareness;
    const own = meta.get(clientID)!;
    own.clock = Math.max(own.clock, clocks.get(doc) ?? 0) + 1;
    clocks.set(doc, own.clock);
    return encodeAwarenessUpdate(this.awareness, [clientID], states);
  }

  /** Forgets the others' states. With `leaving`, it tells them to forget the local one. */
  stop(leaving: boolean): void {
    const { awareness } = this;
    awareness.off('change', this.onChange);
    awareness.off('update', this.onUpdate);
    this.subscriptions.remove(this);
    this.schedule.remove(this);
    if (leaving && this.hasPublished) {
      [this.asking, this.farewell] = [false, this.encode(new Map())];
      this.send('greeting');
    }
    this.stopped = true;
    removeAwarenessStates(awareness, [...awareness.getStates().keys()].filter((id) => id !== awareness.clientID), this);
  }
}

/** An Awareness that keeps its listeners when it is destroyed, and can be revived. */
class RevivableAwareness extends Awareness {
  private timer: Timer | undefined;
  private destroyed: { state: ReturnType<Awareness['getLocalState']> } | undefined;

  /** Unless it is shared, it runs no timer. */
  constructor(doc: Y.Doc, private readonly isShared: boolean) {
    super(doc);
    clearInterval(this['_checkInterval']); // the base class cannot start its timer again
    this.startTimer();
  }

  override destroy(): void {
    if (this.destroyed !== undefined) return;
    this.destroyed = { state: this.getLocalState() };
    clearInterval(this.timer);
    this.emit('destroy', [this]);
    this.setLocalState(null);
  }

  revive(): void {
    if (this.destroyed === undefined) return;
    const { state } = this.destroyed;
    this.destroyed = undefined;
    this.startTimer();
    this.setLocalState(this.getLocalState() ?? state);
  }

  private startTimer(): void {
    if (this.isShared) this.timer = unref(setInterval(() => this.renewAndExpire(), outdatedTimeout / 10));
  }

  private renewAndExpire(): void {
    const age = (id: number): number => Date.now() - (this.meta.get(id)?.lastUpdated ?? 0);
    const state = this.getLocalState();
    if (state !== null && age(this.clientID) >= outdatedTimeout / 2) this.setLocalState(state);
    removeAwarenessStates(this, [...this.states.keys()].filter((id) => id !== this.clientID && age(id) >= outdatedTimeout), 'timeout');
  }
}

/** A provider's awareness, which it shares while it is connected. */
export class SharedAwareness {
  readonly awareness: Awareness;
  private readonly own: RevivableAwareness | undefined;
  private signal: AbortSignal | undefined;
  private sharing: Sharing | undefined;

  constructor(
    private readonly client: Client, private readonly group: Group, private readonly name: string, doc: Y.Doc,
    private readonly option: Awareness | false | undefined, private readonly onError: (err: SottoError) => void,
  ) {
    if (option !== false) check('the option awareness', option, optional(withMethod('getStates', 'an Awareness, or false')));
    this.awareness = option || (this.own = new RevivableAwareness(doc, option !== false));
  }

  /** Shares it until the signal is aborted. It may follow `destroy`. */
  start(signal: AbortSignal): void {
    this.own?.revive();
    if (this.option === false) return;
    this.signal = signal;
    signal.addEventListener('abort', () => this.signal === signal && this.stop(true));
  }

  /** Called when the document has been read on a new connection, or read again. */
  connected(): void {
    if (this.signal === undefined || this.signal.aborted) return;
    if (this.sharing !== undefined) return this.sharing.ask();
    this.sharing = new Sharing(subscriptionsOf(this.client, this.group), this.name, this.awareness, this.onError, () => {
      this.disconnected();
      this.connected(); // waits for another invitation
    });
  }

  disconnected(): void {
    this.stop(false);
  }

  destroy(): void {
    this.signal = undefined;
    this.stop(true);
    this.own?.destroy();
  }

  private stop(leaving: boolean): void {
    const { sharing } = this;
    this.sharing = undefined;
    sharing?.stop(leaving);
  }
}
