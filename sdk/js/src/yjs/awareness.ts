import { applyAwarenessUpdate, Awareness, encodeAwarenessUpdate, outdatedTimeout, removeAwarenessStates } from 'y-protocols/awareness';
import type * as Y from 'yjs';
import { concat } from '../util/bytes.js';
import { check, optional, withMethod } from '../util/check.js';
import type { Client } from '../client.js';
import { asError, type SottoError } from '../errors.js';
import type { Group } from '../groups/group.js';
import { type Reason, type Schedule, type Subscriber, type Subscriptions, subscriptionsOf, type Timer, unref } from './cursortopics.js';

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
class Sharing implements Subscriber {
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
