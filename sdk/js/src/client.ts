import { anySignal, untilAborted } from './util/abort.js';
import { Acks } from './inbound/acks.js';
import { aDelay, aSerial, checkChange, checkConfiguration, checkGroupOption, checkSend, checkSendFile } from './arguments.js';
import { fromHex, hex } from './util/bytes.js';
import { Capabilities, type Lifetimes, lifetimesOf } from './session/capabilities.js';
import { ChannelPort } from './channelport.js';
import {
  aBoolean, aFunction, aGroup, aList, anObject, aString, check, checkOptions, checkSignal, optional, withMethod,
} from './util/check.js';
import { Connection } from './session/connection.js';
import { Credentials } from './session/credentials.js';
import { Contacts } from './e2ee/contacts.js';
import type { Names } from './crypto/group.js';
import type { Key } from './crypto/identity.js';
import { LetterKeys } from './crypto/letterkeys.js';
import { Dispatcher } from './dispatcher.js';
import { asError, malformed, SottoError } from './errors.js';
import { Emitter, type Off } from './util/events.js';
import { type FileProgress, FileReceiver } from './transfer/filereceive.js';
import { FileSender } from './transfer/filesend.js';
import { announceMove, moveGroup } from './groups/announce.js';
import { isDeviceGroup } from './groups/devicegroup.js';
import type { ChangeOptions, Group } from './groups/group.js';
import { Groups } from './groups/groups.js';
import type { LinkUser } from './groups/linkuser.js';
import { formatGroupName, type GroupName, parseGroupName } from './groups/name.js';
import { type GroupTopics, topicsOf } from './groups/topics.js';
import { IdentityRecords, type RecordOptions } from './identityrecords/application.js';
import { FormerCards } from './e2ee/formercards.js';
import { RecordTable } from './identityrecords/table.js';
import { Inbox } from './inbound/inbox.js';
import { JobRunner } from './inbound/jobrunner.js';
import { LateReceipts } from './inbound/latereceipts.js';
import { readKey, readURL } from './util/input.js';
import { Keyring } from './e2ee/keyring.js';
import { type Body, contentOf, type Letter } from './letter.js';
import { Listeners } from './inbound/listeners.js';
import { Logins } from './logins.js';
import { LogLinks } from './session/loglinks.js';
import type { LogPort } from './logport.js';
import { Matches } from './subscription/match.js';
import { modeOf } from './session/mode.js';
import { Notices } from './e2ee/notices.js';
import type { ClientEvents, ClientOptions } from './options.js';
import { Admission } from './outbox/admission.js';
import { Outbox } from './outbox/outbox.js';
import { Pacer } from './session/pacer.js';
import type { Parts } from './parts.js';
import { Patience } from './util/patience.js';
import { Visibility, type Watch, Watches } from './subscription/presence.js';
import { type GroupOption, type JoinedRoom, type Publication, Publications } from './subscription/publications.js';
import { Receiver } from './inbound/receiver.js';
import { Records } from './store/records.js';
import { Refusals } from './outbox/refusal.js';
import { type Events, Reporter } from './reporter.js';
import { type Answer, Requests } from './session/requests.js';
import { Retry } from './session/retry.js';
import { Siblings } from './session/siblings.js';
import { Ability, Role } from './session/role.js';
import { Seen } from './store/seen.js';
import { type Outgoing, type Receipt, receiptOf, Sender, type SendOptions } from './outbox/sender.js';
import type { SendFileOptions, SendPart } from './transfer/sending.js';
import { type Server, Servers } from './session/servers.js';
import type { WebSocketClass } from './session/session.js';
import { Finisher } from './shutdown.js';
import { removeAbandonedCopies } from './spool/spool.js';
import { MemoryStorage, type Storage } from './store/storage.js';
import { Transmitter } from './outbox/transmitter.js';
import { addressOf, forgetKey } from './session/trust.js';
import { newFrame, Type } from './wire/frame.js';
import { encodeAddServer } from './wire/nodeinfo.js';
import { Work } from './work.js';
import { Worker } from './inbound/worker.js';

/** How long a worker that is closing waits for the receipts of its notices, in ms. A job is answered only after its notice. */
const noticeTime = 5000;

/**
 * A client of a sotto relay. It keeps one identity logged in, reconnecting as needed. It seals
 * outgoing messages, opens incoming ones, and resends each message until it is stored durably or
 * acknowledged.
 *
 * All methods may be called at any time, including from listeners. Those that need the relay
 * wait for a connection.
 */
export class Client extends Emitter<ClientEvents> {
  /** What this identity's devices share. */
  readonly records: IdentityRecords;
  /** @internal */
  readonly recordTable: RecordTable;
  /** @internal */
  readonly channelPort: ChannelPort;
  /** @internal */
  readonly logPort: LogPort;
  private readonly storage: Storage;
  private readonly connection: Connection;
  /** @internal */
  readonly requests: Requests;
  private readonly keyring: Keyring;
  private readonly contacts: Contacts;
  private readonly inbox: Inbox;
  private readonly outbox: Outbox;
  private readonly letterKeys: LetterKeys;
  /** @internal */
  readonly sender: Sender;
  private readonly publications: Publications;
  private readonly matches: Matches;
  private readonly visibility: Visibility;
  private readonly watches: Watches;
  private readonly acks: Acks;
  /** @internal */
  readonly receiver: Receiver;
  /** @internal */
  readonly worker: Worker | undefined;
  private readonly role: Role;
  private readonly siblings: Siblings;
  private readonly eventPort: Events = {
    emit: (name, value) => this.emit(name, value),
    hasListener: (name) => this.listenersOf(name).length > 0,
  };
  private readonly reporter = new Reporter(this.eventPort);
  private readonly pacer = new Pacer();
  private readonly work = new Work();
  private readonly finisher = new Finisher(this.work, {
    load: () => this.siblings.check().then(() => this.outbox.load()),
    stop: () => this.stop(false),
    warn: (warning) => this.reporter.warn(warning),
  });
  /** @internal */
  readonly links = new LogLinks(this.pacer);
  /** @internal */
  readonly relay = new Capabilities((answer) => this.logins.adopt(answer));
  /** @internal */
  readonly groupKeys: Groups;
  private readonly filesOut: FileSender;
  private readonly filesIn: FileReceiver;
  private readonly known: Servers;
  private readonly messageListeners: Listeners;
  private readonly logins: Logins;
  private readonly dispatcher: Dispatcher;
  private running: Promise<SottoError> | undefined;
  /** This is aborted with the result of `running`. */
  private readonly ended = new AbortController();
  /** The options may contain a token, so the field is one that no inspection shows. */
  readonly #options: ClientOptions;

