/** Remembers the results of a function for the keys that were used last. */
export class Recent<K, V> {
  private readonly values = new Map<K, V>(); // the least recently used first

  constructor(private readonly max: number) {}

  /** Returns the value of a key, from `make` if it is not remembered. If `make` throws, nothing is. */
  get(key: K, make: () => V): V {
    return this.set(key, this.values.get(key) ?? make());
  }

  /** Returns the value of a key if it is remembered, without counting that as a use. */
  peek(key: K): V | undefined {
    return this.values.get(key);
  }

  delete(key: K): void {
    this.values.delete(key);
  }

  set(key: K, value: V): V {
    this.values.delete(key);
    this.values.set(key, value);
    if (this.values.size > this.max) this.values.delete(this.values.keys().next().value!);
    return value;
  }
}
