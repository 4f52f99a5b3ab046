import type { Awareness } from 'y-protocols/awareness';
import * as Y from 'yjs';
import { fromHex, fromUTF8, hex, utf8 } from '../util/bytes.js';
import { aBoolean, check, checkOptions, withMethod } from '../util/check.js';
import type { Client } from '../client.js';
import { asError, malformed, SottoError, withUnknownOutcome } from '../errors.js';
import { Emitter, onEvents } from '../util/events.js';
import type { Group } from '../groups/group.js';
import { hasEnded, isJoined } from '../groups/machine/state.js';
import { checkLog } from '../history/log.js';
import { isReadOnly, readOnlyError } from '../history/readonly.js';
import { untilAborted } from '../util/abort.js';
import { SharedAwareness } from './awareness.js';
import { Journal } from './journal.js';
import { Removals } from './removals.js';
import { Session } from './session.js';
import { isEmpty } from './updates.js';

export interface ProviderOptions {
  /** Default: a new one, which `destroy` destroys. With false, cursors are neither sent nor received. */
  awareness?: Awareness | false;
  /** With false, the provider waits for a call of `connect`. */
  connect?: boolean;
  /**
   * Marks the document, for good and for all members, as one that keeps its deleted content, which `Y.snapshot` needs
   * to show old versions. That content counts towards its size. Default: true for a document with `gc: false`.
   */
  keepHistory?: boolean;
}

export interface ProviderEvents {
  /** The property `synced` has changed. */
  synced: boolean;
  /** The same as `synced`. */
  sync: boolean;
  status: { status: 'connecting' | 'connected' | 'disconnected' };
  /** The property `unsaved` has changed. */
  unsaved: boolean;
  /** The property `readOnly` has changed. */
  readOnly: boolean;
  /** The property `refused` has changed. */
  refused: boolean;
  /** The document has reached 12 MiB, of the 16 MiB that it may have. Without a listener it is written to the console. */
  warning: Error;
  /**
   * Reading or saving failed, and is tried again, unless the client has stopped or is no longer a member. Without a
   * listener it is an `error` event of the client.
   */
  error: SottoError;
}

const disconnected = (): SottoError => new SottoError('closed', 'the provider is disconnected; call connect first');

const removed = (): SottoError => new SottoError('not-in-room', 'the provider stopped when this client was removed from the group; call connect after a new invitation');

const editsOf = (client: Client, group: Group): string => `edits/${client.key}/${group.name}/`;

/** The events of a client after which `canWrite` may have changed. The last two follow the loading of stored groups. */
const roleEvents = ['group', 'groupMembers', 'groupRemoved', 'connected', 'disconnected'] as const;

/** How many ms a closing client waits for edits to reach the relay. */
const closingTime = 5000;

/**
 * Keeps a Yjs document in step with a group's log of that name. Edits that the log lacks are added to it, whether they
 * were made offline or the relay has lost them. Until then they are kept in the client's storage, where the next provider
 * of that name finds them. Edits that were refused wait for `sendAgain` or `discard`. A document can have 16 MiB.
 */
export class SottoProvider extends Emitter<ProviderEvents> {
  readonly doc: Y.Doc;
  readonly awareness: Awareness;
  readonly #shared: SharedAwareness;
  readonly #journal: Journal;
  readonly #removals: Removals;
  readonly #keepHistory: boolean;
  #synced = false;
  #wasReadOnly: boolean; // at the last event
  #wasRefused: boolean; // likewise
  /** The client was removed at some time; this tells a former member from a client that has yet to load the group. */
  #wasRemoved: boolean;
  #stopWatchingRole: (() => void)[] = [];
  #status: ProviderEvents['status']['status'] = 'disconnected';
  #connection: AbortController | undefined; // from `connect` to `disconnect`
  #session: Session | undefined; // after that, it may still be sending the last edits
  #reason = disconnected(); // why there is no connection
  #isReacting = false; // from a received update until the end of the transactions that it causes
  #observing = false;
  #stopGuarding: (() => void) | undefined; // set while there are unsaved edits

