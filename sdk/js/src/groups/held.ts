/** How many publications wait at most: for a key, and during a pause, when all of a group's retained values may arrive. */
const forKey = { count: 256, bytes: 4 << 20 };
const forPause = { count: 16_384, bytes: 32 << 20 };
const patience = 10_000;

/** The publications of one subscription or room that wait for their group key, or for a comparison of rosters. */
export class HeldPublications<T> {
  private items: { item: T; epoch: number; size: number }[] = [];
  private bytes = 0;
  private timer: ReturnType<typeof setTimeout> | undefined;

  /** onGap is called when one is dropped, or has waited long for its key. */
  constructor(readonly onGap: (lacksKey: boolean) => void) {}

  get isEmpty(): boolean {
    return this.items.length === 0;
  }

  /** Holds a publication until the key of its epoch has come. */
  add(item: T, epoch: number, size: number): void {
    if (!this.push(item, epoch, size, forKey)) this.onGap(true);
    this.timer ??= setTimeout(() => {
      this.timer = undefined;
      this.onGap(true);
    }, patience);
  }

  /** Holds a publication until the next call of `take`. */
  pause(item: T, size: number): void {
    if (!this.push(item, 0, size, forPause)) this.onGap(false);
  }

  /** The oldest ones make room, so that forged epochs cannot occupy it for good. It reports whether all have fitted. */
  private push(item: T, epoch: number, size: number, limit: typeof forKey): boolean {
    const count = this.items.push({ item, epoch, size });
    this.bytes += size;
    while (this.items.length > limit.count || this.bytes > limit.bytes) this.bytes -= this.items.shift()!.size;
    return this.items.length === count;
  }

  /** Removes and returns the publications up to an epoch, by default all. */
  take(epoch = Infinity): T[] {
    if (this.timer === undefined && this.isEmpty) return [];
    const ready = this.items.filter((held) => held.epoch <= epoch);
    this.items = this.items.filter((held) => held.epoch > epoch);
    this.bytes = this.items.reduce((sum, held) => sum + held.size, 0);
    if (this.isEmpty) {
      clearTimeout(this.timer);
      this.timer = undefined;
    }
    return ready.map((held) => held.item);
  }
}
