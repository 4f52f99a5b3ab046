import { anySignal, onAbort, untilAborted } from '../util/abort.js';
import { base64, type Bytes, fromUTF8, hex, random, utf8 } from '../util/bytes.js';
import {
  aFlag, aFunction, aSignal, aString, bytesOf, check, checkClientOptions, checkOptions, checkSignal, oneOf, optional,
} from '../util/check.js';
import { Credentials, type ExtraHeaders, type Token } from '../session/credentials.js';
import type { Identity, Key } from '../crypto/identity.js';
import type { BoxCipher } from '../crypto/naclbox.js';
import { asError, HeadersUnsupported, malformed, SottoError } from '../errors.js';
import { Changes } from '../util/changes.js';
import { Emitter } from '../util/events.js';
import { matches } from '../subscription/filters.js';
import { Pacer } from '../session/pacer.js';
import { sleep } from '../util/timers.js';
import type { Gap } from '../subscription/publications.js';
import { Records } from '../store/records.js';
import { Retry } from '../session/retry.js';
import { readKey, readURL } from '../util/input.js';
import type { WebSocketClass } from '../session/session.js';
import { MemoryStorage, type Storage } from '../store/storage.js';
import { hold, onFreeze, tabsAt } from '../session/tabs.js';
import { Turns } from '../util/turns.js';
import { FinalError, type JsonObject, Link, maxMessage, refused, takenOver } from './link.js';
import { askAgain, Peers } from './peers.js';

export interface JsonClientOptions {
  /** The WebSocket URL at which the relay speaks the json dialect, usually with the path /json. */
  url: string;
  /** The identity whose X25519 key is used for messages and announced to peers. */
  identity: Identity;
  /** The address to register and bind to the key. Default: `addressOfKey` of the key. */
  address?: string;
  /** Prove possession of the key to the relay, so that nobody else can register with it. */
  prove?: boolean;
  /** Pins the key of a relay that asks for a proof. Default: trust on first use. */
  relay?: Key;
  /** The access token for a private relay, sent in the registration. A function is called for every connection. */
  token?: Token;
  /** Extra HTTP headers for a proxy in front of the relay. In a browser, the constructor throws. */
  headers?: ExtraHeaders;
  /** Stores the pinned keys of peers and of the relay. Default: in memory. */
  storage?: Storage;
  WebSocket?: WebSocketClass;
  /** The cipher for outgoing messages. Default: `xsalsa20`. Incoming messages may use either. */
  cipher?: BoxCipher;
  backoff?: { min?: number; max?: number };
}

/**
 * An incoming message. It was sealed with the key pinned for `from`; the address itself and the
 * id are not authenticated.
 */
export interface JsonMessage {
  from: string;
  id?: string;
  bytes: Bytes;
  text: string;
}

/** A message from a room or topic. None of its fields is authenticated. */
export interface JsonPublication {
  name: string; // of the room or topic
  from: string;
  ct: string; // as it was sent
  retained: boolean;
}

export interface JsonClientEvents {
  /** The client has registered, for the first time or after a reconnect. */
  connected: { address: string; queued: number; proven: boolean };
  disconnected: { error: SottoError; retryIn: number | undefined };
  /**
   * A message arrived. If it has an id, it is acknowledged once all listeners have returned.
   * Without a listener it is dropped unacknowledged, so add one before `connect`.
   */
  message: JsonMessage;
  /** The recipient is offline, and the relay has stored the message. */
  queued: { to: string; id?: string };
  /** The recipient acknowledged a message. */
  ack: { from: string; id: string };
  /** A peer's key (base64) was pinned on first use. */
  peer: { address: string; key: string };
  gap: Gap;
  error: Error;
}

interface Call {
  id: string;
  body: JsonObject;
  answers(m: JsonObject): boolean;
  settle(m: JsonObject | undefined, err?: SottoError): void;
}

type Listener = (p: JsonPublication) => void;

