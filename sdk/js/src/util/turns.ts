/** Serializes asynchronous work by key. WebCrypto and storages may complete calls in any order. */
export class Turns {
  private readonly last = new Map<string, Promise<unknown>>();

  /** Calls f once all earlier calls with the same key have settled. */
  async run<T>(key: string, f: () => Promise<T>): Promise<T> {
    const turn = (this.last.get(key) ?? Promise.resolve()).then(f);
    const settled = turn.catch(() => undefined);
    this.last.set(key, settled);
    try {
      return await turn;
    } finally {
      if (this.last.get(key) === settled) this.last.delete(key);
    }
  }
}
