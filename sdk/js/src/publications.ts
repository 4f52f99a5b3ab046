// Topics and rooms: what is published, and who listens. Both are joined again after
// each login, and what was missed meanwhile is told as a gap.

import { type Bytes, fromUTF8, hex } from './bytes.js';
import { bytesOf } from './check.js';
import type { Names } from './crypto/group.js';
import type { Key } from './crypto/identity.js';
import { verify } from './crypto/verify.js';
import { asError, malformed, SottoError } from './errors.js';
import type { Off } from './events.js';
import { matches } from './filters.js';
import { type Group, notAMember } from './groups/group.js';
import type { Answer, Ask, Requests } from './requests.js';
import { type RoomEvents, Roster } from './roster.js';
import type { Sender } from './sender.js';
import { Flag, type Frame, Type } from './wire/frame.js';
import { decodePublication, frameToSign } from './wire/payload.js';

/**
 * How publications are protected. They are always signed. With `clear`, relays can read them.
 * With `group`, they are sealed for its members, and `names` (default `clear`) controls what
 * relays learn about topic names.
 *
 * With `group`, incoming publications that are not sealed for it are dropped, except for empty
 * ones on topics. These clear retained values and anyone can send them, so check `from`.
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
  /** Whether this is a retained value, replayed on subscribing. */
  retained: boolean;
}

/** The subscription or room in which publications may have been missed. */
export interface Gap {
  topic?: string; // the filter
  room?: string;
}

type Listener = (p: Publication) => void;

/** One call of `subscribe`. */
interface Subscriber {
  f: Listener;
  how: GroupOption;
  asked: string; // the filter as the application has it
  filter: string; // as relays see it in the current epoch
}

interface Subscription {
  shown: string; // the filter as the application has it
  listeners: Set<Subscriber>;
  confirmed: boolean; // by this relay or an earlier one
}

/** A room that was joined. */
export interface Room {
  readonly name: string;
  /** The number of members, including this client and invisible ones. An older relay reports it only at each join. */
  readonly members: number;
  /** Sends to all others who are in the room, and waits for the relay's receipt. */
  send(body: string | Uint8Array): Promise<void>;
  leave(): Promise<void>;
}

/** A room with its presence. It keeps the last known state while there is no connection. */
export interface JoinedRoom extends Room {
  /** The keys of the visible members in ascending order, at most 1,000. Empty with an older relay. */
  readonly present: Key[];
  /** Adds a listener for the current state and later changes, until `leave`, and returns a function that removes it. */
  on<K extends keyof RoomEvents>(name: K, f: (value: RoomEvents[K]) => unknown): Off;
}

/** Whom a publication is for. */
interface Target {
  f: Listener;
  how: GroupOption;
  shown?: string; // its name, where relays have another
}

interface Joined {
  f: Listener;
  how: GroupOption;
  roster: Roster;
  confirmed: boolean; // by this relay or an earlier one
}

export interface PublicationsOptions {
  requests: Requests;
  publish: Sender['publish'];
  /** Called before a value is retained under a blinded name. */
  retains(group: Group, name: string): Promise<void>;
  onGap(gap: Gap): void;
  onError(err: SottoError): void;
}

export class Publications {
  private readonly topics = new Map<string, Subscription>(); // by filter, as relays see it
  private readonly rooms = new Map<string, Joined>();

  constructor(private readonly options: PublicationsOptions) {}

  /** Calls f for what is published to the topics of a filter, once the relay has agreed. */
  async subscribe(shown: string, f: Listener, how: GroupOption, signal?: AbortSignal): Promise<() => Promise<void>> {
    const epoch = how.group?.epoch;
    const subscriber = { f, how, asked: shown, filter: await wireName(shown, how, true) };
    if (how.group?.epoch !== epoch) return this.subscribe(shown, f, how, signal);
    const subscription = this.attach(subscriber);
    try {
      await this.options.requests.ask('subscribe', { topic: subscriber.filter }, signal);
      subscription.confirmed = true;
    } catch (err) {
      // Who has given up may have asked already.
      if (this.detach(subscriber) && signal?.aborted) this.unsubscribe(subscriber).catch(() => undefined);
      throw err;
    }
    return async () => {
      if (this.detach(subscriber)) await this.unsubscribe(subscriber);
    };
  }

