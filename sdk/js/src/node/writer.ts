import { setImmediate } from 'node:timers/promises';
import type { LogFile } from './logfile.js';
import type { Change } from './logformat.js';
import type { Table } from './table.js';

// The log is rewritten when it exceeds twice its content by this many bytes. The slack is large while the storage is open, so
// that a busy storage rarely pauses for a rewrite. It is small at `close`, so that the next `open` has little to read.
const slackWhileOpen = 8 << 20;
const slackAtClose = 128 << 10;

/** A batch ends once its values have this many characters, which bounds the size of a frame. */
const maxBatch = 16 << 20;

/** Whether a record has private keys that must leave the disk when it is deleted or replaced. */
const holdsPrivateKeys = (name: string): boolean => name === 'identity' || name.startsWith('card/');

interface Call {
  /** Undefined for a call that only reads. */
  change?: Change;
  onlyIfAbsent?: boolean;
  /** Runs when the table reflects this call and the earlier ones, but no later one. */
  finish(hasChanged: boolean): void;
  fail(err: unknown): void;
}

interface Batch {
  /** The calls that change a record. */
  effective: Set<Call>;
  /** The value that these calls leave in each record, or undefined if they delete the record. */
  changes: Map<string, string | undefined>;
  dropsKeys: boolean;
}

function plan(calls: Call[], table: Table): Batch {
  const batch: Batch = { effective: new Set(), changes: new Map(), dropsKeys: false };
  for (const call of calls) {
    if (call.change === undefined) continue;
    const [name, json] = call.change;
    const old = batch.changes.has(name) ? batch.changes.get(name) : table.get(name);
    if (old === undefined ? json === undefined : call.onlyIfAbsent) continue;
    batch.effective.add(call);
    batch.changes.set(name, json);
    batch.dropsKeys ||= old !== undefined && holdsPrivateKeys(name);
  }
  return batch;
}

/**
 * Carries out the calls of a FileStorage in order. The changes that wait together share one frame and one sync, and reach the
 * table only after the sync. Each call has a caller that waits for it, which bounds the queue.
 */
export class Writer {
  readonly #queue: Call[] = []; // hidden from inspection, because it holds secrets
  private running: Promise<void> | undefined;
  /** After a failed rewrite, as on a nearly full disk, the size that the log must exceed before the next attempt. */
  private compactAbove = 0;

  constructor(private readonly log: LogFile, private readonly table: Table) {}

  /** Resolves when the change is on disk. The result says whether it has changed anything. */
  write(change: Change, onlyIfAbsent = false): Promise<boolean> {
    return new Promise((finish, fail) => {
      this.#queue.push({ change, onlyIfAbsent, finish, fail });
      this.running ??= this.run();
    });
  }

  /** Calls f after the earlier calls have taken effect or failed. */
  read<T>(f: (table: Table) => T): Promise<T> {
    return new Promise((resolve, fail) => {
      const finish = (): void => {
        try {
          resolve(f(this.table));
        } catch (err) {
          fail(err);
        }
      };
      if (this.running === undefined) finish();
      else this.#queue.push({ finish, fail });
    });
  }

  /** Finishes the calls, and closes the log. No call may follow. */
  async close(): Promise<void> {
    await this.running;
    await this.compactIfWasteful(slackAtClose);
    this.log.close();
  }

  private async run(): Promise<void> {
    do {
      await setImmediate(); // lets the other changes of this turn of the event loop join
      await this.carryOut(this.take());
      if (this.log.size > this.compactAbove) await this.compactIfWasteful(slackWhileOpen);
    } while (this.#queue.length > 0);
    this.running = undefined;
  }

  private take(): Call[] {
    let size = 0;
    const last = this.#queue.findIndex(({ change }) => (size += change?.[1]?.length ?? 0) >= maxBatch);
    return this.#queue.splice(0, last < 0 ? Infinity : last + 1);
  }

  private async carryOut(calls: Call[]): Promise<void> {
    const batch = plan(calls, this.table);
    try {
      if (calls.some(({ change }) => change !== undefined)) await this.store(batch);
    } catch (err) {
      for (const call of calls) {
        if (call.change === undefined) call.finish(false);
        else call.fail(err);
      }
      return;
    }
    for (const call of calls) {
      const hasChanged = batch.effective.has(call);
      if (hasChanged) this.table.apply(call.change!);
      call.finish(hasChanged);
    }
  }

  private async store({ changes, dropsKeys }: Batch): Promise<void> {
    if (dropsKeys || this.log.isInDoubt) await this.log.rewrite(this.table.after(changes));
    else if (changes.size > 0) await this.log.append([...changes]);
  }

  /** A failure is only a warning, because the changes are on disk in any case. */
  private async compactIfWasteful(slack: number): Promise<void> {
    if (this.log.size <= 2 * this.table.size + slack) return;
    try {
      await this.log.rewrite(this.table.after(new Map()));
      this.compactAbove = 0;
    } catch (err) {
      this.compactAbove = this.log.size + slackWhileOpen;
      process.emitWarning(`sotto: cannot remove deleted values from ${this.log.path}: ${(err as Error).message}; ` +
        'nothing is lost, but the file grows until the directory is writable and has room for a copy of its records');
    }
  }
}
