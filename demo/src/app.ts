// The application without its pages: one client, and what belongs to it.

import { Channels } from '../../sdk/js/src/channel/index.js';
import { followAttention } from '../../sdk/js/src/devices/index.js';
import {
  Client, type ClientOptions, type Identity, IndexedDBStorage, type Key, loadOrCreateIdentity, MemoryStorage, type Pairing,
  type RelayInfo, replaceIdentity,
} from '../../sdk/js/src/index.js';
import type { AlertKind } from './notifications/alertqueue.js';
import { newerData, undelivered, unreadable, unshared, wrongClock } from './notifications/alerts.js';
import { Blocks } from './people/blocks.js';
import { Book, isFormer } from './direct/book.js';
import { Chat, chatOf } from './direct/chat.js';
import { Choices } from './devices/choices.js';
import { Copies } from './devices/copies.js';
import { watchExpiry } from './direct/expiry.js';
import { isPlay, type Play, type Sent, Tables } from './games/table.js';
import { Groups, restoredPlace } from './groups/groups.js';
import { Introductions, isIntroduction } from './people/introductions.js';
import { Invites } from './groups/invites.js';
import { Log } from './util/log.js';
import { People } from './people/people.js';
import { type Alert, because, isUnsupported } from './util/problems.js';
import { AllowedRelays, sameRelay } from './relays.js';
import { GroupRequests } from './groups/requests.js';
import { messageOf, shortKey } from './util/text.js';
import { Tokens } from './tokens.js';
import { allowReload, reloadOnce } from './util/upgrade.js';

export type Link = 'connecting' | 'connected' | 'offline' | 'disconnected' | 'ended';

const tooManyStrangers = 'Messages from more strangers are waiting at the relay. Delete some chats, then reload the page.';

/** What pages want to know. */
export interface Watcher {
  link(): void;
  talk(who: Key): void;
  groups(): void;
  servers(): void;
  blocks(): void;
  /** A problem that belongs to no entry of a conversation. */
  alert(kind: AlertKind, problem: Alert | string): void;
}

/** The options that apply to one client only, and are not passed on to the client that replaces it. */
type StartOptions = Pick<ClientOptions, 'discardUnreadable'>;

/** The record that says that an identity has, or may get, other devices. */
const sharedPlace = (self: Key): string => `demo/shared-v1/${self}`;

export class App {
  client!: Client;
  channels!: Channels;
  link: Link = 'connecting';
  /** Why there is no connection. */
  why: Error | undefined;
  relay: (RelayInfo & { url: string }) | undefined;
  /** The user has linked a device or saved the recovery key, here or elsewhere. */
  isShared = false;
  /** The relay is private, and lets the user only ask to join a group so far. */
  isApplicant = false;
  readonly log = new Log();
  readonly book: Book;
  readonly blocks: Blocks;
  readonly chat: Chat;
  readonly groups: Groups;
  readonly people: People;
  readonly introductions: Introductions;
  readonly invites: Invites;
  readonly requests: GroupRequests;
  readonly tables: Tables;
  readonly tokens: Tokens;
  private readonly choices: Choices;
  private readonly copies: Copies;
  private isClosed = false;
  /** Grows whenever there is no connection. */
  private interruptions = 0;
  /** That of the invitation link which the page shows. It is presented only once a relay has refused the client. */
  private pass: { token: string; relay: string; isInUse: boolean } | undefined;
  private readonly watchers = new Set<Partial<Watcher>>();