  constructor(options: ClientOptions) {
    super();
    checkConfiguration(options);
    this.#options = options;
    void removeAbandonedCopies();
    const { identity } = options;
    const { reporter } = this;
    const mode = modeOf(options);
    const WebSocket = options.WebSocket ?? (globalThis.WebSocket as WebSocketClass | undefined);
    if (WebSocket === undefined) {
      throw malformed('WebSocket is not available; set the option WebSocket, for example from the package ws');
    }
    const credentials = new Credentials(WebSocket, options);
    const of = (what: string) => `${what}/${identity.key}/`;
    const onError = (err: Error) => this.emit('error', err);
    const storage = (this.storage = new Records(options.storage ?? new MemoryStorage(), onError));
    const servers = typeof options.url === 'string'
      ? [{ url: options.url, ...(options.relay && { key: options.relay }) }]
      : options.url;
    this.known = new Servers(servers, storage, () => this.emit('serversChanged', this.servers));
    const lock = `sotto/${of('primary')}${addressOf(this.known.selected.url)}`;
    this.role = new Role(lock, mode.secondary, storage.persistent, () => this.ability);
    this.siblings = new Siblings(`${lock}/client/`, () => {
      this.outbox.expectMore();
      if (!this.role.secondary) this.outbox.load().catch((err: unknown) => onError(asError(err)));
    });
    this.role.onClaim = () => this.claimPrimary();
    const patience = new Patience(options.retryTimeout ?? undefined, Boolean(options.durable));
    this.requests = new Requests((notice) => this.dispatcher.notice(notice), patience);
    this.recordTable = new RecordTable({ identity, storage, links: this.links, requests: this.requests, onError });
    this.records = new IdentityRecords(this.recordTable, onError);
    this.channelPort = new ChannelPort(identity, this.requests, this.pacer, onError, this.work);
    const former = mode.isShared ? new FormerCards(this.recordTable) : undefined;
    this.keyring = new Keyring(identity, storage, of('card'), this.requests, onError, this, former, options.fetchesFiles);
    this.contacts = new Contacts({
      storage, prefix: of('contact'), requests: this.requests, onError, hasStorage: Boolean(options.storage),
      online: () => this.connection.online(),
      wrongClock: () => this.relay.wrongClock,
    });
    this.outbox = new Outbox(
      storage, of('outbox'), options.pending?.messages ?? 1024, options.pending?.bytes ?? 32 << 20, onError,
      (p) => {
        if (p.error === undefined) this.emit('receipt', receiptOf(p));
        else if (isRefusal(p.error)) this.emit('refused', { ...receiptOf(p), error: p.error });
      },
    );
    this.outbox.onFullOfUnread = () => reporter.fullOfUnread();
    const admission = new Admission(this.outbox);
    this.letterKeys = new LetterKeys(identity);
    this.sender = new Sender({
      identity, letterKeys: this.letterKeys, contacts: this.contacts, outbox: this.outbox, admission, patience, work: this.work,
      x25519: (contact) => options.x25519?.(contact),
    });
    const refusals = new Refusals({
      outbox: this.outbox, patience, queue: this.work.queue, durable: Boolean(options.durable),
      isRestoring: (room) => this.publications.isRestoring(room),
      onWaiting: (to, refusal) => reporter.messagesWait(to, refusal),
    });
    const transmitter = new Transmitter({
      identity, contacts: this.contacts, outbox: this.outbox, admission, refusals, requests: this.requests, pacer: this.pacer,
      channels: this.channelPort, letterKeys: this.letterKeys,
    });
    this.acks = new Acks(identity);
    this.inbox = new Inbox({
      seen: new Seen({ storage, prefix: of('seen'), batchPrefix: of('seenbatch'), mayRepeat: options.mayRepeat ?? 0, onError }),
      acks: this.acks, role: this.role, onError, stopsListeners: mode.isStandby,
      looksAhead: () => options.acceptFile !== undefined || this.groupKeys.consent.isPossible || this.groups.length > 0,
      crowding: () => this.receiver.crowding(),
      senderQuota: () => this.relay.senderQuota,
      open: (f, session) => this.receiver.open(f, session),
      discardAgain: (f) => this.receiver.discardAgain(f),
      deliver: (delivery, opened) => this.receiver.deliver(delivery, opened),
    });
    this.publications = new Publications({
      self: identity.key, requests: this.requests, handlers: this.work.handlers, onError,
      publish: (type, flags, prepare) => this.sender.publish(type, flags, prepare),
      retains: (group, name) => this.groupKeys.retains(group, name),
      isHolding: (group) => this.groupKeys.isHolding(group),
      awaitKey: (group) => this.groupKeys.awaitKey(group),
      onLaterKey: (group) => this.groupKeys.askForKey(group),
      onOlderKey: (group, writer) => this.groupKeys.tellAgain(group, writer),
      onGap: (gap) => this.emit('gap', gap),
    });
    this.matches = new Matches(this.requests);
    this.visibility = new Visibility(options.visible ?? false, this.requests, onError);
    this.watches = new Watches(this.requests, onError);
    const notices = new Notices({
      keyring: this.keyring, contacts: this.contacts, outbox: this.outbox, admission, sender: this.sender, patience,
      pool: mode.isWorker, onFailure: (failure) => this.emit('refused', failure),
    });
    const send: SendPart = (to, content, o = {}, how = {}) => this.sender.send(to, content, o, { ...how, keep: false });
    this.filesOut = new FileSender(send, async (to, signal) => {
      const room = await this.relay.fileRoom();
      const secondary = this.secondary || mode.isStandby; // an answer can be lost when the role changes
      return { room: room > 0 && (await this.contacts.takesStoredFiles(to, signal)) ? room : 0, secondary };
    });
    const lateReceipts = options.lateReceipts ? new LateReceipts(this.sender) : undefined;
    const onFile = (p: FileProgress) => {
      if (p.whole) lateReceipts?.send(p.from, fromHex(p.transfer, 16)!);
      this.emit('file', p);
    };
    this.filesIn = new FileReceiver(send, options.acceptFile ?? (() => 'later'), onFile, {
      room: () => this.relay.fileRoom(),
      refetch: () => this.connection.reconnect(),
      dropped: (from, transfer, reply) => notices.send(from, transfer, 'discarded', reply),
    });
    this.groupKeys = new Groups({
      identity, storage, prefix: of('group'), cardPrefix: of('lasting'), records: this.recordTable, isShared: mode.isStandby,
      patience,
      accept: options.acceptGroup ? (...args) => options.acceptGroup!(...args) : undefined,
      send: (to, content, { id, quiet, ...how }) =>
        this.sender.send(to, content, { until: 'queued', quiet }, { ...how, id: id && Promise.resolve(id) }),
      seal: (to, content, id) => this.sender.sealed(to, content, id),
      open: async (f) => (await this.receiver.decrypt(f)).content,
      expireCard: (key) => this.contacts.expire(key),
      hasNoCard: (key) => this.contacts.hasNoCard(key),
      ask: (verb, fields, signal) => this.requests.ask(verb, fields, signal),
      hasStorage: Boolean(options.storage), isWorker: mode.isWorker,
      lacksInbox: () => this.logins.session?.secondary === true,
      isSecondary: () => this.role.secondary,
      online: () => this.connection.online(),
      retry: (f, signal) => this.links.retry(f, signal),
      login: () => this.logins.pending,
      clear: (name) => this.publish(name, '', { clear: true, retain: true }),
      onEpoch: (group) => this.publications.followEpoch(group),
      emit: (event, group) => {
        if (event === 'groupRemoved') this.publications.endGroup(group);
        if (!isDeviceGroup(group, identity.key)) this.emit(event, group);
      },
      onError,
    });
    this.logPort = {
      identity, storage, patience, work: this.work, onError,
      beforeClose: new Set(),
      stopped: () => this.links.error,
      isOffline: () => !this.connected && this.links.error === undefined,
      retry: (f, signal) => this.links.retry(f, signal),
      ending: (group) => this.groupKeys.table.handle(group).ending,
      host: (link, group, signal) => this.groupKeys.host(link, group, signal),
      view: (link, group, seen) => this.groupKeys.view(link, group, seen),
      moved: (link, group) => this.groupKeys.logs.moved(link, group),
    };
    this.messageListeners = new Listeners({
      inbox: this.inbox, relay: this.relay, role: this.role, sender: this.sender, work: this.work, isWorker: mode.isWorker,
      list: () => this.listenersOf('message'),
      login: () => this.logins.pending,
      skip: (letter) => this.skip(letter),
    });
    this.receiver = new Receiver({
      identity, notices, onError, keyring: this.keyring, filesIn: this.filesIn, filesOut: this.filesOut, groups: this.groupKeys,
      patience, lateReceipts, onLateReceipt: (to, id) => this.emit('receipt', { id, to, status: 'read' }),
      relay: this.relay, acceptUnsealed: Boolean(options.acceptUnsealed), sealedOnly: Boolean(options.sealedOnly),
      discardUnreadable: Boolean(options.discardUnreadable), pool: mode.isWorker,
      isManualContact: (key) => options.x25519?.(key) !== undefined,
      hasSent: (id) => this.outbox.find(hex(id)) !== undefined,
      onLetter: (letter) => this.messageListeners.deliver(letter),
      onListenerFailure: (letter, err) => reporter.listenerFailed(letter, err),
      onUnreadable: (message) => reporter.unreadable(message, this.unreadableCount),
      onUnsealed: (err) => reporter.unsealed(err),
    });
    if (mode.isWorker) this.worker = this.newWorker(notices, onError);
    this.connection = new Connection({
      identity, storage, credentials, servers: this.known, role: this.role, asksStandby: mode.isStandby, worker: mode.isWorker,
      allowLegacy: options.allowLegacy ?? false, shareToken: Boolean(options.shareToken),
      retry: new Retry(options.backoff?.min, options.backoff?.max),
      onFrame: (f, session) => this.dispatcher.receive(f, session),
      onPace: (fast) => this.requests.tell('set_pace', { fast }),
      onRole: (session) => this.logins.changeRole(session),
      onUp: (session, signal) => this.logins.begin(session, signal),
      onDown: (error, retryIn) => reporter.down(error, retryIn),
    });
    const parts: Parts = {
      events: this.eventPort, lateReceipts, reporter, transmitter,
      channelPort: this.channelPort, connection: this.connection, contacts: this.contacts, filesIn: this.filesIn,
      groups: this.groupKeys, inbox: this.inbox, keyring: this.keyring, links: this.links, listeners: this.messageListeners,
      matches: this.matches, pacer: this.pacer, publications: this.publications, receiver: this.receiver,
      recordTable: this.recordTable, relay: this.relay, requests: this.requests, role: this.role, servers: this.known,
      visibility: this.visibility, watches: this.watches, worker: this.worker,
    };
    this.logins = new Logins({ identity, mode, durable: Boolean(options.durable) }, parts);
    this.dispatcher = new Dispatcher(parts);
  }

