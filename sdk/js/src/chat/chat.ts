// A group's chat, as a bot uses it.

import { aSignal, aString, check, checkOptions } from '../check.js';
import type { Client } from '../client.js';
import { malformed, SottoError } from '../errors.js';
import { eraseFile, type FileContent, putFile, type PutFileOptions } from '../files/index.js';
import type { Group } from '../groups/group.js';
import { type Log, openLog, type Page } from '../history/index.js';
import { chatLog } from './item.js';
import { type ChatFile, encodeMessage, type Message, messagesOf } from './message.js';
import { findToken, hideToken } from './token.js';

/** How many of the latest entries are searched for the title. */
const titleWindow = 50;

/** With a longer title, a member could leave no room for a text. */
const maxTitle = 255;

export interface ChatOptions {
  /** What the other members call the writer. */
  name?: string;
  /** That of the group. Default: the one that the chat has. */
  title?: string;
  signal?: AbortSignal;
}

/**
 * Opens the chat of one of the client's groups, which the web messenger, `sotto post` and `sotto read` share. It tells the
 * members the name and the title, unless the latest messages already do. It waits for the relay, and rejects as `openLog` does.
 */
export async function openChat(client: Client, group: Group, options: ChatOptions = {}): Promise<Chat> {
  checkOptions(options, { name: aString, title: aString, signal: aSignal });
  const { name, title, signal } = options;
  const log = await openLog(client, group, chatLog, signal && { signal });
  const page = await log.latest(titleWindow, signal);
  const chat = new Chat(client, group, log, { ...options }, page);
  const told = page.entries.filter((entry) => entry.from === client.key).flatMap(messagesOf).at(-1);
  if ((name && name !== told?.name) || (title && title !== told?.title)) await log.append(chat.encode(''), { quiet: true, signal });
  return chat;
}

/** A member's handle for a group's chat. It needs no closing. Its methods wait and reject as those of a log do. */
export class Chat {
  /** The cursor at which the chat ended when it was opened. */
  readonly end: string;
  private title = '';

  /** @internal */
  constructor(
    private readonly client: Client,
    private readonly group: Group,
    private readonly log: Log,
    private readonly options: ChatOptions,
    latest: Page,
  ) {
    this.end = latest.cursor;
    for (const message of latest.entries.flatMap(messagesOf)) this.noteTitle(message);
  }

  /**
   * Yields the messages after a cursor, or from the start, and then new ones as they are stored. It includes the client's own
   * messages, and leaves out introductions. A message's `cursor` is where to resume once it is handled. That repeats its entry
   * if this has further messages.
   */
  async *read(cursor?: string | null, signal?: AbortSignal): AsyncGenerator<Message & { readonly cursor: string }, void> {
    let before = cursor ?? '';
    for await (const entry of this.log.read(cursor, signal)) {
      const all = messagesOf(entry);
      for (const message of all) this.noteTitle(message);
      const messages = all.filter(({ text, file }) => text !== '' || file !== undefined);
      const after = entry.cursor;
      for (const message of messages) yield { ...message, cursor: message === messages.at(-1) ? after : before };
      before = after;
    }
  }

  /** Posts a text of up to about 32 KiB, and resolves to its message when the relay has stored it. */
  async post(text: string): Promise<Message> {
    check('the text', text, aString);
    if (text === '') throw malformed('the text of a message must not be empty');
    return this.append(text, undefined);
  }

  /** Stores a file as `putFile` does, and posts it. The messenger previews it if its name or type is that of an image. */
  async postFile(content: FileContent, options: PutFileOptions = {}): Promise<Message> {
    const ref = await putFile(this.client, content, options);
    const own = content as Partial<File>;
    return this.append('', {
      ref: String(ref), name: options.name ?? own.name ?? '', size: ref.size, type: options.type ?? own.type ?? '',
      erase: await hideToken(this.client, this.group, ref),
    });
  }

  /**
   * Deletes a message for everybody, with any others of its entry, and then erases its file. The author, the owner and the
   * admins may call it, also again after an error. It resolves to false if the file stays at the relay until it expires,
   * because its author has not given this member the token.
   */
  async delete({ id, from, file }: Message, signal?: AbortSignal): Promise<boolean> {
    await this.log.delete(id, signal);
    if (file === undefined) return true;
    const token = await findToken(this.client, from, file);
    if (token === undefined) return false;
    await eraseFile(this.client, token, signal && { signal }).catch((err: unknown) => {
      if (!(err instanceof SottoError && err.code === 'not-found')) throw err;
    });
    return true;
  }

  /** @internal */
  encode(text: string, file?: ChatFile): string {
    return encodeMessage({ ...this.names, text, file });
  }

  private get names(): { name: string; title: string } {
    return { name: this.options.name ?? '', title: this.options.title || this.title };
  }

  private async append(text: string, file: ChatFile | undefined): Promise<Message> {
    const { id, stored } = await this.log.post(this.encode(text, file));
    await stored;
    return { id, from: this.client.key, time: new Date(), ...this.names, text, file };
  }

  private noteTitle({ from, title }: Message): void {
    if (title !== '' && title.length <= maxTitle && (this.title === '' || from === this.group.owner)) this.title = title;
  }
}