  private constructor(
    readonly allowed: AllowedRelays, private readonly storage: IndexedDBStorage, readonly identity: Identity,
  ) {
    const { key } = identity;
    this.tokens = new Tokens(storage);
    this.book = new Book(storage, key, (who) => this.tell('talk', who));
    this.copies = new Copies({
      storage, self: key, book: this.book,
      onRemove: (_, entries) => this.chat.end(entries), alert: (text) => this.tell('alert', 'devices', text),
    });
    this.book.onDelete = (who, entries, isAll) => this.copies.delete(who, entries, isAll);
    this.chat = new Chat({
      storage, self: key, book: this.book, copies: this.copies, client: () => this.client,
      alert: (text) => this.tell('alert', 'file', text), onError: (err) => this.log.add(messageOf(err), true),
    });
    this.blocks = new Blocks({
      storage, client: () => this.client, choicesArrived: () => this.choices.contactsArrived(),
      onChange: () => this.tell('blocks'), onError: (err) => this.reportUntoldBlock(err),
    });
    this.groups = new Groups({
      storage, identity, self: key, client: () => this.client, settled: () => this.settled(),
      visit: (relay) => new Client({
        url: allowed.read(relay.url), relay: relay.key, identity, storage: new MemoryStorage(), secondary: true,
        token: (url) => this.tokens.get(url),
      }),
      isContact: (who) => this.book.get(who)?.known === true,
      onChange: () => this.tell('groups'), alert: (text) => this.tell('alert', 'group', text),
    });
    const logError = (err: unknown): void => this.log.add(messageOf(err), true);
    this.people = new People(this.book, this.groups, this.blocks, logError);
    this.chat.labelOf = (who) => this.people.label(who);
    this.chat.onRoom = () => this.logInAgain();
    this.introductions = new Introductions({
      storage, self: key, people: this.people, client: () => this.client, ownName: () => this.groups.name,
      contactsArrived: () => this.choices.contactsArrived(), onError: logError,
    });
    this.invites = new Invites(this.groups);
    this.requests = new GroupRequests(this.groups, this.people);
    this.choices = new Choices({
      book: this.book, blocks: this.blocks, groups: this.groups, people: this.people, requests: this.requests,
      isShared: () => this.isShared,
      onOtherDevice: () => void this.share().catch((err: unknown) => this.reportUnshared(err)),
      onError: (err) => this.reportUnshared(err),
    });
    this.watch({
      talk: (who) => {
        this.choices.compareContact(who);
        this.requests.reconsider(who);
        this.copies.look(who);
        this.chat.look(who);
      },
      groups: () => this.choices.compareGroups(),
    });
    const { check } = this.introductions;
    this.watch({ link: check, talk: check, groups: check });
    this.tables = new Tables({
      self: key,
      find: (game, signal) => this.client.findMatch(`sotto-demo/${game}`, signal),
      send: (to, play, fleeting) => this.sendPlay(to, play, fleeting),
    });
  }

  /** Loads enough to show the list of chats. Everything else has to wait for `finishOpening`. */
  static async open(url: string): Promise<App> {
    const storage = new IndexedDBStorage();
    const app = new App(await AllowedRelays.load(url), storage, await loadOrCreateIdentity(storage, { extractable: true }));
    const [shared, restored] = await Promise.all([
      storage.get(sharedPlace(app.key)), storage.get(restoredPlace(app.key)), app.book.loadContacts(), app.groups.load(),
    ]);
    app.isShared = shared !== undefined || restored !== undefined;
    app.makeClient();
    return app;
  }

  /** Loads the conversations, and connects. */
  async finishOpening(): Promise<void> {
    await Promise.all([this.book.loadTalks(), this.groups.loadFiles()]);
    await this.chat.restore().catch((err: unknown) => this.log.add(messageOf(err), true));
    await this.runClient();
  }

  static deleteIdentity(): Promise<void> {
    return new IndexedDBStorage().delete('identity');
  }

  get key(): Key {
    return this.identity.key;
  }

  /** Whether the relay does not let the client in. */
  get isRefused(): boolean {
    const code = (this.why as { code?: string } | undefined)?.code;
    return this.link === 'ended' && (code === 'not-authenticated' || code === 'denied');
  }

  /** Whether the relay has refused the client with a reason about its invitation (spec guests.md). */
  get refusesInvitation(): boolean {
    return this.link === 'ended' && (this.why as { detail?: string } | undefined)?.detail === 'invitation';
  }

  /** The URL of the selected relay. */
  get url(): string {
    return this.client.server.url;
  }

  /** Returns what others need to write to us. */
  async pairing(): Promise<Pairing> {
    const card = await this.client.cardSerial().catch(() => undefined); // the storage fails: what needs it says so
    const relay = this.relay?.key;
    return { key: this.key, url: this.url.split('?')[0]!, ...(relay && { relay }), ...(card !== undefined && { card }) };
  }

  /** Tells a page what has changed, until the returned function is called. */
  watch(w: Partial<Watcher>): () => void {
    this.watchers.add(w);
    return () => void this.watchers.delete(w);
  }