  /** Moves a group's blinded subscriptions to the names of its current epoch. It does not wait for the relay. */
  async followEpoch(group: Group): Promise<void> {
    const { epoch } = group;
    const subscribers = this.subscribersIn(group);
    const filters = await Promise.all(subscribers.map((l) => wireName(l.asked, l.how, true)));
    if (group.epoch !== epoch) return this.followEpoch(group);
    const moved = new Map<string, Subscription>();
    for (const [i, subscriber] of subscribers.entries()) {
      if (subscriber.filter === filters[i] || !this.topics.get(subscriber.filter)?.listeners.has(subscriber)) continue;
      // Unsubscribing comes first, because the relay limits the number of subscriptions.
      if (this.detach(subscriber)) this.unsubscribe(subscriber).catch(() => undefined);
      subscriber.filter = filters[i]!;
      moved.set(subscriber.filter, this.attach(subscriber));
    }
    for (const [topic, subscription] of moved) {
      void this.options.requests.ask('subscribe', { topic })
        .then(() => this.options.onGap({ topic: subscription.shown }), (err: unknown) => this.options.onError(asError(err)))
        .finally(() => (subscription.confirmed = true)); // after a refusal, the next login tries again
    }
  }

  /** Ends the subscriptions and rooms of a group that this client no longer belongs to. */
  endGroup(group: Group): void {
    const { requests, onError } = this.options;
    for (const subscriber of this.subscribersIn(group)) {
      if (this.detach(subscriber)) this.unsubscribe(subscriber).catch(() => undefined);
      onError(notAMember(`the subscription to ${JSON.stringify(subscriber.asked)} has ended`));
    }
    for (const [room, { how, roster }] of this.rooms) {
      if (how.group !== group) continue;
      this.rooms.delete(room);
      roster.close();
      requests.ask('leave_room', { room }).catch(() => undefined);
      onError(notAMember(`left the room ${JSON.stringify(room)}`));
    }
  }

  private subscribersIn(group: Group): Subscriber[] {
    return [...this.topics.values()].flatMap((s) => [...s.listeners]).filter((l) => l.how.group === group);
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

  private unsubscribe({ filter }: Subscriber): Promise<unknown> {
    return this.options.requests.ask('unsubscribe', { topic: filter });
  }

  /** Publishes, and waits for the relay's receipt. An empty content with retain clears what was retained. */
  async publish(topic: string, body: string | Uint8Array, how: GroupOption & { retain?: boolean }): Promise<void> {
    const content = bytesOf(how.retain ? body ?? null : body);
    await this.options.publish(Type.publish, how.retain ? Flag.retain : 0, async () => {
      const name = await wireName(topic, how, false);
      if (content.length === 0) return [name, content];
      if (how.retain && how.group && name !== topic) await this.options.retains(how.group, name);
      return [name, await sealed(name, content, how)];
    });
  }

  /** Joins a room, once the relay has agreed. */
  async join(name: string, f: Listener, how: GroupOption, signal?: AbortSignal): Promise<JoinedRoom> {
    if (this.rooms.has(name)) throw malformed('already in that room; leave it before joining again');
    if (how.group?.ended !== undefined) throw notAMember();
    const roster = new Roster(this.options.onError);
    const joined: Joined = { f, how, roster, confirmed: false };
    this.rooms.set(name, joined);
    try {
      await this.options.requests.ask('join_room', { room: name, roster: true }, signal, (answer) => (joined.confirmed = roster.count(answer)));
      if (!joined.confirmed) throw malformed('the answer of the relay has no member count');
    } catch (err) {
      this.rooms.delete(name);
      if (signal?.aborted) this.options.requests.ask('leave_room', { room: name }).catch(() => undefined); // it may have been asked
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
        if (this.rooms.get(name) !== joined) throw new SottoError('not-in-room', name);
        const content = bytesOf(body);
        await this.options.publish(Type.roomSend, 0, async () => [name, await sealed(name, content, how)]);
      },
      leave: async () => {
        if (this.rooms.get(name) !== joined) return;
        this.rooms.delete(name);
        roster.close();
        await this.options.requests.ask('leave_room', { room: name });
      },
    };
  }

