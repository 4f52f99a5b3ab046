// Receipts that have arrived before this device knew their message.

import type { Key, Receipt, Storage } from '../../../sdk/js/src/index.js';
import { idOf } from './entry.js';
import { serial } from '../util/serial.js';

/** So many receipts are kept. Some never find a message, such as those of a game's moves. */
const mostReceipts = 2000;

/**
 * A message of this device learns its id a moment after it was sent. One that another device has sent comes with its copy, which
 * may be during a later visit. The relay delivers a receipt only once, so those of other devices' messages are stored.
 */
export class EarlyReceipts {
  private readonly receipts = new Map<string, { receipt: Receipt; isStored: boolean }>();
  private readonly place: string;

  private readonly save = serial(async () => {
    const stored = [...this.receipts.values()].filter(({ isStored }) => isStored).map(({ receipt }) => receipt);
    await this.storage.set(this.place, stored).catch(this.onError);
  });

  constructor(
    private readonly storage: Storage,
    self: Key,
    private readonly isContact: (key: Key) => boolean,
    private readonly onError: (err: unknown) => void,
  ) {
    this.place = `demo/receipts-v1/${self}`;
  }

  /** Must be called before the client connects. */
  async load(): Promise<void> {
    const stored = await this.storage.get(this.place);
    if (!Array.isArray(stored)) return;
    for (const receipt of stored as Receipt[]) this.receipts.set(idOf(receipt.to, receipt.id), { receipt, isStored: true });
  }

  add({ to, id, status }: Receipt): void {
    const name = idOf(to, id);
    // The client has reported an earlier status of whatever it has sent itself.
    const isStored = this.receipts.get(name)?.isStored ?? status === 'read';
    this.receipts.set(name, { receipt: { to, id, status }, isStored });
    if (this.receipts.size > mostReceipts) this.makeRoom();
    if (isStored) this.save();
  }

  /** Removes and returns the receipt of a letter, if there is one. */
  take(to: Key, id: string): Receipt | undefined {
    const name = idOf(to, id);
    const found = this.receipts.get(name);
    this.receipts.delete(name);
    if (found?.isStored) this.save();
    return found?.receipt;
  }

  /** Anybody can send receipts, so those of strangers go first. */
  private makeRoom(): void {
    const all = [...this.receipts.values()].map(({ receipt }) => receipt);
    const { to, id } = all.find((receipt) => !this.isContact(receipt.to)) ?? all[0]!;
    this.take(to, id);
  }
}
