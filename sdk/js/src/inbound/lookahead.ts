// Lets group keys, files and other senders' letters pass the letters that the application has not read (spec groups.md,
// "Publications"). Letters that wait for a retry leave the window in the same way.

/** Half of the relay's window. */
const busyCount = 128;
const busyBytes = 4 << 20;

const maxCount = 16_384;
const maxBytes = 64 << 20;
const patience = 1000;

interface Waiting {
  size: number;
  since: number;
}

export interface LookAheadOptions<T> {
  /** Reports whether a group key or a file may be behind the unread letters. */
  isWanted(): boolean;
  /** Reports whether unfinished letters take all of the application's places, or all but one. */
  isCrowded(): boolean;
  /** Reports whether the relay has stored a letter already, so that skipping the letter cannot make the relay refuse it. */
  isStored(letter: T): boolean;
  skip(letter: T): void;
  /** Called once, when the limit is first reached. */
  onFull(): void;
}

/** Takes unread letters out of the relay's window once they have waited, within a limit on memory. */
export class LookAhead<T> {
  /** The letters that have left the window, and are still unread. */
  readonly skipped = { count: 0, bytes: 0 };
  /** This maps the letters that have left the window to their sizes. */
  private readonly outside = new Map<T, number>();
  /** These letters are in the relay's window, oldest first. */
  private readonly window = new Map<T, Waiting>();
  /** This is the size of the letters in the window. */
  private bytes = 0;
  private uploads = 0;
  private warned = false;
  private timer: ReturnType<typeof setTimeout> | undefined;

  constructor(private readonly options: LookAheadOptions<T>) {}

  add(letter: T, size: number): void {
    this.window.set(letter, { size, since: performance.now() });
    this.bytes += size;
    this.schedule();
  }

  /** Notes that the relay has delivered a letter again. */
  again(letter: T): void {
    if (this.outside.has(letter)) this.options.skip(letter);
  }

  /** Takes a letter out of the window at once, and returns false if the limit does not allow that. */
  takeOut(letter: T, size: number): boolean {
    const { skipped } = this;
    if (this.outside.has(letter)) return true;
    if (skipped.count >= maxCount || skipped.bytes + size > maxBytes) {
      if (!this.warned) this.options.onFull();
      this.warned = true;
      return false;
    }
    this.remove(letter);
    this.outside.set(letter, size);
    skipped.count++;
    skipped.bytes += size;
    this.options.skip(letter);
    return true;
  }

  remove(letter: T): void {
    this.bytes -= this.window.get(letter)?.size ?? 0;
    this.window.delete(letter);
    this.skipped.bytes -= this.outside.get(letter) ?? 0;
    if (this.outside.delete(letter)) this.skipped.count--;
  }

  /** Looks ahead while a file is being sent, so that its receiver's answers get through. */
  async during(upload: Promise<void>): Promise<void> {
    this.uploads++;
    this.schedule();
    await upload.finally(() => this.uploads--);
  }

  close(): void {
    clearTimeout(this.timer);
    this.window.clear();
    this.bytes = 0;
  }

  /**
   * Schedules a look-ahead if the window is busy, and either a key or a file may be waiting or the application's slots are taken.
   */
  schedule(): void {
    if (this.timer !== undefined || (this.window.size < busyCount && this.bytes < busyBytes)) return;
    if (!this.expectsControls && !this.options.isCrowded()) return;
    this.timer = setTimeout(() => this.makeRoom(), patience / 4);
  }

  private get expectsControls(): boolean {
    return this.uploads > 0 || this.options.isWanted();
  }

  private makeRoom(): void {
    this.timer = undefined;
    const skipsAll = this.expectsControls;
    for (const [letter, { size, since }] of this.window) {
      if (!skipsAll && !this.options.isStored(letter)) continue;
      if (performance.now() - since < patience || !this.takeOut(letter, size)) break;
    }
    this.schedule();
  }
}
