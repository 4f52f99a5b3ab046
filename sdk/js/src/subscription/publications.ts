// Topics and rooms: what is published, and who listens. Both are joined again after
// each login, and what was missed meanwhile is told as a gap.

import { type Bytes, fromUTF8, hex } from '../util/bytes.js';
import { bytesOf } from '../util/check.js';
import { epochOf, type Names } from '../crypto/group.js';
import type { Key } from '../crypto/identity.js';
import { verify } from '../crypto/verify.js';
import { asError, malformed, SottoError } from '../errors.js';
import type { Off } from '../util/events.js';
import { matches, sharesGap } from './filters.js';
import { type Group, notAMember } from '../groups/group.js';
import { HeldPublications } from '../groups/held.js';
import { ValueKeeper } from '../groups/keeper.js';
import { admits, has, hasEnded, knowsMembers, latest } from '../groups/machine/state.js';
import type { Answer, Ask, Requests } from '../session/requests.js';
import { KnownValues } from './retained.js';
import { type RoomEvents, Roster } from './roster.js';
import type { Sender } from '../outbox/sender.js';
import { Turns } from '../util/turns.js';
import { Flag, type Frame, Type } from '../wire/frame.js';
import { decodePublication, frameToSign } from '../wire/payload.js';
import type { Gate } from '../work.js';

/**
 * How publications are protected. They are always signed. With `clear`, relays can read them.
 * With `group`, they are sealed for its members, and `names` (default `clear`) controls what
 * relays learn about topic names.
 *
 * With `group`, incoming publications that are not sealed for it are dropped, except for empty
 * ones on topics, which clear retained values. Those, and publications under older keys, are accepted
 * only from current members. A member that does not know the `members` accepts them from anyone.
 */
export type GroupOption = { group: Group; names?: Names; clear?: false } | { clear: true; group?: undefined };

/** A message from a topic or room, with a verified signature. */
export interface Publication {
  /** The topic or room. For a blinded topic matched by a wildcard, this is the blinded name. */
  name: string;
  from: Key;
  id: string; // hex
  bytes: Bytes;
  /** The content as text, with invalid UTF-8 replaced by U+FFFD. */
  text: string;
  /** Whether this is a retained value, replayed on subscribing or after a gap. */
  retained: boolean;
}

/** The subscription or room in which publications may have been missed. */
export interface Gap {
  topic?: string; // the filter
  room?: string;
}

type Listener = (p: Publication) => void;

/** A publication whose signature has been verified. */
interface Arrival {
  name: string; // as relays see it
  shown: string;
  from: Key;
  id: string;
  content: Bytes;
  retained: boolean;
  /** An empty publication to a topic clears its retained value, and is not sealed. Rooms retain nothing. */
  clears: boolean;
}

/** Whom a publication is for. */
interface Target {
  f: Listener;
  how: GroupOption;
  held: HeldPublications<Arrival>;
  /** Unset in a room. */
  values?: KnownValues;
}

/** One call of `subscribe`. */
interface Subscriber extends Target {
  asked: string; // the filter as the application has it
  filter: string; // as relays see it in the current epoch
  /** Set on the copies that listen under the blinded names of older keys. */
  original?: Subscriber;
  /** Set on those that the application has not asked for. They give way to its subscriptions. */
  spare?: true;
}

interface Subscription {
  shown: string; // the filter as the application has it
  listeners: Set<Subscriber>;
  confirmed: boolean; // by this relay or an earlier one
}

/** A room that was joined. */
export interface Room {
  readonly name: string;
  /** The number of members, including this client and invisible ones. */
  readonly members: number;
  /** Sends to all others who are in the room, and waits for the relay's receipt. */
  send(body: string | Uint8Array): Promise<void>;
  leave(): Promise<void>;
}

/** A room with its presence. It keeps the last known state while there is no connection. */
export interface JoinedRoom extends Room {
  /** The keys of the visible members in ascending order, at most 1,000. */
  readonly present: Key[];
  /** Adds a listener for the current state and later changes, until `leave`, and returns a function that removes it. */
  on<K extends keyof RoomEvents>(name: K, f: (value: RoomEvents[K]) => unknown): Off;
}

