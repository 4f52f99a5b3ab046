// Operations on Yjs documents and updates.

import * as Y from 'yjs';
import { hasMarker, Marker } from './format.js';

/** Merges updates, a few at a time, because the time that Yjs takes grows with the square of their number. */
export function merge(updates: Uint8Array[]): Uint8Array {
  if (updates.length <= 32) return Y.mergeUpdates(updates);
  const merged: Uint8Array[] = [];
  for (let i = 0; i < updates.length; i += 32) merged.push(Y.mergeUpdates(updates.slice(i, i + 32)));
  return merge(merged);
}

/**
 * Applies updates in one transaction, and passes on the index of each that fails. It reports whether any had to wait for
 * another. What observers throw is thrown.
 */
export function applyAll(doc: Y.Doc, updates: Uint8Array[], origin: unknown, onFailure: (index: number, err: unknown) => void): boolean {
  let stalled = 0;
  Y.transact(doc, () => {
    for (let i = 0; i < updates.length; i++) {
      // Yjs copies all pending updates for each one that it adds to them.
      const count = stalled > 16 ? updates.length - i : 1;
      const before = doc.store.pendingStructs?.update;
      try {
        Y.applyUpdate(doc, merge(updates.slice(i, i + count)));
      } catch (err) {
        onFailure(i, err);
      }
      if (doc.store.pendingStructs?.update !== before) stalled++;
      i += count - 1;
    }
  }, origin, false);
  return stalled > 0;
}

export function isEmpty(doc: Y.Doc): boolean {
  return doc.store.clients.size === 0;
}

/** Reports whether a document has updates that wait for earlier ones. */
export function hasPending(doc: Y.Doc): boolean {
  return doc.store.pendingStructs !== null || doc.store.pendingDs !== null;
}

export function dropPending(doc: Y.Doc): void {
  doc.store.pendingStructs = doc.store.pendingDs = null;
}

/** Reports whether a document has reached the given clocks. */
export function covers(doc: Y.Doc, clocks: Map<number, number>): boolean {
  return [...clocks].every(([client, clock]) => Y.getState(doc.store, client) >= clock);
}

/** Reports whether an update would leave a document as it is. */
export function contains(doc: Y.Doc, update: Uint8Array): boolean {
  if (!covers(doc, Y.parseUpdateMeta(update).to)) return false;
  return [...Y.decodeUpdate(update).ds.clients].every(([client, ranges]) => ranges.every(({ clock, len }) => {
    if (clock + len > Y.getState(doc.store, client)) return false;
    const structs = doc.store.clients.get(client)!;
    return len === 0 || structs.slice(Y.findIndexSS(structs, clock), Y.findIndexSS(structs, clock + len - 1) + 1).every(({ deleted }) => deleted);
  }));
}

/** Returns what a document has and another lacks, if anything, without its pending updates. */
export function difference(doc: Y.Doc, other: Y.Doc): Uint8Array | undefined {
  if (Y.equalSnapshots(Y.snapshot(doc), Y.snapshot(other))) return undefined;
  const { store } = doc;
  const { pendingStructs, pendingDs } = store;
  dropPending(doc);
  try {
    return Y.encodeStateAsUpdate(doc, Y.encodeStateVector(other));
  } finally {
    Object.assign(store, { pendingStructs, pendingDs });
  }
}

/** Returns a new document that forgets deleted content, unless it is marked as keeping its history. */
export function newDoc(...updates: Uint8Array[]): Y.Doc {
  const doc: Y.Doc = new Y.Doc({ gcFilter: () => !hasMarker(doc, Marker.history) });
  for (const update of updates) Y.applyUpdate(doc, update);
  return doc;
}

/** Returns a state without what an update deletes. */
export function withDeletions(state: Uint8Array, update: Uint8Array): Uint8Array {
  const doc = newDoc(state);
  const { pendingDs } = doc.store;
  Y.applyUpdate(doc, Y.diffUpdate(update, Y.encodeStateVector(Y.parseUpdateMeta(update).to)));
  doc.store.pendingDs = pendingDs; // the update may also delete what it adds
  return Y.encodeStateAsUpdate(doc);
}
