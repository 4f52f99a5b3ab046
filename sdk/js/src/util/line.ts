interface Link<T> {
  value: T;
  previous: Link<T> | undefined;
  next: Link<T> | undefined;
}

/**
 * A list of distinct values, in which each step takes constant time. Draining an array or a Set from the front takes quadratic
 * time, since an array moves all remaining values, and a Set's iterator skips all deleted values.
 */
export class Line<T> {
  private readonly links = new Map<T, Link<T>>();
  private head: Link<T> | undefined;
  private tail: Link<T> | undefined;

  get size(): number {
    return this.links.size;
  }

  get first(): T | undefined {
    return this.head?.value;
  }

  get last(): T | undefined {
    return this.tail?.value;
  }

  /** Adds a value, unless it is there already. By default it goes last. */
  add(value: T, before?: T): void {
    if (this.links.has(value)) return;
    const next = before === undefined ? undefined : this.links.get(before);
    const link = { value, previous: next === undefined ? this.tail : next.previous, next };
    this.links.set(value, link);
    this.connect(link.previous, link);
    this.connect(link, next);
  }

  /** Returns whether the value was there. */
  delete(value: T): boolean {
    const link = this.links.get(value);
    if (link === undefined) return false;
    this.links.delete(value);
    this.connect(link.previous, link.next);
    return true;
  }

  find(matches: (value: T) => boolean): T | undefined {
    for (const value of this) if (matches(value)) return value;
    return undefined;
  }

  /** The Line must not change during the iteration. */
  *[Symbol.iterator](): Iterator<T> {
    for (let link = this.head; link !== undefined; link = link.next) yield link.value;
  }

  private connect(previous: Link<T> | undefined, next: Link<T> | undefined): void {
    if (previous === undefined) this.head = next;
    else previous.next = next;
    if (next === undefined) this.tail = previous;
    else next.previous = previous;
  }
}
