// Gives logs their rosters and keys. See LogPort.

import { anySignal } from '../util/abort.js';
import { type Bytes, equal, hex, isZero } from '../util/bytes.js';
import type { Key } from '../crypto/identity.js';
import { importLogKey } from '../crypto/logkeys.js';
import { isAdminOf } from '../crypto/roster.js';
import { asError, type MovedError, SottoError } from '../errors.js';
import { disconnected } from '../session/loglinks.js';
import type { LogLink, RosterView } from '../logport.js';
import { groupError, noLogsError, reasonOf } from './machine/errors.js';
import type { Op } from './machine/events.js';
import { errorOf, hasKey, isHosted, isJoined, latest, type State } from './machine/state.js';
import type { GroupName } from './name.js';
import { isWriter } from './readers.js';
import type { GroupTable } from './table.js';

/** How long logs wait for a group, a key or a repair that has not arrived, and how often they look for the last. */
const patience = 10_000;
const repairPause = 500;

/** How many roster ids from the relay's replies are remembered. */
const maxCompared = 64;

/** Throws unless the relay keeps rosters and logs. */
export function requireLogs(link: LogLink): void {
  if (!link.offers('logs')) throw noLogsError(link.whyNot('logs'));
}

export class LogAccess {
  /** The latest ids that have caused a comparison on each link. */
  private readonly compared = new WeakMap<LogLink, string[]>();
  private readonly views = new WeakMap<State, RosterView>();

  constructor(private readonly self: Key, private readonly table: GroupTable, private readonly call: (group: GroupName, op: Op) => Promise<void>) {}

  async host(link: LogLink, group: GroupName, signal?: AbortSignal): Promise<void> {
    const late = new AbortController();
    const timer = setTimeout(() => late.abort(), patience);
    try {
      for (;;) {
        const err = await this.view(link, group).then(() => undefined, asError);
        if (err === undefined) return;
        const stop = anySignal([link.signal, signal ?? link.signal]);
        await this.overcome(err, group, stop, late.signal).catch((failure: unknown) => {
          throw signal?.aborted ? signal.reason : link.signal.aborted ? disconnected() : failure;
        });
      }
    } finally {
      clearTimeout(timer);
    }
  }

  /** Removes the cause of an error of `view`, or waits until it has gone. It rejects if neither is possible. */
  private async overcome(err: SottoError, group: GroupName, stop: AbortSignal, late: AbortSignal): Promise<void> {
    const [reason, known] = [reasonOf(err), () => this.table.get(group)];
    const state = () => known()?.state;
    if (reason === 'keyLost' || (reason === 'notHosted' && state() === undefined && group.owner !== this.self)) {
      if (reason === 'notHosted') await this.call(group, 'host');
      return this.table.until(() => hasKey(state()), anySignal([stop, late])).catch(() => Promise.reject(err));
    }
    if (reason !== 'notHosted' || isHosted(state())) throw err;
    if (!known()?.rosterless) await this.call(group, 'host');
    await this.table.until(() => isHosted(state()) || !isJoined(state()) || known()!.rosterless, stop);
    if (known()?.rosterless) {
      throw new SottoError('unsupported-version', 'the group has no roster, so it cannot have logs; a group with logs can have at most 256 members');
    }
  }

  async view(link: LogLink, group: GroupName, seen?: Bytes): Promise<RosterView> {
    let state = this.table.get(group)?.state;
    let isCurrent = this.table.get(group)?.synced === link && isHosted(state) && (seen === undefined || equal(seen, state!.roster!.id) || this.compared.get(link)?.includes(hex(seen)));
    while (!isCurrent || (state!.lacksLogKeys && hasKey(state))) { // a letter may overtake the comparison
      await this.compare(link, group);
      if (link.signal.aborted) throw disconnected();
      state = this.table.get(group)?.state;
      if (!isHosted(state)) throw groupError('removed');
      isCurrent = true;
      // A zero id is not recorded, because the relay can lose a roster again.
      if (seen !== undefined && !isZero(seen)) this.compared.set(link, [hex(seen), ...(this.compared.get(link) ?? [])].slice(0, maxCompared));
    }
    if (!hasKey(state)) throw errorOf(state);
    if (!this.views.has(state!)) this.views.set(state!, viewOf(state!));
    return this.views.get(state!)!;
  }

  async moved(link: LogLink, group: GroupName): Promise<MovedError | undefined> {
    await this.compare(link, group);
    if (link.signal.aborted) throw disconnected();
    return this.table.get(group)?.moved;
  }

  /** A member without the key block cannot tell a removal from a relay that has lost the roster, so it waits a little for the signal or the repair. */
  private async compare(link: LogLink, group: GroupName): Promise<void> {
    for (let waited = 0; !link.signal.aborted; waited += repairPause) {
      try {
        return await this.call(group, 'compare');
      } catch (err) {
        if (reasonOf(asError(err)) !== 'notHosted' || !isHosted(this.table.get(group)?.state) || waited >= patience) throw err;
      }
      await new Promise((resolve) => setTimeout(resolve, repairPause));
    }
  }
}

export function viewOf(s: State): RosterView {
  const [imported, err] = [new Map<number, Promise<CryptoKey>[]>(), errorOf(s)];
  let current: Promise<CryptoKey> | undefined;
  return {
    epoch: s.roster!.epoch,
    get keys() {
      return [s.roster!.owner, ...s.roster!.members.keys(), ...s.ledger.removed.map((r) => r.key)];
    },
    admins: s.roster!.admins.encoded,
    isAdmin: (key) => isAdminOf(s.roster!, key),
    canWrite: (key) => isWriter(s, s.roster!.group, key),
    writeKey: () => (err ? Promise.reject(err) : (current ??= latest(s)!.logKey().then(importLogKey))),
    readKeys: (epoch) => {
      const keys = imported.get(epoch) ?? s.logKeys.filter((k) => k.epoch === epoch).map((k) => importLogKey(k.key));
      if (keys.length > 0) imported.set(epoch, keys);
      return keys;
    },
  };
}