  /** Returns what has to be asked for after a login. What was joined before has a gap. */
  rejoin(): Ask[] {
    const asks: Ask[] = [];
    for (const [topic, s] of this.topics) {
      if (!s.confirmed) continue; // is asked for again by itself
      this.options.onGap({ topic: s.shown });
      asks.push({ verb: 'subscribe', fields: { topic }, settle: (_, err) => err && this.options.onError(err) });
    }
    for (const [room, joined] of this.rooms) {
      if (!joined.confirmed) continue;
      this.options.onGap({ room });
      asks.push({
        verb: 'join_room', fields: { room, roster: true },
        settle: (answer, err) => {
          if (err === undefined) return void joined.roster.count(answer!);
          joined.roster.forgetKeys();
          this.options.onError(err);
        },
      });
    }
    return asks;
  }

  /** Takes a notice about the members of a room. */
  roster(notice: Answer): void {
    this.rooms.get(notice.room as string)?.roster.apply(notice);
  }

  /** Empties the lists of visible members, because the current relay sends none. */
  forgetPresent(): void {
    for (const { roster } of this.rooms.values()) roster.forgetKeys();
  }

  /** Takes a notice that publications were dropped. */
  gap(topic: unknown): void {
    if (typeof topic === 'string') this.options.onGap({ topic: this.topics.get(topic)?.shown ?? topic });
  }

  /** Takes a MESSAGE or ROOM_MESSAGE. */
  async receive(f: Frame): Promise<void> {
    try {
      const { name, content } = decodePublication(f.payload.slice());
      const type = f.type === Type.message ? Type.publish : Type.roomSend;
      await verify(f.sender, frameToSign(type, f.id, f.payload), f.signature);
      const listeners = type === Type.publish ? this.subscribersOf(name) : [this.rooms.get(name)];
      for (const l of listeners) {
        if (l !== undefined) await this.hand(l, f, name, content).catch((err: unknown) => this.options.onError(asError(err)));
      }
    } catch (err) {
      this.options.onError(asError(err));
    }
  }

  private subscribersOf(topic: string): Target[] {
    return [...this.topics]
      .filter(([filter]) => matches(filter, topic))
      .flatMap(([filter, s]) => [...s.listeners.values()].map((l) => (filter === topic ? { ...l, shown: s.shown } : l)));
  }

  private async hand(to: Target, f: Frame, name: string, content: Bytes): Promise<void> {
    const retained = (f.flags & Flag.retain) !== 0;
    // An empty publication to a topic clears its retained value, and is not sealed. Rooms retain nothing.
    const clears = f.type === Type.message && content.length === 0;
    const bytes = to.how.group && !clears ? await to.how.group.open(name, content) : content;
    const text = fromUTF8(bytes) ?? new TextDecoder().decode(bytes);
    const publication = { name: to.shown ?? name, from: hex(f.sender), id: hex(f.id), bytes, text, retained };
    void (async () => to.f?.(publication))().catch((err: unknown) => this.options.onError(asError(err)));
  }
}

/** Returns a topic or filter as relays see it. */
async function wireName(name: string, how: GroupOption, isFilter: boolean): Promise<string> {
  return how.group === undefined ? name : how.group.blind(name, how.names ?? 'clear', isFilter);
}

async function sealed(name: string, content: Bytes, how: GroupOption): Promise<Bytes> {
  return how.group === undefined ? content : how.group.seal(name, content);
}
