// Finds names for the contacts that have none: in a common group, or else by asking their page (spec messenger.md, "Names").

import type { Client, Key, Storage } from '../../../sdk/js/src/index.js';
import type { Play } from '../games/table.js';
import type { People } from './people.js';
import { serial } from '../util/serial.js';

export interface IntroductionsOptions {
  storage: Storage;
  self: Key;
  people: People;
  client(): Client;
  ownName(): string;
  contactsArrived(): Promise<void>;
  onError(err: unknown): void;
}

/** How long a question may go unanswered before it is repeated, in ms. */
const askingPause = 7 * 86_400_000;

/** These letters have the form of a game's message about leaving a table. This is the id of that table, which never exists. */
const noTable = '0'.repeat(32);

export function isIntroduction(play: Play): boolean {
  return play.from === noTable && play.to === noTable;
}

export class Introductions {
  /** The contacts for which a question has been considered since they last wrote. */
  private readonly considered = new Set<Key>();
  /** The storage may list contacts that wait for the user's name. */
  private mayOwe = true;

  /** Must be called when the connection, a contact, a group or the user's name has changed. */
  readonly check = serial(async () => {
    if (!this.options.client()?.connected) return; // the page loads its chats before it has a client
    await this.answerAll().catch(this.options.onError);
    await this.findNames().catch(this.options.onError);
  });

  constructor(private readonly options: IntroductionsOptions) {}

  /** Takes a question or an answer. Only those of contacts count. */
  async take(from: Key, { data }: Play): Promise<void> {
    const { people, contactsArrived } = this.options;
    const { version, type, name } = (data ?? {}) as Record<string, unknown>;
    await contactsArrived();
    if (version !== 1 || !people.get(from).known) return;
    if (type === 'name' && typeof name === 'string') people.learn(from, name);
    if (type === 'ask-name') await this.owe(from);
  }

  /** Tells a contact the user's name as soon as there is one. */
  async owe(key: Key): Promise<void> {
    await this.options.storage.set(this.place('owed', key), true);
    this.mayOwe = true;
    this.check();
  }

  /** Considers a key again when it writes, since its owner may have started to use the messenger, and so may answer. */
  heardFrom(key: Key): void {
    if (this.considered.delete(key)) this.check();
  }

  private async answerAll(): Promise<void> {
    const { storage, people, ownName, onError } = this.options;
    if (!this.mayOwe || ownName() === '') return;
    this.mayOwe = false;
    const prefix = this.place('owed', '');
    for (const [place] of await storage.list(prefix)) {
      const key = place.slice(prefix.length);
      try {
        const isDone = !people.get(key).known || (await this.send(key, { type: 'name', name: ownName() }));
        if (isDone) await storage.delete(place);
      } catch (err) {
        onError(err); // the next visit tries again
      }
    }
  }

  private async findNames(): Promise<void> {
    const { people, contactsArrived, onError } = this.options;
    if (people.unnamed().length === 0) return;
    await contactsArrived(); // a name must differ from all of theirs
    people.learnFromGroups();
    for (const key of people.unnamed()) await this.ask(key).catch(onError);
  }

  private async ask(key: Key): Promise<void> {
    if (this.considered.has(key)) return;
    this.considered.add(key);
    const { storage } = this.options;
    const place = this.place('asked', key);
    const askedAt = Number((await storage.get(place)) ?? 0);
    if (Date.now() - askedAt < askingPause) return;
    if (await this.send(key, { type: 'ask-name' })) await storage.set(place, Date.now());
  }

  /** Reports whether it has sent the letter. Clients without the flag get none, since they would show it. */
  private async send(to: Key, fields: object): Promise<boolean> {
    const client = this.options.client();
    if (!(await client.fetchesFiles(to))) return false;
    const json: Play = { play: 'pong', from: noTable, to: noTable, left: true, data: { version: 1, ...fields } };
    await client.send(to, { json }, { quiet: true, until: 'queued' });
    return true;
  }

  private place(what: 'asked' | 'owed', key: Key): string {
    return `demo/name-${what}-v1/${this.options.self}/${key}`;
  }
}
