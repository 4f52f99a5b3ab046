// The shared note of a group: a Yjs document, with a copy in the browser.

import * as Y from 'yjs';
import type { Client, Group } from '../../sdk/js/src/index.js';
import { SottoProvider } from '../../sdk/js/src/yjs/index.js';
import { serial } from './serial.js';

export interface NoteOptions {
  read(): Promise<unknown>;
  write(value: unknown): Promise<void>;
  /** Reports whether there are edits that the relay may lack. */
  onUnsent(unsent: boolean): void;
  /** Called when `problem` or `synced` may have changed. */
  onChange(): void;
}

export class Note {
  /** Why the note is not being shared. */
  problem: Error | undefined;
  private provider: SottoProvider | undefined;

  private constructor(private readonly options: NoteOptions, readonly doc: Y.Doc) {
    const save = serial(() => options.write({ version: 1, state: Y.encodeStateAsUpdate(doc) }));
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