  private newWorker(notices: Notices, onError: (err: Error) => void): Worker {
    const { acks, inbox, receiver, relay, work } = this;
    const { concurrency, mayRepeat, maxAttempts } = this.#options;
    const runner = new JobRunner({
      maxAttempts: maxAttempts ?? 10, acks, inbox, notices, receiver, relay, onError, onDead: (err) => this.advise(err),
    });
    const worker = new Worker({
      concurrency: concurrency ?? 1, mayRepeat: mayRepeat ?? 0, acks, runner, unanswered: work.callers, onError,
      isReady: () => this.connected && relay.hasTime && this.messageListeners.isListening && !inbox.isClosed,
    });
    work.handlers.closed.addEventListener('abort', () => worker.update());
    return worker;
  }

  /** The client's public key, which is its address. */
  get key(): Key {
    return this.#options.identity.key;
  }

  /** Whether the client is logged in at the moment. */
  get connected(): boolean {
    return this.logins.isConnected;
  }

  /** Whether the client is secondary at the moment. A change is followed by a `connected` event. */
  get secondary(): boolean {
    return this.logins.isSecondary;
  }

  /**
   * The number of messages that this client cannot read and has left at the relay during its present session. See the event
   * `unreadable` and the option `discardUnreadable`.
   */
  get unreadableCount(): number {
    return this.receiver.leftUnread.size;
  }

