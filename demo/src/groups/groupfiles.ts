// The files of one group. The relay stores them; the browser keeps photos, and whatever is not uploaded yet.

import type { Chat, ChatFile } from '../../../sdk/js/src/chat/index.js';
import { eraseFile } from '../../../sdk/js/src/files/index.js';
import type { Client, Storage } from '../../../sdk/js/src/index.js';
import { isStoredFile, mostFileBytes } from '../direct/book.js';
import { losses, tooLargeFile } from '../direct/entrywords.js';
import { seemsPhoto } from '../util/photos.js';
import { PlainError, plainly, type Problem } from '../util/problems.js';
import { download, hasCode, inSteps } from '../util/storedfiles.js';
import { keptFileName, size } from '../util/text.js';

export interface Attachment {
  /** Empty until the file is uploaded. */
  ref: string;
  name: string;
  size: number;
  type: string;
}

/** What is known about a file during this visit. */
export interface FileState {
  blob?: Blob | undefined;
  /** The bytes that have been transferred, while it is waiting for a transfer or in one. */
  done?: number | undefined;
  problem?: Problem | string | undefined;
  /** Trying again will not help. */
  lost?: boolean;
  stop: AbortController;
}

export class GroupFiles {
  /** By reference, or by the id of the line until it has one. The stored records are named alike. */
  private readonly states = new Map<string, FileState>();
  private automatic = Promise.resolve(); // these downloads run one at a time

  constructor(
    private readonly storage: Storage, private readonly prefix: string, private readonly client: () => Client, private readonly onChange: () => void,
  ) {}

  /** Reads the stored files that are wanted, and deletes the others. */
  async load(wanted: Set<string>): Promise<void> {
    for (const [name, value] of await this.storage.list(this.prefix)) {
      if (isStoredFile(value)) this.state(name.slice(this.prefix.length)).blob = value.blob;
    }
    await this.keepOnly(wanted);
  }

  state(id: string): FileState {
    if (!this.states.has(id)) this.states.set(id, { stop: new AbortController() });
    return this.states.get(id)!;
  }

  /** Ends the transfers of all other files, and deletes them from the browser. */
  async keepOnly(wanted: Set<string>): Promise<void> {
    await Promise.all([...this.states].filter(([id]) => !wanted.has(id)).map(([id, state]) => {
      state.stop.abort();
      this.states.delete(id);
      return this.storage.delete(this.prefix + id).catch(() => undefined); // the next visit tries again
    }));
  }

  /** Holds a file. If the browser cannot store it, it lasts for this visit. */
  async keep(id: string, blob: Blob): Promise<void> {
    this.state(id).blob = blob;
    await this.storage.set(this.prefix + id, { version: 1, blob }).catch(() => undefined);
  }

  /** Uploads the file of a line, and returns the fields that the line gets for it. */
  async upload(chat: Chat, id: string, file: Attachment): Promise<{ upload: string; erase: string | undefined }> {
    const state = this.state(id);
    const { blob, stop: { signal } } = state;
    if (blob === undefined) throw new Error('the browser has not kept this file; discard it, and pick it again');
    try {
      const stored = await chat.upload(blob, { name: file.name, type: file.type, signal, onProgress: this.reporter(state) });
      file.ref = stored.file.ref;
      if (seemsPhoto(file)) void this.keep(file.ref, blob);
      return { upload: stored.ref.toStringWithToken(), erase: stored.file.erase };
    } finally {
      state.done = undefined;
    }
  }

  /** Erases an upload, and returns false if that should be tried again later. */
  erase(refWithToken: string): Promise<boolean> {
    return eraseFile(this.client(), refWithToken).then(() => true, (err: unknown) => isLost(err));
  }

  /** Downloads a file. Without the user's request, that happens only for photos, and only once. */
  async fetch(file: Attachment, requested: boolean): Promise<void> {
    const state = this.state(file.ref);
    if (state.blob !== undefined || state.done !== undefined) return;
    if (!requested && (!seemsPhoto(file) || state.problem !== undefined)) return;
    [state.done, state.problem] = [0, undefined];
    this.onChange();
    await (requested ? this.download(file, state) : (this.automatic = this.automatic.then(() => this.download(file, state))));
  }

  private async download(file: Attachment, state: FileState): Promise<void> {
    try {
      if (file.size > mostFileBytes) throw new PlainError(tooLargeFile, `This page takes up to ${size(mostFileBytes)}.`);
      const spool = await download(this.client(), file.ref, state.stop.signal, this.reporter(state));
      state.blob = spool.blob('application/octet-stream');
      if (seemsPhoto(file) && !state.stop.signal.aborted) await this.keep(file.ref, state.blob);
    } catch (err) {
      state.lost = isLost(err) || file.size > mostFileBytes;
      state.problem = isLost(err) ? losses.gone : plainly(err);
    }
    state.done = undefined;
    this.onChange();
  }

  /** Returns a function that notes progress, and shows it in steps of 2%. */
  private reporter(state: FileState): (done: number, total?: number) => void {
    state.done = 0;
    return inSteps((done) => {
      state.done = done;
      this.onChange();
    });
  }
}

/** Returns what the browser keeps of a message's file. */
export function attachmentOf(file: ChatFile): Attachment {
  return { ref: file.ref, name: keptFileName(file.name), size: file.size, type: file.type.slice(0, 255) };
}

function isLost(err: unknown): boolean {
  return hasCode(err, 'not-found');
}
