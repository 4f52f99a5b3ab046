import type { Letter } from '../letter.js';
import type { Sender } from '../outbox/sender.js';
import type { Capabilities } from '../session/capabilities.js';
import type { Role } from '../session/role.js';
import { Changes } from '../util/changes.js';
import type { Work } from '../work.js';
import type { Inbox } from './inbox.js';

export interface ListenersOptions {
  inbox: Inbox;
  relay: Capabilities;
  role: Role;
  sender: Sender;
  work: Work;
  isWorker: boolean;
  /** Returns the listeners of the event `message`. */
  list(): ((letter: Letter) => unknown)[];
  /** Returns the login that is in progress, if there is one. */
  login(): Promise<void> | undefined;
  skip(letter: Letter): void;
}

/** Passes letters to the listeners. A letter waits here while there is no listener, or its deadline cannot be checked yet. */
export class Listeners {
  private readonly changes = new Changes();

  constructor(private readonly options: ListenersOptions) {}

  get isListening(): boolean {
    return this.options.list().length > 0 && !this.options.work.handlers.closed.aborted;
  }

  /** Has the waiting letters look again. Call it when a listener is added, the relay's time arrives, or the role changes. */
  wake(): void {
    this.changes.notify();
  }

  async deliver(letter: Letter): Promise<'handled' | 'late' | 'closed'> {
    const { inbox, relay, role, sender, work, isWorker, list, login, skip } = this.options;
    await login(); // no message precedes the event `connected`
    const lacksTime = () => letter.deadline !== undefined && !relay.hasTime;
    const mustWait = () => !this.isListening || lacksTime();
    if (isWorker && mustWait()) return 'closed'; // another worker can have it
    while (!inbox.isClosed && mustWait()) {
      if (role.promotion !== undefined) { // the tab that has taken the role waits for this letter's lock
        skip(letter);
        return 'handled';
      }
      await this.changes.next();
    }
    if (inbox.isClosed) return 'closed';
    letter.signal.throwIfAborted();
    if (relay.timeUntil(letter.deadline) <= 0) return 'late';
    const callListeners = () => Promise.all(list().map(async (f) => f(letter)));
    await work.handlers.run(() => sender.queues.listen(letter.from, callListeners));
    return 'handled';
  }
}
