const maxCount = 256;
const maxBytes = 4 << 20;
const patience = 10_000;

/** The publications of one subscription or room that wait for their group key. */
export class HeldPublications<T> {
  private items: { item: T; epoch: number; size: number }[] = [];
  private timer: ReturnType<typeof setTimeout> | undefined;

  /** onGap is called when one is dropped, or has waited for long. */
  constructor(readonly onGap: () => void) {}

  /** Holds a publication. The oldest ones make room, so that forged epochs cannot occupy it for good. */
  add(item: T, epoch: number, size: number): void {
    const count = this.items.push({ item, epoch, size });
    let bytes = this.items.reduce((sum, held) => sum + held.size, 0);
    while (this.items.length > maxCount || bytes > maxBytes) bytes -= this.items.shift()!.size;
    if (this.items.length < count) this.onGap();
    this.timer ??= setTimeout(() => {
      this.timer = undefined;
      this.onGap();
    }, patience);
  }

  /** Removes and returns the publications up to an epoch, by default all. */
  take(epoch = Infinity): T[] {
    if (this.timer === undefined && this.items.length === 0) return [];
    const ready = this.items.filter((held) => held.epoch <= epoch);
    this.items = this.items.filter((held) => held.epoch > epoch);
    if (this.items.length === 0) {
      clearTimeout(this.timer);
      this.timer = undefined;
    }
    return ready.map((held) => held.item);
  }
}
