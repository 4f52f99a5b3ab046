import { onAbort } from '../util/abort.js';
import { hex, random } from '../util/bytes.js';
import { heldLocks, hold, tabChannel, untilFree } from './tabs.js';

/** Notices when a client in another tab or worker ends. Each holds a lock of its own for as long as it runs. */
export class Siblings {
  private readonly running = new Set<string>(); // the names of their locks
  private readonly life = new AbortController();

  constructor(private readonly prefix: string, private readonly onEnded: () => void) {}

  async start(): Promise<void> {
    const { signal } = this.life;
    const channel = signal.aborted ? undefined : tabChannel(this.prefix);
    if (channel === undefined) return;
    onAbort(signal, () => channel.close());
    channel.addEventListener('message', ({ data }) => this.watch(String(data)));
    const own = this.prefix + hex(random(8));
    await hold(own, {}, signal);
    if (signal.aborted) return;
    channel.postMessage(own);
    for (const name of await heldLocks(this.prefix)) if (name !== own) this.watch(name);
  }

  /** Asks the browser which clients are still running, in case one of them has just ended. */
  async check(): Promise<void> {
    const known = [...this.running];
    if (known.length === 0) return;
    const held = await heldLocks(this.prefix);
    for (const name of known) if (!held.includes(name)) this.end(name);
  }

  close(): void {
    this.life.abort();
  }

  private watch(name: string): void {
    if (this.running.has(name)) return;
    this.running.add(name);
    // The request is shared, since a frozen watcher would keep an exclusive lock from the other watchers.
    void untilFree(name, this.life.signal, 'shared').then(() => this.end(name));
  }

  private end(name: string): void {
    if (this.running.delete(name) && !this.life.signal.aborted) this.onEnded();
  }
}
