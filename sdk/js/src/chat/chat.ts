// A group's chat (spec chat.md).

import { aBoolean, aSignal, aString, check, checkOptions, checkSignal, type Rule } from '../util/check.js';
import type { Client } from '../client.js';
import { isWellFormed } from '../crypto/content.js';
import { malformed, SottoError } from '../errors.js';
import { type FileContent, type FileRef, putFile, type PutFileOptions } from '../files/index.js';
import type { Group } from '../groups/group.js';
import { type Log, openLog, type Page, type Pending } from '../history/index.js';
import { isReadOnly } from '../history/readonly.js';
import { Deleter, type Deletion } from './delete.js';
import { chatLog } from './item.js';
import { type ChatFile, encodeItem, type Message, messagesOf } from './message.js';
import { type ChatPage, fillPage, type PageSource } from './page.js';
import { isValidTitle, maxTitle, noTitle, renamed, type Title, withEarlier, withLater } from './title.js';
import { hideToken } from './token.js';
import { PendingGap, type Update, updateOf } from './update.js';

/** How many of the latest entries are searched for the title. */
const titleWindow = 50;

const aTitle: Rule = {
  wanted: 'the `title` of a chat',
  test: (value) => typeof (value as Title).text === 'string' && Number.isSafeInteger((value as Title).serial),
};

export interface ChatOptions {
  /** What the other members call the writer. */
  name?: string;
  /** That of the group. Default: the one that the chat has. If the owner gives another, it renames the group. */
  title?: string;
  /** An earlier value of `chat.title`, for an application that stores it. It counts until a newer one is read. */
  knownTitle?: Title;
  /**
   * Neither reads the latest messages nor posts an introduction. It suits a program that only posts, or that has a cursor of
   * its own. `end` is then the start of the chat.
   */
  lazy?: boolean;
  signal?: AbortSignal;
}

/**
 * Opens the chat of one of the client's groups, which the web messenger, `sotto post` and `sotto read` share. It tells the
 * members the name and the title, unless the latest messages already do. It waits for the relay, and rejects as `openLog` does.
 */
export async function openChat(client: Client, group: Group, options: ChatOptions = {}): Promise<Chat> {
  checkOptions(options, { name: aString, title: aString, knownTitle: aTitle, lazy: aBoolean, signal: aSignal });
  const { name, title, lazy, signal } = options;
  const log = await openLog(client, group, chatLog, signal && { signal });
  const page = lazy ? undefined : await log.latest(titleWindow, signal);
  const chat = new Chat(client, group, log, { ...options }, page);
  const renames = chat.chooseTitle();
  if (page === undefined) return chat;
  const told = page.entries.filter((entry) => entry.from === client.key).flatMap(messagesOf).at(-1);
  if (renames || (name && name !== told?.name) || (title && title !== told?.title)) await chat.introduce(signal);
  return chat;
}

/**
 * A member's handle for a group's chat. It needs no closing. Its methods wait and reject as those of a log do. At a relay that
 * the group has left, posting rejects with a `MovedError`.
 */
export class Chat {
  /** The cursor at which the chat ended when it was opened. */
  readonly end: string;
  /** What the other members call the writer. They learn of a change with its next message or introduction. */
  name: string;
  private known: Title;

  /** @internal */
  constructor(
    private readonly client: Client,
    private readonly group: Group,
    private readonly log: Log,
    private readonly options: ChatOptions,
    latest: Page | undefined,
  ) {
    this.end = latest?.cursor ?? '';
    this.name = options.name ?? '';
    this.known = options.knownTitle?.text ? options.knownTitle : noTitle;
    for (const entry of latest?.entries ?? []) {
      const [, title] = updateOf(entry, group.owner);
      this.known = withLater(this.known, title);
    }
  }

  /** The group's title, according to what has been read so far. */
  get title(): Title {
    return this.known;
  }

  /** Gives the group a title of 1 to 255 bytes. Aliases do not change. It rejects with `denied` for anybody but the owner. */
  async rename(text: string, signal?: AbortSignal): Promise<void> {
    if (!this.isOwner) throw new SottoError('denied', 'only the owner may rename a group');
    if (!isValidTitle(text) || !isWellFormed(text)) throw malformed(`a title must be 1 to ${maxTitle} bytes of UTF-8`);
    const title = renamed(this.known, text);
    await this.log.append(encodeItem(this.name, title), { quiet: true, signal });
    this.known = withLater(this.known, title);
  }

  /** Tells the members the writer's name and the group's title, without a message or a notification. A reader posts nothing. */
  async introduce(signal?: AbortSignal): Promise<void> {
    if (this.group.readOnly && !this.client.group(this.group).canWrite) return;
    await this.log.append(encodeItem(this.name, this.titleToPost), { quiet: true, signal }).catch((err: unknown) => {
      if (!isReadOnly(err)) throw err;
    });
  }

  /**
   * Yields all that has happened after a cursor, or from the start, and then waits for more. When the reader has caught up, it
   * gets an update with `caughtUp`, even if nothing was new. At a relay that the group has left, it then throws a `MovedError`.
   */
  async *updates(cursor?: string | null, signal?: AbortSignal): AsyncGenerator<Update, void> {
    for await (const entry of this.log.read(cursor, signal)) {
      const [update, title] = updateOf(entry, this.group.owner);
      this.known = withLater(this.known, title);
      yield update;
    }
  }