  /** Shows a problem above every page. */
  alert(kind: AlertKind, problem: Alert | string): void {
    this.tell('alert', kind, problem);
  }

  /** Returns `isOver` for a problem that the next login reports again if it persists. */
  private untilNextLogin(): () => boolean {
    const { interruptions } = this;
    return () => this.link === 'connected' && this.interruptions > interruptions;
  }

  /** Resolves once the page is no longer "connecting". */
  private async settled(): Promise<void> {
    let unwatch!: () => void;
    while (this.link === 'connecting') await new Promise<void>((link) => (unwatch = this.watch({ link }))).then(() => unwatch());
  }

  connect(): void {
    if (this.link === 'ended') return this.start();
    if (!this.client.connected) this.setLink('connecting');
    this.client.connect().catch(() => undefined); // reported by the disconnected event
  }

  disconnect(): void {
    this.client.disconnect();
    this.log.add('disconnected');
    this.setLink('disconnected');
  }

  private logInAgain(): void {
    if (this.link !== 'connected') return;
    this.client.disconnect();
    this.connect();
  }

  /** Connects to the selected relay with an access token, which is remembered for it. */
  async useToken(token: string): Promise<void> {
    await this.tokens.set(this.url, token);
    this.pass = undefined;
    this.connect();
  }

  /** Lets the client log in with an invitation link's pass, if the relay is private and it has nothing better. */
  offerPass(token: string, relay: string): void {
    if (this.pass?.token === token) return;
    this.pass = { token, relay, isInUse: false };
    if (this.link === 'ended') queueMicrotask(() => this.link === 'ended' && this.tryPass(this.why));
  }

  /** Starts again with the pass after a refusal, unless that has been tried. It reports whether it does. */
  private tryPass(why: Error | undefined): boolean {
    const { pass } = this;
    const code = (why as { code?: string } | undefined)?.code;
    if (pass === undefined || pass.isInUse || (code !== 'not-authenticated' && code !== 'denied')) return false;
    // The page's own relay has served the page that holds the link.
    const relays = [this.allowed.home, pass.relay].filter((url) => url.startsWith('ws') && URL.canParse(url));
    if (!relays.some((url) => sameRelay(url, this.url))) return false;
    [pass.isInUse, pass.relay] = [true, this.url];
    this.start();
    return true;
  }

  /** Adds a relay to the list if it is new, and connects to it. With a key, the relay must have that one. */
  async useRelay(url: string, key?: Key): Promise<void> {
    const objection = this.allowed.objection(url);
    if (objection !== undefined) throw objection;
    if (!this.client.servers.some((s) => sameRelay(s.url, url))) await this.client.addServer(url);
    await this.client.selectServer(url, key);
    if (this.relay?.url !== this.url) this.relay = undefined;
    this.connect();
  }

  /** Returns to the page's own relay if the one selected on an earlier visit is no longer allowed. */
  private async leaveForbiddenRelay(): Promise<void> {
    const objection = this.allowed.objection(this.url);
    if (objection === undefined) return;
    this.alert('relay', because('Your relay is no longer allowed here, so the page now uses its own.', objection));
    await this.useRelay(this.allowed.home);
  }

  /** Begins with a client, which goes on until it is refused for good. */
  private start(options: StartOptions = {}): void {
    this.makeClient(options);
    void this.runClient();
  }

  /** Resolves when the client has read the choices that this browser has stored. It does not wait for the relay. */
  private async runClient(): Promise<void> {
    const listening = this.choices.listen(this.client);
    this.connect();
    await listening.catch((err: unknown) => this.reportUnshared(err));
  }

