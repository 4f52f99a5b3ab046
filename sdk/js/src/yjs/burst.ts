import * as Y from 'yjs';
import { concat } from '../util/bytes.js';
import { merge } from './updates.js';

/** A change to the application's document, as its event `update` reports it. */
export interface Edit {
  update: Uint8Array;
  transaction: Y.Transaction;
}

/** Holds structs while they are encoded. Their own document would add all deletions that it has ever had. */
let scratch: Y.Doc | undefined;

/** Collects edits, and turns them into one update. */
export class Burst {
  bytes = 0;
  private count = 0;
  private updates: Uint8Array[] = []; // unless they can be read from the document
  private readonly deleted = Y.createDeleteSet();
  /** Where the edits begin, as long as all are local. */
  private start: { doc: Y.Doc; client: number; clock: number } | undefined;

  get isEmpty(): boolean {
    return this.count === 0;
  }

  /** Whether it has more edits than a person makes in a moment. */
  get isHeavy(): boolean {
    return this.count > 16;
  }

  add({ update, transaction: { doc, local, beforeState, deleteSet } }: Edit): void {
    if (this.isEmpty) this.start = { doc, client: doc.clientID, clock: beforeState.get(doc.clientID) ?? 0 };
    if (this.start !== undefined && (!local || doc.clientID !== this.start.client)) {
      if (this.isHeavy) this.updates = [this.encode()];
      this.start = undefined;
    }
    this.count++;
    this.bytes += update.length;
    if (this.start === undefined || !this.isHeavy) this.updates.push(update);
    if (this.start === undefined || deleteSet.clients.size === 0) return;
    for (const [client, ranges] of deleteSet.clients) {
      if (!this.deleted.clients.has(client)) this.deleted.clients.set(client, []);
      for (const range of ranges) this.deleted.clients.get(client)!.push(range);
    }
  }

  /** Many local edits are read from the document, which has joined adjacent characters. That is far quicker for all members. */
  encode(): Uint8Array {
    if (!this.isHeavy || this.start === undefined) return merge(this.updates);
    const { doc, client, clock } = this.start;
    const structs = doc.store.clients.get(client) ?? [];
    const added = (scratch ??= new Y.Doc());
    if (clock < Y.getState(doc.store, client)) added.store.clients.set(client, structs.slice(Y.findIndexSS(structs, clock)));
    const deletions = concat(Uint8Array.of(0), Y.encodeSnapshot(Y.createSnapshot(this.deleted, new Map()))); // an update without structs
    const insertions = Y.encodeStateAsUpdate(added, Y.encodeStateVector(new Map([[client, clock]])));
    added.store.clients.clear();
    return merge([insertions, deletions]);
  }
}