  /**
   * Takes the primary role from another client with the option `standby`, which stays connected. Call it when a person turns
   * to this device. In a further tab of a browser, it gives the role to the tab that receives messages there.
   *
   * It rejects with `denied` if the current primary client is not a standby client, and with `overloaded` if the role has been
   * claimed too often.
   */
  async claimPrimary(): Promise<void> {
    return this.logins.claimPrimary();
  }

  /**
   * Starts the client and resolves once it is logged in and has published its card, for which it
   * gives the relay 5 s. A new device also waits for the groups of its identity. A device that has just become shared waits
   * until the other devices can get the keys in its storage. Failed attempts are retried, so the call rejects
   * only on a permanent error, such as `denied`, `key-mismatch`, or `unsupported-version` at a relay of another release.
   * Aborting the signal ends the wait but does not stop the client.
   */
  async connect(signal?: AbortSignal): Promise<void> {
    checkSignal(signal);
    if (this.connected) return;
    this.connection.resume();
    let off!: Off;
    const up = new Promise<void>((resolve) => (off = this.on('connected', () => resolve())));
    this.running ??= this.run();
    await untilAborted(up, signal ? anySignal([signal, this.ended.signal]) : this.ended.signal).finally(off);
  }

  /** Goes offline until the next `connect`. Pending calls wait, and subscriptions and rooms are restored then. */
  disconnect(): void {
    this.acks.flush();
    this.connection.pause();
  }

  private async run(): Promise<SottoError> {
    let why: SottoError;
    try {
      why = await this.connection.run(this.prepare());
    } catch (err) {
      why = asError(err); // the storage has failed
    }
    this.finisher.stopped(why);
    void this.channelPort.shutDown(why);
    this.requests.close(why);
    this.requests.patience.close(why);
    this.links.close(why);
    this.publications.close();
    this.matches.close(why);
    const stored = this.outbox.close(why);
    this.letterKeys.close();
    this.inbox.close();
    this.messageListeners.wake();
    this.filesOut.close(why);
    this.filesIn.close();
    this.keyring.close();
    this.contacts.close();
    this.groupKeys.close(why);
    this.relay.giveUp();
    this.role.close();
    this.siblings.close();
    this.reporter.stopped(why);
    await untilAborted(stored, AbortSignal.timeout(1000)).catch(() => undefined); // a storage that hangs must not block `close`
    this.ended.abort(why);
    return why;
  }

  private async prepare(): Promise<void> {
    const takeOver = async () => {
      this.outbox.expectMore();
      await Promise.all([this.inbox.load(), this.outbox.load()]).catch((err: unknown) => this.emit('error', asError(err)));
    };
    await this.role.start(takeOver, () => {
      this.connection.reconnect();
      this.resumeDelivery();
    });
    if (this.storage.persistent) await this.siblings.start();
    await this.recordTable.load();
    await Promise.all([this.known.load(), this.inbox.load(), this.outbox.load(), this.groupKeys.load()]);
    void this.contacts.prune();
  }

  /**
   * Waits until the relay has answered all messages, publications, log entries and edits of documents that were queued before.
   * While offline, it waits for a connection. It rejects if one fails meanwhile, or if one for which no call was waiting has
   * failed since the previous flush. After an abort, they stay queued.
   *
   * Without the option `durable`, it stops waiting for a full inbox after 2 minutes without progress. It then rejects with an
   * error that has the detail `waiting` and says how many messages are waiting. Those messages stay queued too.
   */
  async flush(signal?: AbortSignal): Promise<void> {
    checkSignal(signal);
    return this.finisher.flush(signal);
  }