/** One call of `join`. */
interface Joined extends Target {
  roster: Roster;
}

/** The client's place in a room. */
interface Seat {
  joins: Set<Joined>;
  isRestoring?: boolean;
  confirmed: boolean; // by this relay or an earlier one
}

export interface PublicationsOptions {
  self: Key;
  requests: Requests;
  handlers: Gate;
  publish: Sender['publish'];
  /** Called before a value is retained under a blinded name. */
  retains(group: Group, name: string): Promise<void>;
  /** Reports whether a group's publications must wait for a comparison of rosters. */
  isHolding(group: Group): boolean;
  /** Resolves when a publication for the group may be sealed. */
  awaitKey(group: Group): Promise<void>;
  /** Called when somebody has published under a key that this client lacks. */
  onLaterKey(group: Group): void;
  /** Called when a member has published under an older key. */
  onOlderKey(group: Group, writer: Key): void;
  onGap(gap: Gap): void;
  onError(err: SottoError): void;
}

export class Publications {
  private readonly topics = new Map<string, Subscription>(); // by filter, as relays see it
  private readonly rooms = new Map<string, Seat>();
  private readonly turns = new Turns(); // keeps publications in order while held ones are released
  private readonly keeper: ValueKeeper;
  private hadSpares = false;
  private crowded = false; // the relay has refused a subscription for lack of room

  constructor(private readonly options: PublicationsOptions) {
    this.keeper = new ValueKeeper({
      knowsMembers: (group) => knowsMembers(group.state, options.self),
      watch: (topic, on) => this.watch(topic, on),
      restore: (topic, content, isWanted) => void options.publish(Type.publish, Flag.retain, async () => {
        if (!isWanted()) throw new SottoError('cancelled', 'the value was replaced');
        return [topic, content];
      }).catch(() => undefined), // the next publication of a non-member leads to another attempt
    });
  }

  /** Calls f for what is published to the topics of a filter, once the relay has agreed. */
  async subscribe(shown: string, f: Listener, how: GroupOption, signal?: AbortSignal): Promise<() => Promise<void>> {
    const epoch = how.group?.epoch;
    const filter = await wireName(shown, how, true);
    const subscriber = { f, how, held: this.hold({ topic: shown }), values: new KnownValues(), asked: shown, filter };
    if (how.group?.epoch !== epoch) return this.subscribe(shown, f, how, signal);
    const subscription = this.attach(subscriber);
    try {
      await this.ask(subscriber.filter, signal);
      subscription.confirmed = true;
    } catch (err) {
      // Who has given up may have asked already.
      if (this.end(subscriber) && signal?.aborted) this.unsubscribe(subscriber).catch(() => undefined);
      throw err;
    }
    await this.followOlderKeys(subscriber);
    return async () => {
      if (this.end(subscriber)) await this.unsubscribe(subscriber);
    };
  }

  /** Subscribes at the relay. If it has no room, the spare subscribers are given up until the next login. */
  private ask(topic: string, signal?: AbortSignal): Promise<unknown> {
    const subscribe = () => this.options.requests.ask('subscribe', { topic }, signal);
    return subscribe().catch((err: unknown) => {
      if (asError(err).code !== 'quota' || !this.hadSpares) throw err;
      this.crowded = true;
      for (const subscriber of this.subscribers()) if (subscriber.spare) this.drop(subscriber);
      return this.topics.has(topic) ? subscribe() : undefined;
    });
  }