  constructor(private readonly client: Client, private readonly group: Group, readonly name: string, doc: Y.Doc, options: ProviderOptions = {}) {
    super();
    checkLog(client, group, name);
    this.doc = checkDoc(doc);
    checkOptions(options, { connect: aBoolean, keepHistory: aBoolean });
    const report = (err: SottoError): void => this.#report(err);
    const prefix = `${editsOf(client, group)}${hex(utf8(name))}/`;
    this.#journal = new Journal(client.logPort.storage, client.key, prefix, this.doc, () => this.#onJournalChange(), report);
    this.#removals = new Removals(() => client.group(group));
    this.#wasReadOnly = this.readOnly;
    this.#wasRefused = this.refused;
    this.#wasRemoved = hasEnded(group.state);
    this.#keepHistory = options.keepHistory ?? !doc.gc;
    this.#shared = new SharedAwareness(client, group, name, this.doc, options.awareness, report);
    this.awareness = this.#shared.awareness;
    this.#observe();
    if (options.connect ?? true) this.connect();
  }

  /**
   * Returns the names of a group's documents that have unsent edits in the client's storage. Opening such a document sends its
   * edits, unless they were refused.
   */
  static async listUnsaved(client: Client, group: Group): Promise<string[]> {
    checkLog(client, group, 'any');
    const prefix = editsOf(client, group);
    const names = new Set((await client.logPort.storage.list(prefix)).map(([record]) => record.slice(prefix.length).split('/', 1)[0]!));
    return [...names].flatMap((name) => fromUTF8(fromHex(name, name.length / 2) ?? new Uint8Array(0)) || []);
  }

  /** Whether the provider is connected, and has the whole document as the log had it then. It stays false for a damaged document. */
  get synced(): boolean {
    return this.#synced;
  }

  /** Whether the document has edits that the relay has not confirmed. */
  get unsaved(): boolean {
    return this.#journal.unsaved;
  }

  /**
   * Whether this client is a reader of a read-only group, or has yet to load that group. A reader's edit is neither stored
   * nor sent. With a Y.Doc that has one, this stays true after a promotion, so open the document with a new Y.Doc.
   * It is also true while `refused` is true.
   */
  get readOnly(): boolean {
    return this.#journal.hasRefused || this.refused || (this.group.readOnly && !this.client.group(this.group).canWrite);
  }

  /**
   * Whether the document has refused edits: edits that were still unsaved when this client became a reader or was removed from
   * the group. They stay in the client's storage, together with any later edits, and nothing is sent until you call `sendAgain`
   * or `discard`.
   */
  get refused(): boolean {
    return this.#journal.isHeld;
  }

  get status(): ProviderEvents['status']['status'] {
    return this.#status;
  }

  /** Removes a listener that was added with `on`. */
  off<K extends keyof ProviderEvents>(name: K, f: (value: ProviderEvents[K]) => unknown): void {
    this.removeListener(name, f);
  }

  /** Starts again after `disconnect` or `destroy`. The client has to be connected separately. */
  connect(): void {
    if (this.#connection !== undefined) return;
    this.#observe();
    this.#session?.stop(disconnected());
    const { signal } = (this.#connection = new AbortController());
    this.#session = new Session({
      port: this.client.logPort, group: this.group, name: this.name, doc: this.doc, origin: this,
      journal: this.#journal, removals: this.#removals, keepHistory: this.#keepHistory, isReader: () => this.readOnly,
      onConnection: (connected) => signal.aborted || this.#setConnected(connected),
      onCaughtUp: () => signal.aborted || this.#shared.connected(),
      onHandedOver: () => this.#observing || this.#stopGuarding?.(),
      onSynced: (synced) => signal.aborted || this.#setSynced(synced),
      onWarning: (warning) => (this.listenersOf('warning').length > 0 ? this.emit('warning', warning) : console.warn(warning.message)),
      onError: (err) => this.#report(err),
      onEnd: (reason) => {
        if (reason.code === 'not-in-room') this.#onRemoved();
        if (!signal.aborted) this.#detach(reason.code === 'not-in-room' ? removed() : reason);
        if (reason.code !== 'closed') this.#report(reason);
      },
    });
    this.#shared.start(signal);
    this.#setStatus('connecting');
  }