  /**
   * Stops the client without losing the work that it has accepted. Further messages stay at the relay, and new calls are refused
   * as not delivered. Running listeners and handlers finish, and can still send. Then new sends reject with `closed`, and the
   * client flushes and closes. A listener or handler must not await it.
   *
   * Give it a signal with a timeout, since it waits for a connection if anything is queued. After an abort it closes at once.
   * It rejects with a ShutdownError if work is left, or a queued message has failed since the last flush.
   */
  async shutdown(signal?: AbortSignal): Promise<void> {
    checkSignal(signal);
    return this.finisher.shutdown(signal);
  }

  /**
   * Stops the client permanently. Pending calls reject with `closed`. Pending messages stay in
   * the storage for the next client. Open channels are aborted. A letter whose listener has returned
   * is acknowledged first, so a listener should not await this. If there is a connection, unsaved edits of
   * shared documents get 5 s to reach the relay, and a group that was just joined gets 1 s to be recorded
   * for the other devices.
   *
   * If there is a connection, `close` also waits up to 5 s for the relay to accept the queued messages and log entries that are
   * not saved in a storage. It passes no messages to the listeners meanwhile. It does not wait for files, for ephemeral messages,
   * for messages whose `send` is still pending, or for room in a full inbox. It resolves with the number of queued messages that
   * this call has dropped, or that were refused meanwhile. See also `shutdown`.
   *
   * A worker of a pool waits up to 5 s for the relay to accept its notices, and up to 5 s more for the relay to read the outcomes
   * of its jobs.
   */
  close(): Promise<number> {
    return this.stop(true);
  }

  private async stop(sendsUnstored: boolean): Promise<number> {
    const failedBefore = this.work.queue.unattendedFailures;
    if (this.logPort.beforeClose.size > 0) await Promise.all([...this.logPort.beforeClose].map((f) => f()));
    if (this.groupKeys.accepted.isBehind) await this.groupKeys.settleRecord(AbortSignal.timeout(1000));
    this.inbox.close();
    this.worker?.update();
    if (sendsUnstored && this.logins.session !== undefined && this.finisher.hasUnstored) {
      await this.finisher.sendUnstored(this.logins.sessionSignal!);
    }
    if (this.worker?.busy) await this.inbox.finish(noticeTime);
    else if (this.inbox.busy) await this.inbox.finish();
    this.acks.flush();
    const closed = new SottoError('closed', 'closed');
    if (this.channelPort.user !== undefined) await this.channelPort.shutDown(closed);
    this.connection.close(closed);
    this.running ??= this.run();
    const wasRunning = (await this.running) === closed;
    return wasRunning ? this.finisher.dropped + this.work.queue.unattendedFailures - failedBefore : 0;
  }

  override on<K extends keyof ClientEvents>(name: K, f: (value: ClientEvents[K]) => unknown): Off {
    const off = super.on(name, f);
    if (name !== 'message') return off;
    this.resumeDelivery();
    return () => {
      off();
      this.worker?.update();
    };
  }

  private get ability(): number {
    if (!this.connection.isAvailable) return Ability.offline;
    return this.messageListeners.isListening ? Ability.listening : Ability.online;
  }

  /** Lets the letters and jobs go on that have waited for a listener, or for a change of role. */
  private resumeDelivery(): void {
    this.messageListeners.wake();
    this.worker?.update();
  }

  /**
   * Sends a message, sealed by default, and resolves when it reaches the status `options.until`.
   * Messages to one recipient are sent in the order of the calls. While that recipient is connected
   * but falling behind they wait, and those that a `message` listener sends may pass the others.
   * A listener that awaits them is held up for about 2 s in all by one recipient; after that, a message
   * that the relay has no room for rejects with `quota` or `inbox-full`.
   *
   * In Node.js, at a durable relay, the message is usually not written to the client's storage. It is written only if the status
   * `stored` takes over 100 ms, if the connection ends, or if a later message to the same recipient is written. With `until` set
   * to `queued` or `read`, it is always written. A crash before the call has settled may lose the message, so give the message an
   * `idempotencyKey`, and send it again after a crash.
   *
   * It rejects with `too-large` if the message exceeds 4 MiB once padded and sealed, with `card`
   * if the recipient's card cannot be trusted or it uses MERK-BREP (with the detail `legacy-recipient`), and with the relay's
   * code if the relay refuses it.
   */
  async send(to: Key, body: Body, options: SendOptions = {}): Promise<Receipt> {
    checkSend(options);
    return this.work.sends.enter(() => this.sender.send(readKey(to), contentOf(body), options));
  }

  /**
   * Sends messages as `send` does with `{ until: 'queued' }`, but with one write of the storage for up to 256 of them. Follow
   * them with `flush`, or the events `receipt` and `refused`. After an invalid argument, none is sent. If one fails otherwise, it
   * rejects with the first error, and the other messages are still sent. The error's `outcome` is then `unknown`, so give each
   * message an `idempotencyKey` if you repeat batches.
   */
  async sendBatch(messages: Outgoing[], signal?: AbortSignal): Promise<Receipt[]> {
    check('the messages', messages, aList);
    checkSignal(signal);
    const letters = Array.from(messages, (message) => {
      check('each message', message, anObject);
      const { to, body, ...options } = message;
      checkSend(options);
      return { to: readKey(to), content: contentOf(body), options };
    });
    return this.work.sends.enter(() => this.sender.sendBatch(letters, signal));
  }