  /** Also listens under the blinded names of the older keys, for members that have missed the latest. */
  private async followOlderKeys(original: Subscriber): Promise<void> {
    const { how } = original;
    if (how.group === undefined) return;
    const { group, names = 'clear' } = how;
    if (names === 'clear' || !knowsMembers(group.state, this.options.self)) return;
    const { epoch } = group;
    const filters = new Set(await Promise.all(group.usableKeys().map((key) => key.blind(original.asked, names, true))));
    if (group.epoch !== epoch || this.crowded || !this.topics.get(original.filter)?.listeners.has(original)) return;
    filters.delete(original.filter);
    for (const copy of this.subscribers()) if (copy.original === original && !filters.delete(copy.filter)) this.drop(copy);
    for (const filter of filters) this.addSpare({ ...original, filter, original, spare: true });
  }

  /** Starts or ends the subscription by which the keeper sees a topic. */
  private watch(topic: string, on: boolean): void {
    const watcher = [...(this.topics.get(topic)?.listeners ?? [])].find((l) => l.spare && !l.original);
    if (watcher !== undefined && !on) this.drop(watcher);
    if (watcher !== undefined || !on || this.crowded) return;
    this.addSpare({ f: () => undefined, how: { clear: true }, held: this.hold({ topic }), asked: topic, filter: topic, spare: true });
  }

  private addSpare(spare: Subscriber): void {
    const subscription = this.attach(spare);
    this.hadSpares = true;
    if (subscription.confirmed) return; // asking again would replay the retained value
    this.options.requests.ask('subscribe', { topic: spare.filter }).then(() => (subscription.confirmed = true), () => this.detach(spare));
  }

  /**
   * Moves a group's blinded subscriptions to the names of its current epoch, and delivers what has
   * waited for its key. It does not wait for the relay.
   */
  async followEpoch(group: Group): Promise<void> {
    const { epoch } = group;
    const subscribers = this.subscribersIn(group);
    const filters = await Promise.all(subscribers.map((l) => wireName(l.asked, l.how, true)));
    if (group.epoch !== epoch) return this.followEpoch(group);
    const moved = new Map<string, Subscription>();
    for (const [i, subscriber] of subscribers.entries()) {
      if (subscriber.filter === filters[i] || !this.topics.get(subscriber.filter)?.listeners.has(subscriber)) continue;
      // Unsubscribing comes first, because the relay limits the number of subscriptions.
      this.drop(subscriber);
      subscriber.filter = filters[i]!;
      subscriber.values?.reset();
      moved.set(subscriber.filter, this.attach(subscriber));
    }
    for (const [topic, subscription] of moved) {
      void this.ask(topic)
        .then(() => this.options.onGap({ topic: subscription.shown }), (err: unknown) => {
          this.options.requests.repeat(this.renewal(topic, subscription), asError(err));
        })
        .finally(() => (subscription.confirmed = true)); // after a final refusal, the next login tries again
    }
    this.keeper.follow(group);
    await Promise.all(subscribers.map((subscriber) => this.followOlderKeys(subscriber)));
    await this.turns.run('', async () => {
      for (const to of this.targets()) if (to.how.group === group) await this.deliver(to);
    });
  }

  /** Ends the subscriptions and rooms of a group that this client no longer belongs to. */
  endGroup(group: Group): void {
    const { onError } = this.options;
    this.keeper.end(group);
    for (const subscriber of this.subscribersIn(group)) {
      if (this.end(subscriber)) this.unsubscribe(subscriber).catch(() => undefined);
      onError(notAMember(`the subscription to ${JSON.stringify(subscriber.asked)} has ended`));
    }
    for (const [room, { joins }] of this.rooms) {
      for (const joined of joins) {
        if (joined.how.group !== group) continue;
        if (this.endJoin(room, joined)) this.leaveRoom(room).catch(() => undefined);
        onError(notAMember(`left the room ${JSON.stringify(room)}`));
      }
    }
  }

  private subscribersIn(group: Group): Subscriber[] {
    return this.subscribers().filter((l) => l.how.group === group && !l.original);
  }

  private subscribers(): Subscriber[] {
    return [...this.topics.values()].flatMap((s) => [...s.listeners]);
  }

  private attach(subscriber: Subscriber): Subscription {
    const subscription = this.topics.get(subscriber.filter) ?? { shown: subscriber.asked, listeners: new Set(), confirmed: false };
    this.topics.set(subscriber.filter, subscription);
    subscription.listeners.add(subscriber);
    return subscription;
  }