  /** Stops until the next `connect`. The last edits are still sent, if the provider was synced. */
  disconnect(): void {
    if (this.#connection === undefined) return;
    if (this.#session!.isReady) this.#session!.finish(disconnected());
    else this.#session!.stop(disconnected());
    this.#detach(disconnected());
  }

  /**
   * Resolves when the relay has stored the edits so far. It waits while offline, and rejects for refused edits. If it rejects
   * although the edits may have arrived, or may still arrive, the error's `outcome` is `unknown`.
   */
  async flush(): Promise<void> {
    if (this.#connection === undefined) return this.#failSaving(this.#reason);
    await this.#session!.flush().catch(async (err: unknown) => {
      if (this.unsaved || asError(err).code !== 'closed') await this.#failSaving(err);
    });
  }

  /**
   * Rejects with the error of a failed save. The failure is certain only if the storage has recorded the edits as refused, since
   * a later provider sends all other edits. Otherwise the outcome is unknown.
   */
  async #failSaving(err: unknown): Promise<never> {
    if (isReadOnly(err)) await this.#journal.flush();
    if (!this.unsaved || (isReadOnly(err) && !this.#journal.failed)) throw err;
    throw withUnknownOutcome(err, 'the edits may have reached the relay, or may be sent later');
  }

  /**
   * Connects, sends the edits that were refused, and resolves when the relay has stored them. It waits while offline. If the
   * client still may not write, it rejects, and the edits stay refused.
   */
  async sendAgain(): Promise<void> {
    this.connect();
    await this.#session!.sendAgain().catch((err: unknown) => this.#failSaving(err));
  }

  /**
   * Declares a damaged document complete as it is, for all members. Use it if nobody has a copy. Edits to the lost
   * content are dropped.
   */
  async acceptLoss(): Promise<void> {
    if (this.#connection === undefined) throw this.#reason;
    await this.#session!.acceptLoss();
  }

  /** Disconnects, and stops watching the document. Unless `disconnect` was called, unsaved edits are still sent when the client is online. */
  destroy(): void {
    if (!this.#observing) return;
    this.#observing = false;
    this.doc.off('beforeTransaction', this.#beforeTransaction);
    this.doc.off('update', this.#onUpdate);
    this.doc.off('afterAllTransactions', this.#afterTransactions);
    this.doc.off('destroy', this.#onDestroy);
    for (const stop of this.#stopWatchingRole) stop();
    void this.#journal.flush();
    if (this.#connection !== undefined) {
      this.#session!.finish(disconnected());
      this.#detach(disconnected());
    }
    if (this.#journal.hasRefused) this.#stopGuarding?.(); // nothing is left to send
    this.#shared.destroy();
  }

  /**
   * Like `destroy`, but deletes the document's unsent edits from the client's storage, such as refused ones. The Y.Doc and any
   * local copy still contain them, so drop both, and open the document anew.
   */
  async discard(): Promise<void> {
    this.#session?.stop(disconnected());
    this.#detach(disconnected());
    this.destroy();
    await Session.endFinishing(this.client.logPort, this.#journal);
    await this.#journal.discard();
  }

  #observe(): void {
    if (this.#observing) return;
    this.#observing = true;
    this.doc.on('beforeTransaction', this.#beforeTransaction);
    this.doc.on('update', this.#onUpdate);
    this.#isReacting = false;
    this.doc.on('afterAllTransactions', this.#afterTransactions);
    this.doc.on('destroy', this.#onDestroy);
    this.#stopWatchingRole = roleEvents.map((name) => this.client.on(name, () => this.#checkRole()));
    this.#stopWatchingRole.push(this.client.on('groupRemoved', ({ name }) => name === this.group.name && this.#onRemoved()));
    if (!isEmpty(this.doc)) this.#journal.addState();
  }

  readonly #onDestroy = (): void => this.destroy();

  /** Stores what the client has written before a demotion, while the document is still free of a reader's edits. */
  readonly #beforeTransaction = (transaction: Y.Transaction): void => {
    if (!this.unsaved || !this.#isByReader(transaction)) return;
    this.#journal.hold();
    void this.#journal.flush();
  };

  #isByReader({ local, origin }: Y.Transaction): boolean {
    return local && origin !== this && this.#isReader;
  }

  /** Whether the client's roster says that it is a reader. */
  get #isReader(): boolean {
    if (!this.group.readOnly) return false;
    const { state, canWrite } = this.client.group(this.group);
    return isJoined(state) && !canWrite;
  }

  get #isRemoved(): boolean {
    return this.#wasRemoved && !isJoined(this.client.group(this.group).state);
  }

  #onRemoved(): void {
    this.#wasRemoved = true;
    this.#journal.hold();
  }

  #onJournalChange(): void {
    this.#guardEdits();
    this.#checkRole();
  }

  #refuseEdit(): void {
    this.#journal.refuse();
    // This follows the transaction, even if the provider is destroyed by then, since the application must clear its local copy.
    queueMicrotask(() => this.#report(readOnlyError()));
  }

  readonly #afterTransactions = (): void => {
    this.#isReacting = false;
  };

  readonly #onUpdate = (update: Uint8Array, origin: unknown, _doc: Y.Doc, transaction: Y.Transaction): void => {
    this.#isReacting ||= origin === this || !transaction.local;
    if (origin === this) return;
    // Yjs deletes formatting that a received update has made redundant. That is not the reader's edit, and the writers save it.
    if (this.#isReacting && transaction.local && this.readOnly && Y.parseUpdateMeta(update).to.size === 0) return;
    if (!this.#journal.hasRefused && this.#isByReader(transaction)) this.#refuseEdit();
    this.#journal.add({ update, transaction });
    if (this.#connection !== undefined) this.#session!.add({ update, transaction });
  };

  /** Has unsaved edits written out before the page or the client is closed. */
  #guardEdits(): void {
    const { unsaved } = this;
    if (unsaved === (this.#stopGuarding !== undefined)) return;
    this.#stopGuarding?.();
    this.#stopGuarding = undefined;
    if (unsaved) {
      const { beforeClose, work } = this.client.logPort;
      const flush = async (): Promise<void> => (this.#observing ? this.flush() : this.#session?.flush());
      work.documents.add(flush);
      const stopListening = onEvents(['pagehide'], () => void this.#journal.flush());
      beforeClose.add(this.#beforeClose);
      this.#stopGuarding = () => {
        stopListening();
        beforeClose.delete(this.#beforeClose);
        work.documents.delete(flush);
      };
    }
    this.emit('unsaved', unsaved);
  }

  readonly #beforeClose = async (): Promise<void> => {
    const written = this.#journal.flush();
    if (!this.client.logPort.isOffline() && this.#session !== undefined) {
      await untilAborted(this.#session.flush(), AbortSignal.timeout(closingTime)).catch(() => undefined);
    }
    await written;
    await this.#journal.flush();
    if (await this.#journal.isAtRisk().catch(() => true)) {
      this.#report(new SottoError('closed', `the client was closed with unsaved edits to ${JSON.stringify(this.name)}; await flush first, or use a persistent storage`));
    }
  };

  #detach(reason: SottoError): void {
    this.#connection?.abort(reason);
    [this.#connection, this.#reason] = [undefined, reason];
    this.#setSynced(false);
    this.#setStatus('disconnected');
  }

  #checkRole(): void {
    if (this.#journal.hasEdits && (this.#isReader || this.#isRemoved)) this.#journal.hold();
    this.#checkRefused();
    const { readOnly } = this;
    if (readOnly === this.#wasReadOnly) return;
    this.#wasReadOnly = readOnly;
    if (!readOnly) this.#session?.promoted();
    this.emit('readOnly', readOnly);
  }

  #checkRefused(): void {
    const { refused } = this;
    if (refused === this.#wasRefused) return;
    this.#wasRefused = refused;
    if (refused) this.#session?.held();
    this.emit('refused', refused);
  }

  #setConnected(connected: boolean): void {
    if (!connected) this.#shared.disconnected();
    this.#setStatus(connected ? 'connected' : 'disconnected');
  }

  #setSynced(synced: boolean): void {
    if (synced === this.#synced) return;
    this.#synced = synced;
    if (synced) this.#checkRole(); // the client's event `connected` may come later
    this.emit('synced', synced);
    this.emit('sync', synced);
  }

  #setStatus(status: ProviderEvents['status']['status']): void {
    if (status === this.#status) return;
    this.#status = status;
    this.emit('status', { status });
  }

  #report(err: SottoError): void {
    if (this.listenersOf('error').length > 0) this.emit('error', err);
    else this.client.logPort.onError(err);
  }
}

/** Returns the document itself, if it was taken from Vue's reactive state. */
function checkDoc(doc: Y.Doc): Y.Doc {
  check('the document', doc, withMethod('transact', 'a Y.Doc'));
  if (doc instanceof Y.Doc) return (Reflect.get(doc, '__v_raw') as Y.Doc | undefined) ?? doc;
  throw malformed('the document belongs to a second copy of Yjs; install only one, and load yjs and the provider both with import or both with require');
}