  /**
   * Passes a message to the listeners again after `delay` ms, at most 7 days, with the next `attempt`. Meanwhile it stays at the
   * relay, its sender's later messages wait, and those of others go on. At its deadline it is discarded. Call it from a `message`
   * listener. In a pool, the call counts as a failed attempt, no other message waits, and any worker may get the next attempt.
   */
  retryAfter(letter: Letter, delay: number): void {
    check('the delay', delay, aDelay);
    this.receiver.retryAfter(letter, delay);
  }

  /**
   * Leaves a message at the relay, where it does not block others, until the next login. Call it
   * from a `message` listener. In a pool, the message comes again after a minute, and no attempt is counted.
   */
  skip(letter: Letter): void {
    this.receiver.choose(letter, 'skip');
  }

  /**
   * Acknowledges a message only once `work` has resolved, and leaves it at the relay if that rejects. Unlike a listener that
   * awaits the work, it lets up to 31 further messages reach the listeners meanwhile. Call it from a `message` listener.
   * In a pool, calling it is the same as awaiting the work.
   */
  acknowledgeAfter(letter: Letter, work: Promise<unknown>): void {
    this.receiver.acknowledgeAfter(letter, work);
    this.work.handlers.run(() => work).catch(() => undefined);
  }

  /**
   * Deletes a message at the relay without confirming that it was read. The sender of a sealed
   * message is told. Call it from a `message` listener.
   */
  discard(letter: Letter): void {
    this.receiver.choose(letter, 'discard');
  }

  /**
   * Sends a file of any size, sealed, and resolves when the recipient has all of it. If the
   * recipient does not answer and the file fits the relay's quota, it is left there: see
   * `options.until`. The transfer resumes after a reconnect.
   * It rejects with `cancelled` if the recipient refuses or cancels.
   */
  async sendFile(to: Key, file: Blob, options: SendFileOptions = {}): Promise<void> {
    checkSendFile(file, options);
    return this.work.sends.enter(() => this.inbox.ahead.during(this.filesOut.sendFile(readKey(to), file, options)));
  }

  /** The groups that this client owns or has joined, once it has a key of theirs. Stored groups are loaded by `connect`. */
  get groups(): Group[] {
    return this.groupKeys.table.list().filter((group) => !isDeviceGroup(group, this.key));
  }

  /**
   * Returns the group with a name, as in `group.name`, or with an owner and an id. The group need not have arrived: its `epoch`
   * is then 0, and the same object is used when it does. Using its logs, topics or rooms joins a hosted group that lists this
   * client.
   */
  group(name: string | GroupName): Group {
    return this.groupKeys.table.handle(parseGroupName(typeof name === 'object' && name !== null ? formatGroupName(name) : name));
  }

  /** Returns a group's topics and rooms, which are always sealed. Members hear one another only if they choose the same `names`. */
  topics(group: Group, names: Names = 'clear'): GroupTopics {
    check('the group', group, aGroup);
    checkGroupOption({ group, names });
    return topicsOf(this, group, names);
  }

  /**
   * Creates a group owned by this client. With `readOnly`, only the owner and the admins can ever write in its logs, chat and
   * documents. The call then waits for a connection, and rejects with `unsupported-version` if the relay keeps no logs.
   */
  async createGroup(options: { readOnly?: boolean } = {}): Promise<Group> {
    checkOptions(options, { readOnly: aBoolean });
    return options.readOnly ? this.groupKeys.createReadOnly() : this.groupKeys.create();
  }

  /**
   * Adds members to a group and queues the group key for them. A key that is already a member only gets another invitation. Pass
   * many keys in one call, because all members are told of each change. Rejects with `denied` unless this client is the owner or
   * an admin. In a group with logs or admins, changes wait for the group's relay, and there can be 256 members.
   */
  async invite(group: Group, members: Key | Key[], options: ChangeOptions = {}): Promise<void> {
    const acceptsLoss = checkChange(group, options);
    return this.groupKeys.change(group, 'add', [members].flat().map(readKey), acceptsLoss);
  }

  /**
   * Removes a member and starts a new epoch, whose key is sent to the remaining members. Rejects
   * with `denied` unless this client is the owner, or an admin that removes an ordinary member.
   *
   * It first clears the values that this client has retained under the group's blinded names
   * (the latest 1,024), waiting for the relay if there are any. A failure to clear is an `error`
   * event. Values retained by other members are not cleared.
   */
  async expel(group: Group, member: Key, options: ChangeOptions = {}): Promise<void> {
    const acceptsLoss = checkChange(group, options);
    return this.groupKeys.change(group, 'remove', [readKey(member)], acceptsLoss);
  }

  /**
   * Chooses the members that may invite and remove others. Rejects with `denied` unless this client is
   * the owner. From then on the relay keeps the list of members, and so learns it. Dismissing an admin starts a new epoch,
   * and ends that admin's links.
   */
  async setAdmins(group: Group, admins: Key[], options: ChangeOptions = {}): Promise<void> {
    const acceptsLoss = checkChange(group, options);
    check('the admins', admins, aList);
    return this.groupKeys.change(group, 'setAdmins', admins.map(readKey), acceptsLoss);
  }

  /**
   * Makes the current relay the host of a group's roster and logs. Use it if the former one is gone, or has lost its
   * identity. Only the owner may. Members follow when they connect there. Logs are not copied, and admins' changes that
   * the owner has not heard of are lost.
   *
   * If the former relay is still running, call `announceMove` next. At a relay that holds such a move, this call lifts it.
   * A private relay does not admit the guests of the former one, so give them a new link.
   */
  async moveGroup(group: Group, options: ChangeOptions = {}): Promise<void> {
    const acceptsLoss = checkChange(group, options);
    return moveGroup(this.groupKeys, group, acceptsLoss);
  }