  private makeClient({ discardUnreadable = false }: StartOptions = {}): void {
    const { storage, identity, log } = this;
    const url = this.allowed.urls.map((address) => ({ url: address }));
    const client = (this.client = new Client({
      url, identity, storage, discardUnreadable, backoff: { min: 300, max: 5000 },
      acceptFile: async (o) => !(await this.isBlocked(o.from)) && this.chat.offers.offered(o),
      acceptGroup: async (owner, id, inviter) => {
        if (owner !== this.key) await this.awaitContact(inviter);
        return this.requests.decide(owner, id, inviter);
      },
      token: (relay) => (this.pass?.isInUse && this.pass.relay === relay ? this.pass.token : this.tokens.get(relay)),
      shareToken: true, // each relay gets only its own
      acceptUnsealed: true, // for users of MERK-BREP; see chatOf
      lateReceipts: true,
      fetchesFiles: true,
      sharedIdentity: this.isShared,
      secondary: false, // the page itself runs in one tab at a time
    }));
    this.channels = new Channels(client);
    this.chat.listen(client, this.isShared);
    this.groups.listen(client);
    this.invites.listen(client);
    this.requests.listen(client);
    if (this.isShared) {
      this.copies.listen(client);
      followAttention(client);
    }
    watchExpiry(client, this.book, (to, entry, lifetime) => {
      this.chat.expire(to, entry, lifetime).catch((err: unknown) => log.add(messageOf(err), true));
    });
    this.setLink('connecting');
    client.on('connected', (relay) => {
      this.relay = relay;
      allowReload();
      if (this.pass?.isInUse) this.pass = undefined; // the relay knows the key from now on
      log.add(`connected to ${relay.url}${relay.firstContact ? ', for the first time' : ''}`);
      this.setLink('connected');
      this.blocks.resume();
      this.checkApplicant().catch(() => undefined); // the next login asks again
    });
    client.on('disconnected', ({ error, retryIn }) => {
      if (client !== this.client || retryIn === Infinity || error.code === 'closed') return;
      if (error.detail === 'client-too-old' && reloadOnce()) return;
      if (retryIn === undefined && this.tryPass(error)) return;
      log.add(`${error.message}${retryIn === undefined ? '' : `; next attempt in ${(retryIn / 1000).toFixed(1)} s`}`, true);
      this.setLink(retryIn === undefined ? 'ended' : 'offline', error);
      return this.leaveForbiddenRelay();
    });
    client.on('message', async (m) => {
      const play = m.type === 'json' && m.protection === 'sealed' ? playOf(m.text) : undefined;
      if (play !== undefined && isIntroduction(play)) return this.introductions.take(m.from, play);
      if (play !== undefined) return this.tables.take(m.from, play);
      const chat = chatOf(m);
      this.introductions.heardFrom(chat);
      if (await this.isBlocked(m.from)) return client.discard(m);
      const what = `${m.protection} ${m.type} from ${shortKey(m.from)}, ${m.bytes.length} bytes`;
      if (!this.book.hasPlaceFor(chat) || this.book.unreadable.has(chat)) {
        client.skip(m);
        if (!this.book.unreadable.has(chat)) this.alert('file', tooManyStrangers);
        return log.add(
          `${what}: left at the relay, because there are too many strangers or the conversation is unreadable`, true,
        );
      }
      log.add(what);
      await this.chat.receive(m);
    });
    client.on('receipt', (r) => this.chat.receipt(r));
    client.on('refused', async (r) => {
      const byRecipient = r.error.code === 'cancelled' || r.error.code === 'unknown-key';
      if (!(await this.chat.refused(r)) && byRecipient && this.book.get(r.to)?.known) {
        this.alert('failure', undelivered(r.to, this.people.label(r.to), r.error));
      }
    });
    client.on('unreadable', ({ from, error }) => {
      if (discardUnreadable) return log.add(`deleted a message from ${shortKey(from)} that cannot be opened`);
      const discard = (): void => {
        this.restart({ discardUnreadable: true }).catch((err: unknown) => log.add(messageOf(err), true));
      };
      const alert = unreadable(this.people.label(from), error, this.isShared, discard);
      this.alert('unreadable', { ...alert, isOver: () => client !== this.client });
    });
    client.on('clock', ({ skew, message }) => this.alert('clock', wrongClock(skew, message, this.untilNextLogin())));
    client.on('file', (p) => this.chat.offers.file(p));
    client.on('gap', ({ room, topic }) => log.add(`messages may have been missed in ${room ?? topic}`));
    client.on('insecure', () => log.add('the connection to the relay is not encrypted; direct messages are still end-to-end encrypted', true));
    client.on('warning', ({ kind, message }) => log.add(message, kind !== 'online'));
    client.on('error', (err) => {
      log.add(messageOf(err), true);
      if (isUnsupported(err)) this.alert('storage', newerData(err));
    });
    client.on('serversChanged', () => this.tell('servers'));
  }

