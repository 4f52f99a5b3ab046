// Lets a device without a subscription change the lists that the identity's other devices have (spec push.md, "Shared lists").

import { base64url, concat, fromHex, hex } from '../util/bytes.js';
import type { Storage } from '../store/storage.js';
import type { PushRecord } from './record.js';

/** The ids of logs, and keys, in hex. */
interface Lists {
  logs: string[];
  muted: string[];
}

interface ListsRecord {
  version: 1;
  wanted: Lists;
  /** What the relay has been told. */
  told: Lists;
}

export type ChangeLists = (fields: { logs: string; muted: string; remove: boolean }) => Promise<unknown>;

const empty: Lists = { logs: [], muted: [] };

export class SharedLists {
  private readonly name: string;

  constructor(private readonly storage: Storage, self: string) {
    this.name = `pushlists/${self}`;
  }

  async choose({ logs, muted }: Partial<PushRecord>): Promise<void> {
    const { wanted = empty, told = empty } = (await this.load()) ?? {};
    const next = { logs: logs?.map(({ id }) => hex(id)) ?? wanted.logs, muted: muted ?? wanted.muted };
    await this.storage.set(this.name, { version: 1, wanted: next, told } satisfies ListsRecord);
  }

  /** Sends the difference between the chosen lists and those that the relay was last told. */
  async tell(change: ChangeLists): Promise<void> {
    const record = await this.load();
    if (record === undefined) return;
    const { wanted, told } = record;
    const requests = [{ ...difference(told, wanted), remove: true }, { ...difference(wanted, told), remove: false }];
    const needed = requests.filter(({ logs, muted }) => logs !== '' || muted !== '');
    for (const fields of needed) await change(fields);
    if (needed.length > 0) await this.storage.set(this.name, { ...record, told: wanted });
  }

  private async load(): Promise<ListsRecord | undefined> {
    return (await this.storage.get(this.name)) as ListsRecord | undefined;
  }
}

/** Returns what only `a` has, as the fields of a request. */
function difference(a: Lists, b: Lists): { logs: string; muted: string } {
  const only = (list: keyof Lists): string =>
    base64url(concat(...a[list].filter((id) => !b[list].includes(id)).map((id) => fromHex(id, 32)!)));
  return { logs: only('logs'), muted: only('muted') };
}
