// Who somebody is to the user: a contact, a member of a common group, or a stranger.

import type { Key } from '../../../sdk/js/src/index.js';
import type { Blocks } from './blocks.js';
import { type Book, isFormer } from '../direct/book.js';
import type { Groups } from '../groups/groups.js';
import { type Circle, lacksName, nameInCircle, type Person, personOf } from './names.js';
import { shortKey } from '../util/text.js';

export class People {
  /** Is told of a name that a contact has chosen, for the other devices. */
  onLearn = async (_key: Key, _name: string): Promise<void> => {};

  constructor(
    private readonly book: Book,
    private readonly groups: Groups,
    private readonly blocks: Blocks,
    private readonly onError: (err: unknown) => void,
  ) {}

  get circle(): Circle {
    const { book, groups } = this;
    return { self: groups.options.self, ownName: groups.name, contacts: book.list(), groups: groups.list().map((c) => c.record) };
  }

  get(key: Key): Person {
    const contact = this.book.get(key);
    if (contact?.known && !lacksName(contact)) return { key, name: contact.name, label: contact.name, known: true };
    if (!isFormer(contact)) return personOf(key, this.circle);
    return { key, name: contact.formerName, label: `${contact.formerName || shortKey(key)} (former contact)`, known: false };
  }

  label(key: Key): string {
    return this.get(key).label;
  }

  /** Makes somebody a contact on all devices, under the name that the page shows unless the user gives another. */
  async accept(key: Key, name = ''): Promise<void> {
    await this.book.add(key, name || this.get(key).name);
    if (await this.blocks.has(key)) await this.blocks.unblock(key);
  }

  /** Lets somebody write again. Whoever was a contact before the block becomes one again. */
  async unblock(key: Key): Promise<void> {
    await this.blocks.unblock(key);
    if (isFormer(this.book.get(key))) await this.accept(key);
  }

  /** Gives a contact that has no name the one that it has chosen. */
  learn(key: Key, chosen: string): void {
    const contact = this.book.get(key);
    if (!contact?.known || !lacksName(contact)) return;
    const name = nameInCircle(key, chosen, this.circle);
    if (lacksName({ key, name })) return;
    this.onLearn(key, name).catch(this.onError);
    this.book.adopt(key, { name, at: contact.last }).catch(this.onError);
  }

  /** Returns the contacts that have no name. */
  unnamed(): Key[] {
    return this.book.list().filter((contact) => contact.known && lacksName(contact)).map(({ key }) => key);
  }

  learnFromGroups(): void {
    for (const key of this.unnamed()) {
      const chat = this.groups.list().find(({ record }) => record.names[key]);
      if (chat !== undefined) this.learn(key, chat.record.names[key]!);
    }
  }
}