  private async checkApplicant(): Promise<void> {
    const { features } = (await this.client.capabilities()) as { features?: string[] };
    const isApplicant = features?.includes('applicant') === true;
    if (isApplicant === this.isApplicant) return;
    this.isApplicant = isApplicant;
    this.tell('link');
  }

  /** Somebody whom this device does not know may be a contact on another, or be blocked there. */
  private async awaitContact(key: Key): Promise<void> {
    if (!this.book.get(key)?.known) await this.choices.contactsArrived();
  }

  private async isBlocked(key: Key): Promise<boolean> {
    await this.awaitContact(key);
    const contact = this.book.get(key);
    return !contact?.known && (isFormer(contact) || this.blocks.has(key));
  }

  /** Ends the client, as another page takes over. */
  async close(): Promise<void> {
    this.isClosed = true;
    this.book.close();
    this.groups.close();
    await this.client.close();
  }

  /**
   * Makes the identity a shared one, for good. That is stored at once. The client has to be replaced for it, which waits until
   * `until` has settled, so that a handover can finish.
   */
  async share(until?: Promise<unknown>): Promise<void> {
    if (this.isShared) return;
    this.isShared = true;
    await this.storage.set(sharedPlace(this.key), Date.now()).catch((err: unknown) => {
      this.isShared = false;
      throw err;
    });
    this.choices.compareAll();
    const restart = (): Promise<void> => this.restart().catch((err: unknown) => this.reportUnshared(err));
    void Promise.resolve(until).then(restart, restart);
  }

  /** Reports whether another device would get this device's contacts and chats from the relay. */
  async isCopied(): Promise<boolean> {
    return !this.book.hasUncopied && (await this.choices.flush());
  }

  private async restart(options: StartOptions = {}): Promise<void> {
    const { client } = this;
    if (this.isClosed) return;
    this.setLink('connecting');
    await client.close();
    if (!this.isClosed && client === this.client) this.start(options);
  }

  private reportUnshared(err: unknown): void {
    this.log.add(messageOf(err), true);
    // An applicant of a private relay has no records yet.
    if (this.isShared && !this.isClosed && (err as { code?: string }).code !== 'denied') {
      this.alert('devices', unshared(err, this.untilNextLogin()));
    }
  }

  private reportUntoldBlock(err: unknown): void {
    if (!this.client.connected || this.isApplicant) return;
    this.alert('failure', because('The relay has not taken a change to whom you block.', err));
  }

  /** Ends the client, and stores a restored or linked identity in place of this one. The page must then be reloaded. */
  async become(identity: Identity): Promise<void> {
    await this.storage.set(restoredPlace(identity.key), Date.now());
    await replaceIdentity(this.storage, identity);
    await this.close();
  }

  /** Erases what the relay has of the user, except for the messages in groups. */
  async erase(): Promise<void> {
    await this.chat.tokens.eraseAll();
    await this.copies.erase();
    await this.client.erase();
    await this.blocks.clear();
  }

  /** Trusts whatever key the relay has now: after a relay was set up anew. */
  async trustAnew(): Promise<void> {
    await this.client.forgetRelay(this.url);
    this.connect();
  }

  private async sendPlay(to: Key, play: Play, fleeting: boolean): Promise<Sent> {
    try {
      await this.client.send(to, { json: play }, { ephemeral: fleeting, quiet: true });
      return 'taken';
    } catch (err) {
      if (!fleeting) this.log.add(`a move was not sent: ${messageOf(err)}`, true);
      return (err as { code?: string }).code === 'not-here' ? 'away' : 'failed';
    }
  }

  private setLink(link: Link, why?: Error): void {
    if (link !== 'connected') this.interruptions++;
    this.link = link;
    this.why = why;
    this.tell('link');
  }

  private tell<K extends keyof Watcher>(what: K, ...args: Parameters<Watcher[K]>): void {
    for (const w of this.watchers) (w[what] as ((...args: Parameters<Watcher[K]>) => void) | undefined)?.(...args);
  }
}

/** Returns the message of a game in a JSON text, if it is one. */
function playOf(json: string): Play | undefined {
  try {
    const v = JSON.parse(json) as unknown;
    return isPlay(v) ? v : undefined;
  } catch {
    return undefined;
  }
}