  /**
   * Tells a group's former relay that the group is now at `url`, which must contain no token. Call it after `moveGroup`.
   * `former` is a client of the owner at that relay, and needs no storage. From then on, appends, snapshots and changes reject
   * there with a MovedError, and readers get one after the last entry.
   *
   * A member may have been removed at the former relay, but still be on the roster that was moved. The call removes such members
   * at the new relay too, and returns their keys. It can be called again, for example to correct the URL. The signal ends the
   * wait for a connection.
   */
  async announceMove(group: Group, former: Client, url: string, signal?: AbortSignal): Promise<Key[]> {
    check('the group', group, aGroup);
    check('the former client', former, withMethod('announceMove', 'a Client'));
    check('the URL', url, aString);
    checkSignal(signal);
    return announceMove(this.groupKeys, former.groupKeys, group, url, signal);
  }

  /**
   * Forgets a group's keys, and asks its owner and admins to remove this client. Rejects with
   * `denied` for an owner that has not removed all members.
   *
   * It also refuses an invitation for good: `await client.leaveGroup(client.group({ owner, id }))`, for example within
   * `acceptGroup`. It rejects with `unknown-key` if there is neither a group nor an invitation, or it needs a connection to
   * find one. The relay of a group with logs or admins remembers the leaving, so that none of the identity's devices is
   * asked about the group until it is invited again, or opens one of its logs.
   */
  async leaveGroup(group: Group): Promise<void> {
    check('the group', group, aGroup);
    return this.groupKeys.change(group, 'leave');
  }

  /**
   * Returns the hosted groups that the identity has on any of its devices, with the aliases that its user has given them.
   * The client need not have fetched them yet; opening a log does that. It waits for a connection, and rejects with
   * `unsupported-version` if the session has no `records`.
   */
  async acceptedGroups(options: RecordOptions = {}): Promise<{ group: Group; alias: string }[]> {
    const listed = await this.groupKeys.accepted.list(options.signal);
    const all = listed.map(([name, alias]) => ({ group: this.group(name), alias }));
    return all.filter(({ group }) => !isDeviceGroup(group, this.key));
  }

  /**
   * Gives a hosted group a name of up to 255 bytes, which only the identity's own devices see, in `acceptedGroups`. An empty
   * one removes the alias. It resolves when the relay has stored the change, and rejects with `denied` if another group has it.
   */
  async setGroupAlias(group: Group, alias: string, options: RecordOptions = {}): Promise<void> {
    check('the group', group, aGroup);
    check('the alias', alias, aString);
    return this.groupKeys.accepted.setAlias(group, alias, options.signal);
  }

  /**
   * Subscribes to the topics that match a filter, in which `+` is any one level and a final `#`
   * any number of levels. Resolves to a function that unsubscribes. After a reconnect the client
   * resubscribes and emits `gap`.
   */
  async subscribe(
    filter: string, f: (p: Publication) => void, options: GroupOption & { signal?: AbortSignal },
  ): Promise<() => Promise<void>> {
    check('the filter', filter, aString);
    check('the listener', f, aFunction);
    checkGroupOption(options);
    if (options.group && !options.group.state) await this.groupKeys.find(options.group, options.signal);
    return this.publications.subscribe(filter, f, options, options.signal);
  }

  /**
   * Publishes to a topic, in the order of the calls, and resolves on the relay's receipt. With
   * `retain` the relay keeps the value for later subscribers, and an empty body clears it. A group's
   * publication, and those after it, wait while the client finds out whether it has missed a removal.
   */
  async publish(topic: string, body: string | Uint8Array, options: GroupOption & { retain?: boolean }): Promise<void> {
    check('the topic', topic, aString);
    checkGroupOption(options);
    return this.publications.publish(topic, body, options);
  }

  /**
   * Joins a room and calls f for each message from the others. After a reconnect the client
   * rejoins and emits `gap`. A room can be joined several times, and the client stays in it until `leave` has been called for
   * every join.
   */
  async join(room: string, f: (p: Publication) => void, options: GroupOption & { signal?: AbortSignal }): Promise<JoinedRoom> {
    check('the room', room, aString);
    check('the listener', f, optional(aFunction));
    checkGroupOption(options);
    if (options.group && !options.group.state) await this.groupKeys.find(options.group, options.signal);
    return this.publications.join(room, f, options, options.signal);
  }

  /**
   * Sets whether others at the same relay can see this identity: in `present` of its rooms, and
   * with `watch` unless they are blocked. The choice is restored after every reconnect.
   * If the call fails, the client is invisible from its next login on.
   */
  async setVisible(visible: boolean): Promise<void> {
    check('visible', visible, aBoolean);
    return this.visibility.set(visible);
  }

  /**
   * Starts watching a key, and resolves with the relay's first answer. The key is online while it
   * is connected to the same relay, is visible, and has not blocked this identity.
   * By default a relay allows 1,000 keys, and refuses more with `quota`.
   */
  async watch(key: Key, signal?: AbortSignal): Promise<Watch> {
    checkSignal(signal);
    return this.watches.watch(readKey(key), signal);
  }

  /**
   * Waits for another client that asks for the same game, and resolves to its key. One search
   * per game may run at a time, but a new search can begin as soon as the previous search is aborted.
   */
  async findMatch(game: string, signal?: AbortSignal): Promise<Key> {
    check('the game', game, aString);
    checkSignal(signal);
    return this.matches.find(game, signal);
  }

  /** Asks the relay to refuse messages from a key to this client, until `unblock`. */
  async block(key: Key): Promise<void> {
    await this.requests.ask('block', { key: readKey(key) });
  }

  async unblock(key: Key): Promise<void> {
    await this.requests.ask('unblock', { key: readKey(key) });
  }

