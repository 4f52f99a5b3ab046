// Lets a new device wait at its login for the groups that its identity has on others. An application that found none there
// might make new ones.

import { anySignal, untilAborted } from '../util/abort.js';
import { sleep } from '../util/timers.js';
import type { GroupName } from './name.js';
import type { GroupTable } from './table.js';

/** How long it waits for the relay's list, and then for each further group. */
const patience = 5000;

export class CatchUp {
  private isDone = false;
  private list: Promise<GroupName[]> | undefined;
  private onListed: ((groups: GroupName[]) => void) | undefined;

  constructor(private readonly table: GroupTable) {}

  /** Notes that the client is reading the relay's list. One that has groups stored does not wait for it. */
  expectList(): void {
    if (this.list === undefined && !this.table.isEmpty) this.isDone = true;
    this.list = new Promise((resolve) => (this.onListed = resolve));
  }

  /** Takes the groups of the relay's list that one of the identity's devices has accepted. */
  listed(groups: GroupName[]): void {
    this.onListed?.(groups);
  }

  /** Waits for those groups, unless the client expects no list or has waited before. It never rejects. */
  async wait(signal: AbortSignal): Promise<void> {
    const { list } = this;
    if (this.isDone || list === undefined) return;
    try {
      let missing = await patiently((limit) => untilAborted(list, limit), signal);
      while (missing.length > 0) {
        const waited = missing;
        await patiently((limit) => this.table.until(() => waited.some((group) => this.table.get(group)), limit), signal);
        missing = waited.filter((group) => !this.table.get(group));
      }
    } catch {
      // The event `group` reports the others when they arrive.
    }
    this.isDone ||= !signal.aborted;
  }
}

async function patiently<T>(wait: (limit: AbortSignal) => Promise<T>, signal: AbortSignal): Promise<T> {
  const over = new AbortController();
  sleep(patience, over.signal).then(() => over.abort(), () => undefined);
  try {
    return await wait(anySignal([signal, over.signal]));
  } finally {
    over.abort();
  }
}