  /** Removes a subscriber, and reports whether it was the last one of its filter. */
  private detach(subscriber: Subscriber): boolean {
    const listeners = this.topics.get(subscriber.filter)?.listeners;
    if (!listeners?.delete(subscriber) || listeners.size > 0) return false;
    return this.topics.delete(subscriber.filter);
  }

  /** Like detach, for a subscriber that ends. */
  private end(subscriber: Subscriber): boolean {
    subscriber.held.take();
    if (this.hadSpares) for (const copy of this.subscribers()) if (copy.original === subscriber) this.drop(copy);
    return this.detach(subscriber);
  }

  /** Removes a subscriber without waiting for the relay. */
  private drop(subscriber: Subscriber): void {
    if (this.detach(subscriber)) this.unsubscribe(subscriber).catch(() => undefined);
  }

  private unsubscribe({ filter }: Subscriber): Promise<unknown> {
    return this.options.requests.ask('unsubscribe', { topic: filter });
  }

  /** Publishes, and waits for the relay's receipt. An empty content with retain clears what was retained. */
  async publish(topic: string, body: string | Uint8Array, how: GroupOption & { retain?: boolean }): Promise<void> {
    const content = bytesOf(how.retain ? body ?? null : body);
    await this.options.publish(Type.publish, how.retain ? Flag.retain : 0, async () => {
      if (how.group) await this.options.awaitKey(how.group);
      const name = await wireName(topic, how, false);
      if (how.retain && how.group && name !== topic && content.length > 0) await this.options.retains(how.group, name);
      const value = content.length === 0 ? content : await sealed(name, content, how);
      if (how.retain && name === topic) this.keeper.record(topic, value, how.group);
      return [name, value];
    });
  }

  /** Joins a room, once the relay has agreed. The client stays in it until `leave` has been called for every join. */
  async join(name: string, f: Listener, how: GroupOption, signal?: AbortSignal): Promise<JoinedRoom> {
    signal?.throwIfAborted();
    if (hasEnded(how.group?.state)) throw notAMember();
    const roster = new Roster(this.options.onError);
    const joined: Joined = { f, how, held: this.hold({ room: name }), roster };
    const room = this.rooms.get(name) ?? { joins: new Set(), confirmed: false };
    this.rooms.set(name, room);
    room.joins.add(joined);
    try {
      await this.options.requests.ask('join_room', { room: name, roster: true }, signal, (answer) => {
        if (roster.count(answer)) room.confirmed = true;
      });
      if (roster.members === 0) throw malformed('the answer of the relay has no member count');
    } catch (err) {
      // The client may be in the room at the relay, through this call's request or through another call that has left since.
      if (this.endJoin(name, joined) && (signal?.aborted || room.confirmed)) this.leaveRoom(name).catch(() => undefined);
      throw err;
    }
    return {
      name,
      get members() {
        return roster.members;
      },
      get present() {
        return roster.present;
      },
      on: (event, listener) => roster.on(event, listener),
      send: async (body) => {
        if (!room.joins.has(joined)) throw new SottoError('not-in-room', name);
        const content = bytesOf(body);
        await this.options.publish(Type.roomSend, 0, async () => {
          if (how.group) await this.options.awaitKey(how.group);
          return [name, await sealed(name, content, how)];
        });
      },
      leave: async () => {
        if (this.endJoin(name, joined)) await this.leaveRoom(name);
      },
    };
  }

  /** Ends a call of `join`, and reports whether it was the last one of its room. */
  private endJoin(name: string, joined: Joined): boolean {
    const joins = this.rooms.get(name)?.joins;
    if (!joins?.delete(joined)) return false;
    joined.roster.close();
    joined.held.take();
    return joins.size === 0 && this.rooms.delete(name);
  }

  private leaveRoom(room: string): Promise<unknown> {
    return this.options.requests.ask('leave_room', { room });
  }