  /**
   * Like `updates`, but yields only the messages, including the client's own. A gap is reported by the next message.
   * A message's `cursor` is where to resume once it is handled. That repeats its entry if this has further messages.
   */
  async *read(cursor?: string | null, signal?: AbortSignal): AsyncGenerator<Message & { readonly cursor: string }, void> {
    let before = cursor ?? '';
    const gap = new PendingGap();
    for await (const update of this.updates(cursor, signal)) {
      gap.passTo(update);
      const { messages, cursor: after } = update;
      for (const message of messages) yield { ...message, cursor: message === messages.at(-1) ? after : before };
      before = after;
    }
  }

  /**
   * Returns the last n messages, where n is 0 to 10,000. To follow the chat from there, pass the page's cursor to `read` or
   * `updates`. A page has more than n messages if its first entry has several, and at most 10,000 updates.
   */
  async latest(n: number, signal?: AbortSignal): Promise<ChatPage> {
    const fetched = await this.log.latest(n, signal);
    return fillPage(this.pageSource, { fetched, isLatest: true }, n, signal);
  }

  /** Like `latest`, for the messages before a cursor. For the cursor of an update, they end with that update. */
  async upTo(cursor: string, n: number, signal?: AbortSignal): Promise<ChatPage> {
    const fetched = await this.log.upTo(cursor, n, signal);
    return fillPage(this.pageSource, { fetched, isLatest: false }, n, signal);
  }

  /** Returns the cursor after the message with an id, as `after` of a log does. */
  after(id: string, signal?: AbortSignal): Promise<string> {
    return this.log.after(id, signal);
  }

  /** Posts a text of up to about 32 KiB, and resolves to its message when the relay has stored it. */
  post(text: string): Promise<Message> {
    return this.append(text, undefined);
  }

  /** Stores a file as `putFile` does, and posts it. The messenger previews it if its name or type is that of an image. */
  async postFile(content: FileContent, options: PutFileOptions = {}): Promise<Message> {
    const { file } = await this.upload(content, options);
    return this.append('', file);
  }

  /** Stores a file for `queue`. `ref` is the result of `putFile`, with which `eraseFile` erases a file that is never posted. */
  async upload(content: FileContent, options: PutFileOptions = {}): Promise<{ file: ChatFile; ref: FileRef }> {
    if (this.group.moved !== undefined) throw this.group.moved; // the file could not be posted
    checkOptions(options, { signal: aSignal });
    await this.log.checkWriter(options.signal);
    const ref = await putFile(this.client, content, options);
    const own = content as Partial<File>;
    const file = {
      ref: String(ref), name: options.name ?? own.name ?? '', size: ref.size, type: options.type ?? own.type ?? '',
      erase: await hideToken(this.client, this.group, ref),
    };
    return { file, ref };
  }

  /** Posts a text, a file from `upload`, or both. Like `post` of a log, it resolves as soon as the message is queued. */
  async queue(text: string, file?: ChatFile): Promise<Pending> {
    check('the text', text, aString);
    if (file !== undefined) check("the file's ref", file?.ref, aString);
    else if (text === '') throw malformed('the text of a message must not be empty');
    return this.log.post(encodeItem(this.name, this.titleToPost, text, file));
  }

  /**
   * Deletes a message for everybody, with any others of its entry, after erasing their files. The author, the owner and the
   * admins may call it, also again after an error; others get `denied`. It resolves to false if a file cannot be erased, and so
   * stays at its relay.
   */
  async delete(message: Pick<Message, 'id' | 'from' | 'file'> | Message, signal?: AbortSignal): Promise<boolean> {
    const [deletion] = await this.deleter(signal).deleteAll([message]);
    return deletion!.kept.length === 0;
  }

  /**
   * Like `delete`, for the messages with some ids. It first checks that the client may delete each that the relay has. It rejects
   * with `not-found` for an id that the chat has never had.
   */
  async deleteByID(ids: string | string[], signal?: AbortSignal): Promise<Deletion[]> {
    return this.deleter(signal).deleteAll([ids].flat().map((id) => ({ id })));
  }

  /**
   * Erases the files of all messages, and then the whole chat at the relay. It resolves to the files that it could not erase.
   * Remove the members first, or a file that a member posts meanwhile may stay at the relay. After an error, call it again. It
   * rejects with `denied` for anybody but the owner.
   */
  async erase(signal?: AbortSignal): Promise<Deletion['kept']> {
    if (!this.isOwner) throw new SottoError('denied', 'only the owner may erase a chat');
    return this.deleter(signal).eraseChat();
  }

  /** @internal Takes the owner's option `title`, and reports whether that replaces another. */
  chooseTitle(): boolean {
    const { title: text } = this.options;
    if (!this.isOwner || !text) return false;
    const renames = this.known.text !== '' && this.known.text !== text;
    this.known = renames ? renamed(this.known, text) : { ...this.known, text, byOwner: true };
    return renames;
  }

  private get isOwner(): boolean {
    return this.client.key === this.group.owner;
  }

  private get titleToPost(): Title {
    if (!this.isOwner) return { ...noTitle, text: this.options.title || this.known.text };
    // By repeating a member's title, the owner would let that member rename the group.
    return this.known.byOwner ? this.known : noTitle;
  }

  private get pageSource(): PageSource {
    const noteTitle = (title: Title, isLatest: boolean): void => {
      this.known = isLatest ? withLater(this.known, title) : withEarlier(this.known, title);
    };
    return { owner: this.group.owner, noteTitle };
  }

  private deleter(signal: AbortSignal | undefined): Deleter {
    checkSignal(signal);
    return new Deleter(this.client, this.group, this.log, signal);
  }

  private async append(text: string, file: ChatFile | undefined): Promise<Message> {
    const { name, titleToPost } = this;
    const { id, stored } = await this.queue(text, file);
    await stored;
    return { id, from: this.client.key, time: new Date(), former: false, gap: false, name, title: titleToPost.text, text, file };
  }
}