  /**
   * Names a contact for whom the relay keeps room in this identity's inbox, however much strangers
   * send. It lasts until `unreserve`, for up to 256 contacts. The relay learns the list.
   */
  async reserve(contact: Key): Promise<void> {
    await this.requests.ask('reserve', { key: readKey(contact) });
  }

  async unreserve(contact: Key): Promise<void> {
    await this.requests.ask('unreserve', { key: readKey(contact) });
  }

  /**
   * Asks the relay to erase this identity's inbox, card, retained values, blocks, contacts and records. The
   * client publishes its card again at the next login, or within an hour. Devices restore the records from their copies.
   */
  async erase(): Promise<void> {
    await this.requests.ask('erase');
  }

  /** Returns the relay's limits, features and load: see `capabilities` in docs/spec/json.md. */
  capabilities(): Promise<Answer> {
    return this.requests.ask('capabilities');
  }

  /** Returns how long the relay keeps letters, logs and stored files. */
  async lifetimes(): Promise<Lifetimes> {
    return lifetimesOf(await this.capabilities());
  }

  /**
   * Renews the authorization of the connection with a token. It rejects with `denied` if the client may not send tokens to this
   * relay; see `shareToken`.
   */
  async authorize(token: string): Promise<void> {
    check('the token', token, aString);
    await this.requests.ask('auth', { token });
  }

  /**
   * Returns the serial number of this client's card (its signed encryption keys), for use in a
   * pairing string. A sender that knows the serial notices if the relay withholds the card.
   */
  cardSerial(): Promise<bigint> {
    return this.keyring.serial();
  }

  /**
   * Records that a contact has a card with at least this serial, as its pairing string states.
   * Sending to the contact then fails with `card` rather than use an older card or none.
   */
  async promiseCard(contact: Key, serial: bigint): Promise<void> {
    check('the serial', serial, aSerial);
    return this.contacts.promise(readKey(contact), BigInt(serial));
  }

  /**
   * Asks whether a contact is known to use only handshake v1, as users of MERK-BREP do. Sealed
   * messages never reach such a contact. The answer is the relay's unverified word, so ask the
   * user before dropping encryption. It is false if the relay cannot tell.
   */
  async isLegacy(contact: Key): Promise<boolean> {
    return this.contacts.isLegacy(readKey(contact));
  }

  /**
   * Asks the relay whether a contact's application has the option `fetchesFiles`, and waits for a connection if there is none.
   * The answer is false for a contact without a card or at another relay.
   */
  async fetchesFiles(contact: Key, signal?: AbortSignal): Promise<boolean> {
    return this.contacts.fetchesFiles(readKey(contact), signal);
  }

  /**
   * Forgets a contact's card. Use it after a `card` error whose cause you know to be harmless. Until the relay has a new card,
   * messages to the contact then lack forward secrecy and post-quantum protection.
   */
  async forgetCard(contact: Key): Promise<void> {
    return this.contacts.forget(readKey(contact));
  }

  /**
   * Forgets the remembered key of a relay. Use it after a `key-mismatch` whose cause you know to
   * be harmless, then create a new client.
   */
  async forgetRelay(url: string): Promise<void> {
    return forgetKey(this.storage, readURL(url));
  }

  /** The configured, added and discovered relays. */
  get servers(): Server[] {
    return this.known.list();
  }

  /** The selected relay. */
  get server(): Server {
    return this.known.selected;
  }

  /**
   * Switches to another relay and stores the choice. Rejects with `malformed` if the URL is not
   * in `servers`. A `key`, such as that of a `MovedError`, is required of the relay from then on. If the client knows another
   * for that URL, it rejects with `key-mismatch`, and stays where it is.
   */
  async selectServer(url: string, key?: Key): Promise<void> {
    if (key !== undefined) await this.known.expect(url, readKey(key));
    const before = this.known.selected.url;
    await this.known.select(url);
    if (this.known.selected.url !== before) this.connection.reconnect();
  }

  /**
   * Adds a relay to `servers` or replaces its entry, and stores the list. A `key` is pinned. Like
   * `removeServer`, it rejects with `denied` for the selected relay and those in the options.
   */
  addServer(url: string, key?: Key): Promise<void> {
    return this.known.add(url, key);
  }

  /** Removes a relay from `servers`. It may be discovered again. */
  removeServer(url: string): Promise<void> {
    return this.known.remove(url);
  }

  /**
   * Suggests that the selected relay link with another one (ADD_SERVER), connecting first if
   * necessary. There is no answer: if the link comes up, the other relay appears in `servers`.
   */
  async suggestServer(url: string, signal?: AbortSignal): Promise<void> {
    checkSignal(signal);
    const payload = encodeAddServer(readURL(url));
    await this.connect(signal);
    this.logins.session?.send(newFrame(Type.nodeInfo, { payload }));
  }

  /** @internal Connects invitation links, and fetches the letters about them that came too early. */
  useLinks(links: LinkUser): void {
    this.groupKeys.links = links;
    if (this.groupKeys.hasSkipped) this.refetch();
  }

  /**
   * Has the relay deliver the skipped letters again. A pool's worker does not do this: it has no letters that wait for a new
   * login, and a reconnect would repeat its running jobs.
   */
  private refetch(): void {
    if (this.worker === undefined) this.connection.reconnect();
  }

  /** @internal Emits an `error` that whoever runs the client should see, even without a listener. */
  advise(err: SottoError): void {
    this.reporter.advise(err);
  }
}

/** Reports whether a message failed on its way, rather than because this client gave up. */
function isRefusal(err: SottoError): boolean {
  return err.byRelay || err.code === 'expired' || err.code === 'unknown-key' || err.code === 'cancelled';
}