  private joinsOf(room: unknown): Joined[] {
    return [...(this.rooms.get(room as string)?.joins ?? [])];
  }

  /** Returns what has to be asked for after a login. What was joined before has a gap. */
  rejoin(): Ask[] {
    const asks: Ask[] = [];
    const spares: Ask[] = []; // these come last, in case the relay has no room for all
    this.crowded = false;
    for (const { values } of this.subscribers()) values?.reset();
    for (const [topic, s] of this.topics) {
      if (!s.confirmed) continue; // is asked for again by itself
      if ([...s.listeners].every((l) => l.spare)) {
        spares.push({ ...this.renewal(topic, s), settle: () => undefined, onRecovered: undefined });
        continue;
      }
      this.options.onGap({ topic: s.shown });
      asks.push(this.renewal(topic, s));
    }
    for (const [room, seat] of this.rooms) {
      if (!seat.confirmed) continue;
      this.options.onGap({ room });
      seat.isRestoring = true;
      asks.push({
        verb: 'join_room', fields: { room, roster: true },
        isWanted: () => this.rooms.get(room) === seat,
        onRecovered: () => this.options.onGap({ room }),
        settle: (answer, err) => {
          seat.isRestoring = false;
          for (const { roster } of seat.joins) {
            if (err === undefined) roster.count(answer!);
            else roster.forgetKeys();
          }
          if (err !== undefined) this.options.onError(err);
        },
      });
    }
    return [...asks, ...spares];
  }

  /** See SenderOptions. */
  isRestoring(room: string): boolean {
    return this.rooms.get(room)?.isRestoring === true;
  }

  private renewal(topic: string, s: Subscription): Ask {
    return {
      verb: 'subscribe', fields: { topic },
      isWanted: () => this.topics.get(topic) === s,
      onRecovered: () => this.options.onGap({ topic: s.shown }),
      settle: (_, err) => err && this.options.onError(err),
    };
  }

  /** Takes a notice about the members of a room. */
  roster(notice: Answer): void {
    for (const { roster } of this.joinsOf(notice.room)) roster.apply(notice);
  }

  /** Empties the lists of visible members, because the current relay sends none. */
  forgetPresent(): void {
    for (const { joins } of this.rooms.values()) for (const { roster } of joins) roster.forgetKeys();
  }

  /** Takes a notice that publications were dropped. */
  gap(topic: unknown): void {
    if (typeof topic !== 'string') return;
    if (!this.topics.has(topic)) this.options.onGap({ topic });
    for (const [filter, s] of this.topics) {
      if (sharesGap(filter, topic) && [...s.listeners].some((l) => !l.spare || l.original)) this.options.onGap({ topic: s.shown });
    }
  }

  /** Takes a notice that messages to a room were dropped. */
  roomGap(room: unknown): void {
    if (typeof room === 'string' && this.rooms.has(room)) this.options.onGap({ room });
  }

  /** Takes a MESSAGE or ROOM_MESSAGE. */
  async receive(f: Frame): Promise<void> {
    try {
      const { name, content } = decodePublication(f.payload.slice());
      const type = f.type === Type.message ? Type.publish : Type.roomSend;
      await verify(f.sender, frameToSign(type, f.id, f.payload), f.signature);
      const isTopic = type === Type.publish;
      const arrival = { name, content, from: hex(f.sender), id: hex(f.id), retained: (f.flags & Flag.retain) !== 0, clears: isTopic && content.length === 0 };
      await this.turns.run('', async () => {
        if (isTopic) this.keeper.see(name, arrival.from, content);
        for (const [to, shown] of isTopic ? this.subscribersOf(arrival) : this.joinsOf(name).map((j) => [j, name] as const)) {
          if (to.values?.admit(f, name, arrival.clears) === false) continue;
          await this.deliver(to, { ...arrival, shown });
        }
      });
    } catch (err) {
      this.options.onError(asError(err));
    }
  }

  /** Stops the timers. */
  close(): void {
    for (const { held } of this.targets()) held.take();
    this.keeper.end();
  }

