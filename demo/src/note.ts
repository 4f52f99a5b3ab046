// The shared note of a group: a Yjs document, with a copy in the browser.

import * as Y from 'yjs';
import type { Client, Group } from '../../sdk/js/src/index.js';
import { SottoProvider } from '../../sdk/js/src/yjs/index.js';
import { serial } from './serial.js';

/** A larger document would not fit in a snapshot. */
const mostBytes = 4_000_000;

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
  private tooLarge = false;
  private edits = 0;

  private constructor(private readonly options: NoteOptions, readonly doc: Y.Doc) {
    const save = serial(() => this.save());
    doc.on('update', (_update, origin) => {
      if (!(origin instanceof SottoProvider)) this.edited();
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
    if (this.provider !== undefined || this.tooLarge) return;
    const provider = (this.provider = new SottoProvider(client, group, log, this.doc));
    provider.awareness.setLocalState(null); // the page shows no carets of others
    provider.on('error', (err) => this.report(err));
    provider.on('synced', (synced) => {
      this.report(synced ? undefined : this.problem);
      if (synced) this.flush();
    });
  }

  disconnect(): void {
    this.provider?.destroy();
    this.provider = undefined;
  }

  private edited(): void {
    this.edits++;
    this.options.onUnsent(true);
    this.flush();
  }

  private readonly flush = serial(async () => {
    const { edits, provider } = this;
    if (!provider?.synced) return;
    try {
      await provider.flush();
      if (edits === this.edits) this.options.onUnsent(false);
      if (this.problem !== undefined && !this.tooLarge) this.report(undefined);
    } catch {
      if (provider.synced) this.flush(); // the provider has reported it, and delays its next attempt
    }
  });

  private async save(): Promise<void> {
    const state = Y.encodeStateAsUpdate(this.doc);
    if (state.length <= mostBytes) return this.options.write({ version: 1, state });
    this.tooLarge = true;
    this.disconnect();
    this.report(new Error('This note has grown too large to be stored or shared. Copy what you need to a new group.'));
  }

  private report(problem: Error | undefined): void {
    this.problem = problem;
    this.options.onChange();
  }
}
