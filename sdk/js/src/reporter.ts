import { SottoError } from './errors.js';
import type { Letter } from './letter.js';
import type { ClientEvents } from './options.js';
import type { ClockSkew } from './session/capabilities.js';
import { isPrivate } from './session/servers.js';
import { OfflineWarning, type Warning } from './warnings.js';

/** The events of a client, as its parts see them. */
export interface Events {
  emit<K extends keyof ClientEvents>(name: K, value: ClientEvents[K]): void;
  hasListener(name: keyof ClientEvents): boolean;
}

/** Tells the application of trouble. What must not go unnoticed is written to the console if its event has no listener. */
export class Reporter {
  private readonly offline = new OfflineWarning((warning) => this.warn(warning));
  private hasToldInsecure = false;
  private hasToldMemory = false;
  private hasLoggedUnsealed = false;
  /** The number of unreadable messages when one was last written to the console. */
  private loggedUnreadable = 0;

  constructor(private readonly events: Events) {}

  warn(warning: Warning): void {
    if (this.events.hasListener('warning')) this.events.emit('warning', warning);
    else console.warn(`sotto: ${warning.message}`);
  }

  /** Emits an `error` that whoever runs the client should see, even without a listener. */
  advise(err: SottoError): void {
    this.logIfUnheard('error', err.message);
    this.events.emit('error', err);
  }

  up(): void {
    this.offline.up();
  }

  down(error: SottoError, retryIn: number | undefined): void {
    this.offline.down(error, retryIn);
    this.events.emit('disconnected', { error, retryIn });
  }

  /** Reports that the client has stopped for good. */
  stopped(error: SottoError): void {
    if (error.code !== 'closed' && this.events.hasListener('message')) {
      this.logIfUnheard('disconnected', `the client has stopped, and handles no more messages (${error.message})`);
    }
    this.events.emit('disconnected', { error, retryIn: undefined });
  }

  /** Emits `insecure` for the first relay whose connection others can read. */
  checkPrivacy(url: string): void {
    if (this.hasToldInsecure || isPrivate(url)) return;
    this.hasToldInsecure = true;
    this.events.emit('insecure', { url });
  }

  /** Reports, only once, that the option `durable` is set at a relay that is not durable. */
  relayIsNotDurable(): void {
    if (this.hasToldMemory) return;
    this.hasToldMemory = true;
    const message = "the option durable is set, but the relay's inbox is in memory, so messages stay in the storage until " +
      'they are read; start the relay without --memory';
    this.advise(new SottoError('unsupported-version', message));
  }

  wrongClock(clock: ClockSkew): void {
    this.emitOrFail('clock', clock, new Error(clock.message));
  }

  poolWaits(): void {
    const message = "the pool gets no jobs while a client outside it receives this identity's messages; stop that client";
    this.advise(new SottoError('denied', message, true, 'in-use'));
  }

  fullOfUnread(): void {
    const message = 'sending waits until recipients read earlier messages, which the client keeps because the relay ' +
      'does not store them durably; raise the option pending, or give the relay a data directory';
    this.advise(new SottoError('overloaded', message));
  }

  messagesWait(to: string, { code }: SottoError): void {
    const message = `messages to ${to} wait until the relay accepts them (${code}); they are sent again automatically`;
    this.advise(new SottoError(code, message, true, 'waiting'));
  }

  listenerFailed({ id, from }: Letter, err: Error): void {
    this.logIfUnheard('error', `a listener has failed to handle the message ${id} from ${from} (${err.message})`);
  }

  /** Reports an unsealed message. Only the first one goes to the console, since anybody can send such messages. */
  unsealed(err: Error): void {
    if (!this.hasLoggedUnsealed) this.logIfUnheard('error', err.message);
    this.hasLoggedUnsealed = true;
    this.events.emit('error', err);
  }

  /**
   * Emits `unreadable`. If neither that event nor `error` has a listener, the error also goes to the console, each time that the
   * count of such messages has grown tenfold.
   */
  unreadable(message: ClientEvents['unreadable'], count: number): void {
    if (count >= Math.max(10 * this.loggedUnreadable, 1) && !this.events.hasListener('unreadable')) {
      this.loggedUnreadable = count;
      this.logIfUnheard('error', message.error.message);
    }
    this.emitOrFail('unreadable', message, message.error);
  }

  /** Emits an event if it has a listener, and otherwise emits the error. */
  private emitOrFail<K extends keyof ClientEvents>(name: K, value: ClientEvents[K], error: Error): void {
    if (this.events.hasListener(name)) this.events.emit(name, value);
    else this.events.emit('error', error);
  }

  private logIfUnheard(name: keyof ClientEvents, message: string): void {
    if (!this.events.hasListener(name)) console.warn(`sotto: ${message}`);
  }
}