  private targets(): Target[] {
    return [...this.subscribers(), ...[...this.rooms.values()].flatMap(({ joins }) => [...joins])];
  }

  /** Returns the subscribers to a publication, each with the name to show. */
  private subscribersOf({ name, retained, clears }: Omit<Arrival, 'shown'>): (readonly [Target, string])[] {
    return [...this.topics].filter(([filter]) => matches(filter, name)).flatMap(([filter, s]) =>
      [...s.listeners].filter((l) => !l.original || !(retained || clears)).map((l) => [l.original ?? l, filter === name ? s.shown : name] as const));
  }

  /** Hands over the held publications whose key has come, and then the next one. */
  private async deliver(to: Target, next?: Arrival): Promise<void> {
    const { group } = to.how;
    if (group !== undefined && (next !== undefined || !to.held.isEmpty) && this.options.isHolding(group)) return next && to.held.pause(next, next.content.length);
    for (const arrival of [...to.held.take(group?.epoch), ...(next ? [next] : [])]) {
      await this.hand(to, arrival).catch((err: unknown) => {
        // The publication's key will not come, so report a gap. If the publication was held, a later key has come instead.
        if (asError(err).code === 'unknown-key' && (arrival !== next || isMeantFor(group!, arrival))) to.held.onGap(true);
        else this.options.onError(asError(err));
      });
    }
  }

  private async hand(to: Target, arrival: Arrival): Promise<void> {
    const { shown, from, id, content, retained } = arrival;
    const bytes = to.how.group ? await this.open(to, to.how.group, arrival) : content;
    if (bytes === undefined) return;
    const text = fromUTF8(bytes) ?? new TextDecoder().decode(bytes);
    const { handlers, onError } = this.options;
    const listen = async () => to.f?.({ name: shown, from, id, bytes, text, retained });
    // During a shutdown a running handler may wait for a publication, but a stream of them must not prolong it.
    (handlers.closed.aborted ? listen() : handlers.run(listen)).catch((err: unknown) => onError(asError(err)));
  }

  /** Opens a group's publication, or holds it and returns undefined (spec groups.md, "Publications"). */
  private async open(to: Target, group: Group, arrival: Arrival): Promise<Bytes | undefined> {
    const { name, from, content, clears, retained } = arrival;
    const epoch = epochOf(content, group.id);
    if (epoch > group.epoch) {
      to.held.add(arrival, epoch, content.length);
      return void this.options.onLaterKey(group);
    }
    const { key, data } = clears ? { key: undefined, data: content } : await group.open(name, content);
    const isLatest = key?.equals(latest(group.state));
    if (!admits(group.state, this.options.self, from, isLatest ? latest(group.state) : key)) {
      throw new SottoError('denied', `dropped a publication from ${from}, who is not a member of the group`);
    }
    if (isLatest === false && !retained) this.options.onOlderKey(group, from);
    return data;
  }

  private hold(gap: Gap): HeldPublications<Arrival> {
    return new HeldPublications((lacksKey) => {
      this.options.onGap(gap);
      if (lacksKey) this.options.onError(new SottoError('unknown-key', 'publications are sealed with a group key that has not arrived; ask the owner or an admin for an invitation'));
    });
  }
}

/**
 * Reports whether a publication is live, is meant for the group, and comes from a member. Its epoch may be one that the client
 * has skipped, or one from before the client joined.
 */
function isMeantFor(group: Group, { from, content, retained }: Arrival): boolean {
  return !retained && epochOf(content, group.id) > 0 && has(group.state, from);
}

/** Returns a topic or filter as relays see it. */
async function wireName(name: string, how: GroupOption, isFilter: boolean): Promise<string> {
  return how.group === undefined ? name : how.group.blind(name, how.names ?? 'clear', isFilter);
}

async function sealed(name: string, content: Bytes, how: GroupOption): Promise<Bytes> {
  return how.group === undefined ? content : how.group.seal(name, content);
}