/**
 * A client of the json dialect, which nowwx7 uses. It keeps one address registered, reconnecting
 * as needed. Messages are NaCl boxes. Unlike Client, it gets no receipts and does not resend
 * messages: only the recipient's `ack` confirms delivery.
 */
export class JsonClient extends Emitter<JsonClientEvents> {
  /** The address, once it was registered. */
  address: string | undefined;

  private readonly peers: Peers;
  private readonly pacer = new Pacer(18, 16);
  private readonly turns = new Turns(); // by recipient
  private readonly retry: Retry;
  private readonly life = new AbortController();
  private readonly credentials: Credentials;
  private readonly storage: Storage;
  private readonly calls = new Set<Call>();
  private readonly topics = new Map<string, Set<Listener>>();
  private readonly rooms = new Map<string, Set<Listener>>(); // each room has a listener for each call of join
  private readonly games = new Map<string, { found(peer: string): void; waits: boolean }>(); // waits: the relay has answered
  private readonly url: string;
  private link: Link | undefined; // that is registered
  private readonly linkChanges = new Changes();
  private sending: Promise<unknown> = Promise.resolve(); // in turn
  private running: Promise<SottoError> | undefined;

  readonly #options: JsonClientOptions; // with a token, shown by no inspection

  constructor(options: JsonClientOptions) {
    super();
    this.#options = options;
    checkClientOptions(options);
    checkOptions(options, { address: aString, prove: aFlag, cipher: oneOf('xsalsa20', 'xchacha20') });
    const WebSocket = options.WebSocket ?? (globalThis.WebSocket as WebSocketClass | undefined);
    if (WebSocket === undefined) throw malformed('WebSocket is not available; set the option WebSocket, for example from the package ws');
    this.credentials = new Credentials(WebSocket, options);
    if (options.url === undefined) throw malformed('the option url is required');
    this.url = resolveURL(options.url);
    if (options.relay !== undefined) readKey(options.relay);
    this.storage = new Records(options.storage ?? new MemoryStorage(), (err) => this.emit('error', err));
    this.retry = new Retry(options.backoff?.min, options.backoff?.max);
    const { x25519, key } = options.identity;
    this.peers = new Peers(x25519, this.storage, `json/${key}/`, options.cipher ?? 'xsalsa20');
  }

