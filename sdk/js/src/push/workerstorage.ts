import { MemoryStorage, type Storage } from '../store/storage.js';

/** The records that the worker's client shares with the page, and those that it may only read. */
const shared = /^(push|pushdevice|pushgroup)\//;
const readable = /^(card\/|relay\/|servers$)/;

/**
 * The page's storage as the service worker's client sees it. The client finds none of the page's groups or unsent letters,
 * so it does none of the page's work, and takes no receipt that the application waits for. Its other writes stay in memory.
 */
export class WorkerStorage implements Storage {
  readonly holdsKeys = true;
  readonly persistent = true;
  private readonly memory = new MemoryStorage();

  constructor(private readonly page: Storage) {}

  async get(name: string): Promise<unknown> {
    const value = await this.placeOf(name).get(name);
    return value === undefined && readable.test(name) ? this.page.get(name) : value;
  }

  list(prefix: string): Promise<[string, unknown][]> {
    return readable.test(prefix) ? this.page.list(prefix) : this.placeOf(prefix).list(prefix);
  }

  set(name: string, value: unknown): Promise<void> {
    return this.placeOf(name).set(name, value);
  }

  add(name: string, value: unknown): Promise<boolean> {
    return this.placeOf(name).add(name, value);
  }

  delete(name: string): Promise<void> {
    return this.placeOf(name).delete(name);
  }

  private placeOf(name: string): Storage {
    return shared.test(name) ? this.page : this.memory;
  }
}
