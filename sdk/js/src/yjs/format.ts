// What the logs of a document hold besides the application's updates (spec yjs.md).

import * as Y from 'yjs';
import { type Bytes, concat, equal, hex, random, u32, view } from '../util/bytes.js';

/** A property of a document. It is a deleted struct of a reserved client, which every release keeps in its snapshots. */
export const Marker = { overflow: 0xffff_ff00, history: 0xffff_ff01 } as const;

/** Returns the update that sets a marker. */
export function markerUpdate(marker: number): Bytes {
  const client = [0, 7, 14, 21].map((shift) => ((marker >>> shift) & 0x7f) | 0x80).concat(marker >>> 28);
  return Uint8Array.of(1, 1, ...client, 0, 0, 1, 0);
}

export function hasMarker(doc: Y.Doc, marker: number): boolean {
  return doc.store.clients.has(marker);
}

export const emptyUpdate: Bytes = Uint8Array.of(0, 0);

/** Returns an empty update that its writer can recognize. Yjs ignores the bytes at its end. */
export function newBookmark(): Bytes {
  return concat(emptyUpdate, random(8));
}

export function isEmptyUpdate(item: Uint8Array): boolean {
  return item[0] === 0 && item[1] === 0;
}

/** It is not a valid update, so that providers that do not know overflow logs report an error. The last byte is a version. */
const noticePrefix = Uint8Array.of(255, 255, 255, 255, 255, 255, 255, 255, 255, 1);

/** Returns the item that says that an update is in an overflow log. It leaves out what is pending in doc, which nobody could reach. */
export function encodeNotice(update: Uint8Array, doc: Y.Doc): Bytes {
  const clocks = [...Y.parseUpdateMeta(update).to].map(([client, clock]) => [client, Math.min(clock, Y.getState(doc.store, client))] as const);
  return concat(noticePrefix, Y.encodeStateVector(new Map(clocks)));
}

/** Returns the clocks that a document has reached with the update of a notice, or undefined if the item is none. */
export function decodeNotice(item: Uint8Array): Map<number, number> | undefined {
  return equal(item.subarray(0, noticePrefix.length), noticePrefix) ? Y.decodeStateVector(item.subarray(noticePrefix.length)) : undefined;
}

const partVersion = 1;
const partHeadSize = 1 + 8 + 4 + 4;

/** Returns the part of an update that begins at an offset. */
export function encodePart(id: Bytes, update: Uint8Array, offset: number, size: number): Bytes {
  return concat(Uint8Array.of(partVersion), id, u32(offset), u32(update.length), update.subarray(offset, offset + size));
}

export interface Part {
  id: string;
  offset: number;
  total: number;
  data: Bytes;
}

/** Returns undefined if the item is not a part. */
export function decodePart(item: Bytes): Part | undefined {
  if (item.length <= partHeadSize || item[0] !== partVersion) return undefined;
  return { id: hex(item.subarray(1, 9)), offset: view(item).getUint32(9), total: view(item).getUint32(13), data: item.subarray(partHeadSize) };
}
