import type { Awareness } from 'y-protocols/awareness';
import type * as Y from 'yjs';
import { aBoolean, check, checkOptions, withMethod } from '../check.js';
import type { Client } from '../client.js';
import { asError, SottoError } from '../errors.js';
import { Emitter } from '../events.js';
import type { Group } from '../groups/group.js';
import { checkLog, openLog } from '../history/log.js';
import { checkConnected, Wakeup } from '../history/source.js';
import { sleep } from '../pacer.js';
import { SharedAwareness } from './awareness.js';
import { Replica } from './replica.js';
import { retryDelay, Uploader } from './uploader.js';

export interface ProviderOptions {
  /** Default: a new one, which `destroy` destroys. */
  awareness?: Awareness | false;
  /** With false, the provider waits for a call of `connect`. */
  connect?: boolean;
}

export interface ProviderEvents {
  /** The property `synced` has changed. */
  synced: boolean;
  /** The same as `synced`. */
  sync: boolean;
  status: { status: 'connecting' | 'connected' | 'disconnected' };
  /**
   * Reading or saving failed, and is tried again, unless the client has stopped or is no longer a member. Without a
   * listener it is an `error` event of the client.
   */
  error: Error;
}

const disconnected = (): SottoError => new SottoError('closed', 'the provider is disconnected; call connect first');

/** What lasts from `connect` to `disconnect`. */
interface Attachment {
  controller: AbortController;
  uploader: Uploader;
}

/**
 * Keeps a Yjs document in step with a group's log of that name. Edits that the log lacks are added to it, whether they
 * were made offline or the relay has lost them. A document can have a little under 4 MiB.
 */
export class SottoProvider extends Emitter<ProviderEvents> {
  readonly awareness: Awareness;
  #synced = false;
  #status: ProviderEvents['status']['status'] = 'disconnected';
  #attachment: Attachment | undefined;
  #reason = disconnected(); // why there is no attachment
  readonly #shared: SharedAwareness;

  constructor(private readonly client: Client, private readonly group: Group, readonly name: string, readonly doc: Y.Doc, options: ProviderOptions = {}) {
    super();
    checkLog(client, group, name);
    check('the document', doc, withMethod('transact', 'a Y.Doc'));
    checkOptions(options, { connect: aBoolean });
    this.#shared = new SharedAwareness(client, group, name, doc, options.awareness, (err) => this.#report(err));
    this.awareness = this.#shared.awareness;
    doc.on('update', this.#onUpdate);
    doc.on('destroy', this.#onDestroy);
    if (options.connect ?? true) this.connect();
  }

  /** Whether the provider is connected, and has read all that the log had then. */
  get synced(): boolean {
    return this.#synced;
  }

  get status(): ProviderEvents['status']['status'] {
    return this.#status;
  }

  /** Removes a listener that was added with `on`. */
  off<K extends keyof ProviderEvents>(name: K, f: (value: ProviderEvents[K]) => unknown): void {
    this.removeListener(name, f);
  }

  /** Starts again after `disconnect`. The client has to be connected separately. */
  connect(): void {
    if (this.#attachment !== undefined) return;
    const controller = new AbortController();
    const report = (err: SottoError): void => this.#report(err);
    const attachment = (this.#attachment = {
      controller,
      uploader: new Uploader(controller.signal, report),
    });
    this.#shared.start(controller.signal);
    this.#setStatus('connecting');
    Promise.all([this.#followConnection(attachment), this.#followLog(attachment)]).catch((err: unknown) => {
      if (controller.signal.aborted) return;
      this.#detach(asError(err));
      if (asError(err).code !== 'closed') this.#report(asError(err));
    });
  }

  /** Stops until the next `connect`. The last edits are still sent, if the provider was synced. */
  disconnect(): void {
    this.#detach(disconnected());
  }

  /** Resolves when the relay has stored the edits so far. It waits while the client is offline. */
  async flush(): Promise<void> {
    if (this.#attachment === undefined) throw this.#reason;
    await this.#attachment.uploader.flush();
  }

  /** Disconnects for good. It leaves the client and the document as they are. */
  destroy(): void {
    this.disconnect();
    this.doc.off('update', this.#onUpdate);
    this.doc.off('destroy', this.#onDestroy);
    this.#shared.destroy();
  }

  readonly #onDestroy = (): void => this.destroy();

  readonly #onUpdate = (update: Uint8Array, origin: unknown): void => {
    if (origin !== this) this.#attachment?.uploader.add(update);
  };

  #detach(reason: SottoError): void {
    this.#attachment?.controller.abort(reason);
    [this.#attachment, this.#reason] = [undefined, reason];
    this.#setSynced(false);
    this.#setStatus('disconnected');
  }

  /** Reports connections. It rejects when the client has stopped. */
  async #followConnection({ controller: { signal }, uploader }: Attachment): Promise<void> {
    await Promise.resolve(); // the caller of the constructor adds its listeners first
    await this.client.logPort.retry(async (link) => {
      signal.throwIfAborted();
      this.#setStatus('connected');
      await new Wakeup().wait(link.signal, signal);
      signal.throwIfAborted();
      uploader.pause();
      this.#shared.disconnected();
      this.#setSynced(false);
      this.#setStatus('disconnected');
      checkConnected(link);
    }, signal);
  }

  /** Reads the log, and starts over after a gap or an error. It rejects if that cannot help. */
  async #followLog({ controller: { signal }, uploader }: Attachment): Promise<void> {
    for (let failures = 0; ; await sleep(retryDelay(failures++), signal)) {
      try {
        const log = await openLog(this.client, this.group, this.name, { document: true, signal });
        const replica = new Replica(log, this.doc, this, (err) => this.#report(err));
        for await (const entry of log.read('', signal)) {
          if (entry.gap && replica.live) break;
          replica.apply(entry);
          if (!entry.caughtUp || signal.aborted) continue;
          failures = 0;
          uploader.resume(replica);
          if (!this.#synced) this.#shared.connected();
          this.#setSynced(true);
        }
      } catch (err) {
        if (signal.aborted || ['closed', 'not-in-room'].includes(asError(err).code)) throw err;
        this.#report(asError(err));
      }
      uploader.pause();
      this.#setSynced(false);
    }
  }

  #setSynced(synced: boolean): void {
    if (synced === this.#synced) return;
    this.#synced = synced;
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
