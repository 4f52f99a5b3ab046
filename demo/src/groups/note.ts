// The shared note of a group: a Yjs document, with a copy in the browser.

import * as Y from 'yjs';
import type { Client, Group } from '../../../sdk/js/src/index.js';
import { SottoProvider } from '../../../sdk/js/src/yjs/index.js';
import { serial } from '../util/serial.js';

export interface NoteOptions {
  read(): Promise<unknown>;
  write(value: unknown): Promise<void>;
  /** Reports whether there are edits that the relay may lack. */
  onUnsent(unsent: boolean): void;
  /** Called when `problem`, `synced` or `refused` may have changed. */
  onChange(): void;
}

const copyOf = (doc: Y.Doc): unknown => ({ version: 1, state: Y.encodeStateAsUpdate(doc) });

export class Note {
  /** Why the note is not being shared. */
  problem: Error | undefined;
  private provider: SottoProvider | undefined;
  private isDiscarded = false;

  private constructor(private readonly options: NoteOptions, readonly doc: Y.Doc) {
    const save = serial(async () => {
      if (!this.isDiscarded) await options.write(copyOf(doc));
    });
    doc.on('update', (_update, origin) => {
      if (!(origin instanceof SottoProvider)) options.onUnsent(true);
      save();
    });
  }

  static async load(options: NoteOptions): Promise<Note> {
    const doc = new Y.Doc();
    const stored = (await options.read()) as { version: unknown; state: Uint8Array } | undefined;
    if (stored !== undefined && stored.version !== 1) throw new Error('it is from a newer version of this page');
    if (stored !== undefined) Y.applyUpdate(doc, stored.state);
    return new Note(options, doc);
  }

  /** Whether the note is connected, and has all that the relay has. */
  get synced(): boolean {
    return this.provider?.synced ?? false;
  }

  /** Whether the provider holds back edits that were refused. */
  get refused(): boolean {
    return this.provider?.refused ?? false;
  }

  connect(client: Client, group: Group, log: string): void {
    if (this.provider !== undefined) return;
    const provider = (this.provider = new SottoProvider(client, group, log, this.doc, { awareness: false }));
    const update = (): void => {
      const isShared = provider.synced && !provider.unsaved;
      if (isShared) this.options.onUnsent(false);
      this.report(isShared ? undefined : this.problem);
    };
    provider.on('error', (err) => this.report(err));
    provider.on('synced', update);
    provider.on('unsaved', update);
    provider.on('refused', update);
  }

  /** Sends the refused edits of a note that is connected. */
  async sendAgain(): Promise<void> {
    this.report(undefined);
    await this.provider?.sendAgain().catch((err: Error) => this.report(err));
  }

  /** Deletes the unsent edits, and the browser's copy, which contains them. The note has to be loaded anew. */
  async discard(client: Client, group: Group, log: string): Promise<void> {
    const provider = this.provider ?? new SottoProvider(client, group, log, new Y.Doc(), { awareness: false, connect: false });
    this.provider = undefined;
    this.isDiscarded = true;
    await provider.discard();
    await this.options.write(copyOf(new Y.Doc()));
  }

  disconnect(): void {
    this.provider?.destroy();
    this.provider = undefined;
  }

  private report(problem: Error | undefined): void {
    this.problem = problem;
    this.options.onChange();
  }
}