  /** Our X25519 key, in base64. */
  get key(): string {
    return base64(this.#options.identity.x25519.public);
  }

  /**
   * Starts the client and resolves once it is registered. Failed attempts are retried, so it
   * rejects only on a permanent error. Aborting the signal ends the wait but does not stop the
   * client.
   */
  async connect(signal?: AbortSignal): Promise<void> {
    checkSignal(signal);
    if (this.link !== undefined) return;
    const up = new Promise<void>((resolve) => this.once('connected', () => resolve()));
    this.running ??= this.run();
    const ended = this.running.then((err) => {
      throw err;
    });
    await untilAborted(Promise.race([up, ended]), signal);
  }

  /** Stops the client permanently. Pending calls reject with `closed`. */
  async close(): Promise<void> {
    this.life.abort(new SottoError('closed', 'closed'));
    await (this.running ??= this.run());
  }

  private async run(): Promise<SottoError> {
    let why: SottoError | undefined;
    while (why === undefined) {
      const start = Date.now();
      const end = await this.sessionAmongTabs();
      if (this.life.signal.aborted) why = asError(this.life.signal.reason);
      else if (end instanceof FinalError) why = end.reason;
      else {
        const retryIn = this.retry.next(Date.now() - start);
        this.emit('disconnected', { error: end, retryIn });
        await this.retry.pause(retryIn, this.life.signal);
      }
    }
    this.life.abort(why);
    for (const call of this.calls) call.settle(undefined, why);
    this.emit('disconnected', { error: why, retryIn: undefined });
    return why;
  }

  /**
   * Has one connection. The dialect has no secondary sessions, so if another tab takes the
   * address over, this one waits until that tab's connection has ended, or that tab is frozen.
   */
  private async sessionAmongTabs(): Promise<SottoError | FinalError> {
    const lock = `sotto/json/${this.#options.address ?? this.key}/${this.#options.url.split('?')[0]}`;
    const connected = new AbortController();
    void hold(lock, { mode: 'shared' }, connected.signal);
    onFreeze(() => connected.abort(), () => undefined, connected.signal);
    // Each tab steals a second lock before it connects. That tells us of a tab that has already
    // closed or been frozen by the time we learn that the address was taken over.
    const ended = new AbortController();
    let followed = false;
    await hold(`${lock}/latest`, { steal: true }, ended.signal, () => (followed = true));
    const end = await this.session();
    const own = connected.signal.aborted ? 0 : 1;
    const byTab = end instanceof FinalError && end.message.endsWith(takenOver) && ((await tabsAt(lock)).length > own || followed);
    connected.abort();
    ended.abort();
    if (!byTab) return end;
    this.emit('disconnected', { error: end.reason, retryIn: Infinity });
    // Waiting for the lock itself would keep further tabs from sharing it.
    while (!this.life.signal.aborted && (await tabsAt(lock)).length > 0) await this.retry.pause(1000, this.life.signal);
    return end.reason;
  }

  /** Has one connection, and returns why it ended. */
  private async session(): Promise<SottoError | FinalError> {
    const { identity, address, relay } = this.#options;
    if (this.life.signal.aborted) return asError(this.life.signal.reason);
    try {
      const token = await untilAborted(this.credentials.token(this.url), this.life.signal);
      const link = new Link({
        url: this.url, WebSocket: this.credentials.socketClass(undefined),
        key: identity.x25519, storage: this.storage, signal: this.life.signal,
        prove: this.#options.prove ?? false, again: this.address !== undefined,
        ...(address !== undefined && { address }), ...(relay && { relay }), token: () => token,
        onMessage: (m) => this.receive(m),
      });
      const registered = await link.registered;
      await this.up(link, registered);
      const end = await link.ended;
      this.link = undefined;
      return end;
    } catch (err) {
      if (err instanceof HeadersUnsupported) return new FinalError(err);
      return err instanceof FinalError ? err : asError(err);
    }
  }

  /** Restores what the relay has forgotten, within its rate limit, before anything else is sent. */
  private async up(link: Link, r: JsonClientEvents['connected']): Promise<void> {
    const again = this.address !== undefined;
    this.address = r.address;
    const send = async (m: JsonObject) => {
      await this.pacer.wait(0, this.life.signal);
      link.send(m);
    };
    if (again) {
      for (const topic of this.topics.keys()) {
        this.emit('gap', { topic });
        await send({ t: 'subscribe', topic });
      }
      for (const room of this.rooms.keys()) {
        this.emit('gap', { room });
        await send({ t: 'join_room', room });
      }
    }
    for (const [game, { waits }] of this.games) if (waits) await send({ t: 'find_match', game }); // else it is among the calls
    for (const call of this.calls) await send(call.body);
    if (!link.open) return;
    this.link = link;
    this.linkChanges.notify();
    this.emit('connected', r);
  }

  /**
   * Seals and sends a message. Messages to one address are sent in the order of the calls. If
   * the recipient's key is unknown, the client announces its own repeatedly until the recipient
   * answers.
   *
   * It resolves when the message is written or, with `acked`, when the recipient acknowledges
   * it. It rejects with `too-large` above 65,536 bytes of JSON.
   */
  async send(to: string, body: string | Uint8Array, o: { id?: string; acked?: boolean; signal?: AbortSignal } = {}): Promise<void> {
    check('the address', to, aString);
    checkOptions(o, { id: aString, acked: aFlag, signal: aSignal });
    const data = bytesOf(body); // and not what becomes of it while we wait
    const id = o.id ?? (o.acked ? hex(random(16)) : undefined);
    let arrived: Promise<void> | undefined;
    const written = this.turns.run(to, async () => {
      o.signal?.throwIfAborted();
      const key = to === this.address ? this.#options.identity.x25519.public : await this.keyOf(to, o.signal);
      arrived = o.acked ? this.acked(to, id!, o.signal) : undefined;
      arrived?.catch(() => undefined); // it may not be sent at all
      await this.post({ t: 'send', to, pub: this.key, ...(await this.peers.seal(key, data)), ...(id !== undefined && { id }) }, o.signal);
    });
    await untilAborted(written, o.signal);
    await arrived;
  }

  /** Sends this client's public key to an address. A JsonClient answers with its own. */
  async announce(to: string, signal?: AbortSignal): Promise<void> {
    check('the address', to, aString);
    checkSignal(signal);
    this.peers.asks(to);
    await this.post(this.announcement(to), signal);
  }

  /** Forgets the pinned key of an address. Use it once you have verified that the peer has a new key. */
  async forget(address: string): Promise<void> {
    check('the address', address, aString);
    return this.peers.forget(address);
  }

  /** Subscribes to the topics that match a filter, and resolves to a function that unsubscribes. */
  async subscribe(filter: string, f: Listener): Promise<() => Promise<void>> {
    check('the filter', filter, aString);
    check('the listener', f, aFunction);
    const there = this.topics.get(filter) ?? new Set<Listener>();
    this.topics.set(filter, there);
    const listener: Listener = (p) => f(p); // another subscription may have the same function
    there.add(listener);
    const leave = () => there.delete(listener) && there.size === 0 && this.topics.delete(filter);
    try {
      await this.call({ t: 'subscribe', topic: filter }, (m) => m.t === 'subscribed' && m.topic === filter);
    } catch (err) {
      leave();
      throw err;
    }
    return async () => {
      if (leave()) await this.call({ t: 'unsubscribe', topic: filter }, (m) => m.t === 'unsubscribed' && m.topic === filter);
    };
  }

  /**
   * Publishes ct unchanged, so relays can read it unless you encrypt it. With `retain`, an empty
   * ct clears the retained value.
   */
  async publish(topic: string, ct: string, o: { retain?: boolean } = {}): Promise<void> {
    check('the topic', topic, aString);
    check('ct', ct, optional(aString));
    checkOptions(o, { retain: aFlag });
    return this.post({ t: 'publish', topic, ct, ...(o.retain && { retain: true }) });
  }

  /** Joins a room, calls f for each message from the others, and resolves to the number of members. */
  async join(room: string, f: Listener): Promise<number> {
    check('the room', room, aString);
    check('the listener', f, optional(aFunction));
    const listener: Listener = (p) => f?.(p);
    const there = this.rooms.get(room) ?? new Set<Listener>();
    this.rooms.set(room, there.add(listener));
    try {
      const answer = await this.call({ t: 'join_room', room }, (m) => m.t === 'joined_room' && m.room === room);
      return Number(answer.members);
    } catch (err) {
      if (there.delete(listener) && there.size === 0) this.rooms.delete(room);
      throw err;
    }
  }

  /** Sends ct unchanged to the other members of a room. */
  async sendRoom(room: string, ct: string): Promise<void> {
    check('the room', room, aString);
    check('ct', ct, optional(aString));
    return this.post({ t: 'room_send', room, ct });
  }

  /** Ends the earliest `join` of a room, and leaves the room unless there is another. */
  async leave(room: string): Promise<void> {
    check('the room', room, aString);
    const there = this.rooms.get(room) ?? new Set<Listener>();
    const [earliest] = there;
    there.delete(earliest!);
    if (there.size > 0) return;
    this.rooms.delete(room);
    await this.call({ t: 'leave_room', room }, (m) => m.t === 'left_room' && m.room === room);
  }

  /** Waits for another client that asks for the same game, and resolves to its address. */
  async findMatch(game: string, signal?: AbortSignal): Promise<string> {
    check('the game', game, aString);
    checkSignal(signal);
    await Promise.resolve(); // a search that is aborted at once must not be matched with somebody who is waiting
    signal?.throwIfAborted();
    if (this.games.has(game)) throw malformed('already searching for that game; abort that search first');
    const search = { found: (_: string): void => undefined, waits: false };
    const matched = new Promise<string>((resolve) => (search.found = resolve));
    this.games.set(game, search);
    const answers = (m: JsonObject) => (m.t === 'waiting' || m.t === 'matched') && m.game === game;
    const asked = this.call({ t: 'find_match', game }, answers, signal).then(() => (search.waits = true));
    const unwatch = onAbort(signal, () => {
      this.games.delete(game);
      this.post({ t: 'cancel_match', game }).catch(() => undefined); // the end cancels it, too
    });
    try {
      return await untilAborted(untilAborted(Promise.race([matched, asked.then(() => matched)]), this.life.signal), signal);
    } finally {
      unwatch();
      if (this.games.get(game) === search) this.games.delete(game);
    }
  }

  /** Returns the relay's limits, features and load. */
  capabilities(): Promise<JsonObject> {
    return this.call({ t: 'capabilities' }, (m) => m.t === 'capabilities');
  }

  private announcement(to: string): JsonObject {
    return { t: 'send', to, pub: this.key, nonce: '', ct: '' };
  }

  /** Returns the key of an address, and waits for it. */
  private async keyOf(to: string, signal?: AbortSignal): Promise<Bytes> {
    const known = await this.peers.lookup(to);
    if (known !== undefined) return known;
    const found = new AbortController();
    const stop = anySignal([found.signal, this.life.signal, ...(signal ? [signal] : [])]);
    try {
      // Announcements become rarer, since each takes a place in the recipient's inbox.
      for (let wait = askAgain; ; wait = Math.min(2 * wait, 3_600_000)) {
        await this.announce(to, signal);
        const over = sleep(wait, stop).catch(() => undefined).then(() => true);
        for (let again = false; !again; stop.throwIfAborted()) {
          const changed = this.peers.changed().then(() => false);
          const key = await this.peers.lookup(to);
          if (key !== undefined) return key;
          again = await Promise.race([over, changed]);
        }
      }
    } finally {
      found.abort();
    }
  }

  private async acked(to: string, id: string, signal?: AbortSignal): Promise<void> {
    let off!: () => void;
    const come = new Promise<void>((resolve) => {
      off = this.on('ack', (a) => a.from === to && a.id === id && resolve());
    });
    try {
      await untilAborted(untilAborted(come, this.life.signal), signal);
    } finally {
      off();
    }
  }

  /** Sends a message, at the pace that relays allow, once there is a connection. */
  private async post(m: JsonObject, signal?: AbortSignal): Promise<void> {
    const size = utf8(JSON.stringify(m)).length;
    if (size > maxMessage) throw new SottoError('too-large', 'the message exceeds 65,536 bytes as JSON; split it');
    const stop = signal ? anySignal([signal, this.life.signal]) : this.life.signal;
    const turn = this.sending.then(async () => {
      await this.pacer.wait(size, stop);
      while (this.link === undefined) await this.linkChanges.next(stop);
      this.link.send(m);
    });
    this.sending = turn.catch(() => undefined);
    await turn;
  }

  /** Asks, and waits for an answer, also after a reconnect. The errors of relays repeat the id. */
  private async call(body: JsonObject, answers: Call['answers'], signal?: AbortSignal): Promise<JsonObject> {
    const id = hex(random(8));
    let call!: Call;
    const answer = new Promise<JsonObject>((resolve, reject) => {
      call = { id, body: { ...body, id }, answers, settle: (m, err) => (m === undefined ? reject(err!) : resolve(m)) };
    });
    answer.catch(() => undefined); // whoever waits for it hears of it
    try {
      await this.post(call.body, signal);
      this.calls.add(call);
      return await untilAborted(answer, signal);
    } finally {
      this.calls.delete(call);
    }
  }

  /** Asks again after the relay's rate limit has turned a call away. */
  private async repeat(call: Call): Promise<void> {
    await sleep(1000, this.life.signal);
    if (this.calls.has(call)) await this.post(call.body);
  }

  private async receive(m: JsonObject): Promise<void> {
    const text = (name: string) => (typeof m[name] === 'string' ? m[name] : '');
    const call = [...this.calls].find((c) => (m.t === 'error' ? c.id === m.id : c.answers(m)));
    if (call !== undefined && m.msg === 'rate limit exceeded') return void this.repeat(call).catch(() => undefined); // the end settles it
    if (call !== undefined) call.settle(m.t === 'error' ? undefined : m, refused(text('msg')));
    switch (m.t) {
      case 'capabilities':
        return this.pacer.adopt(m);
      case 'deliver':
        return this.deliver(text('from'), text('id'), text('pub'), text('nonce'), text('ct'));
      case 'ack':
        return this.emit('ack', { from: text('from'), id: text('id') });
      case 'queued':
        return this.emit('queued', { to: text('to'), ...(text('id') && { id: text('id') }) });
      case 'room_deliver':
        return this.hand([...(this.rooms.get(text('room')) ?? [])], {
          name: text('room'), from: text('from'), ct: text('ct'), retained: false,
        });
      case 'message': {
        const p = { name: text('topic'), from: text('from'), ct: text('ct'), retained: m.retained === true };
        return this.hand([...this.topics].filter(([f]) => matches(f, p.name)).flatMap(([, set]) => [...set]), p);
      }
      case 'matched':
        return this.games.get(text('game'))?.found(text('peer'));
      case 'error':
        if (call === undefined) this.emit('error', refused(text('msg')));
    }
  }

  private hand(to: Listener[], p: JsonPublication): void {
    for (const f of to) {
      void (async () => f(p))().catch((err: unknown) => this.emit('error', asError(err)));
    }
  }

  private async deliver(from: string, id: string, pub: string, nonce: string, ct: string): Promise<void> {
    try {
      const { key, fresh } = await this.peers.keyOf(from, pub);
      if (pub !== '' && ct === '') {
        if (fresh) await this.pin(from, key);
        if (from !== this.address && this.peers.answers(from)) this.post(this.announcement(from)).catch(() => undefined); // the end
        return;
      }
      const bytes = await this.peers.open(key, nonce, ct);
      if (fresh) await this.pin(from, key); // once it has opened something
      if (bytes === undefined) return;
      const message: JsonMessage = {
        from, bytes, text: fromUTF8(bytes) ?? new TextDecoder().decode(bytes), ...(id && { id }),
      };
      void this.handOver(message);
    } catch (err) {
      this.emit('error', asError(err));
    }
  }

  private async handOver(m: JsonMessage): Promise<void> {
    if (this.listenersOf('message').length === 0) return;
    try {
      await Promise.all(this.listenersOf('message').map(async (f) => f(m)));
      if (m.id !== undefined) await this.post({ t: 'ack', to: m.from, id: m.id });
    } catch (err) {
      this.emit('error', asError(err));
    }
  }

  private async pin(address: string, key: Bytes): Promise<void> {
    await this.peers.pin(address, key);
    this.emit('peer', { address, key: base64(key) });
  }
}

/** Reads the URL of a relay, which may also be relative to the page. */
function resolveURL(url: string): string {
  try {
    return readURL(url);
  } catch (err) {
    const page = globalThis.location?.href;
    if (URL.canParse(url) || !URL.canParse(url, page)) throw err;
    return readURL(new URL(url, page).href);
  }
}
