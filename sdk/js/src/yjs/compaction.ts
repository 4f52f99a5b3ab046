// Replaces what the logs of a document hold with its state. The steps are ordered so that the logs have the whole document
// at every moment, also while another member does the same (spec yjs.md).

import * as Y from 'yjs';
import { asError } from '../errors.js';
import type { Follower, Position } from './follower.js';
import { emptyUpdate, encodeNotice, hasMarker, Marker, markerUpdate } from './format.js';
import { interrupted, lacksRoom } from './limits.js';
import { storeWhole } from './logs.js';
import type { Replica } from './replica.js';

/**
 * `getState` is called when the logs have been read to their ends. With `isFull`, the relay may have no room for another entry.
 */
export async function compact(replica: Replica, getState: () => Uint8Array, isFull: boolean): Promise<void> {
  // Whatever is deleted from the overflow logs must have been complete before the anchor in the main log.
  const used = replica.overflow.filter((f) => f.bytes > 1024 || f.hasContent || f.isAsked);
  const ends = new Map(await Promise.all(used.map(async (f) => [f, await f.anchor()] as const)));
  const at = await replica.main.anchor();
  const content = replica.content();
  if (replica.isOutdated || !replica.caughtUp) throw interrupted();
  const state = getState();
  const clear = async (follower: Follower): Promise<void> => ends.has(follower) ? follower.snapshot(ends.get(follower)!, emptyUpdate).catch(unlessOvertaken) : undefined;

  for (const follower of used) if (!follower.hasContent) await clear(follower);
  const filled = used.filter((f) => f.hasContent);
  const isWhole = filled.length === 0
    ? await storeWhole(state, () => snapshotMain(replica, at, state))
    : await moveToMain(replica, state, isFull ? ends : new Map());
  if (!isWhole) await moveToOverflow(replica, at, state, hasMarker(content, Marker.history));
  for (const follower of filled) await clear(follower);
}

function unlessOvertaken(err: unknown): void {
  if (asError(err).code !== 'not-found') throw err;
}

async function snapshotMain(replica: Replica, at: Position, state: Uint8Array): Promise<void> {
  await replica.main.snapshot(at, state).catch(unlessOvertaken);
  replica.replaced();
}

/** Moves a document that has become small back into its main log, and reports whether it fits. */
async function moveToMain(replica: Replica, state: Uint8Array, shrinkable: Map<Follower, Position>): Promise<boolean> {
  try {
    return await storeWhole(state, async () => {
      const largest = [...shrinkable.keys()].reduce((a: Follower | undefined, b) => (a && a.bytes > b.bytes ? a : b), undefined);
      await largest?.snapshot(shrinkable.get(largest)!, state).catch(unlessOvertaken);
      // Providers that read only the main log would leave out of their snapshots what has never been an entry of it.
      await replica.main.appender.append(state);
      const at = await replica.main.anchor();
      const content = replica.content();
      if (replica.isOutdated) throw interrupted();
      await snapshotMain(replica, at, Y.encodeStateAsUpdate(content));
      replica.hasNotice = false;
    });
  } catch (err) {
    if (asError(err).code === 'inbox-full') return false;
    throw err;
  }
}

/** Stores the state in the emptier overflow log, and leaves only markers and a notice in the main one. */
async function moveToOverflow(replica: Replica, at: Position, state: Uint8Array, keepsHistory: boolean): Promise<void> {
  await replica.openOverflow();
  const target = replica.overflow.reduce((a, b) => (b.bytes < a.bytes ? b : a));
  try {
    await target.appender.appendParts(state);
  } catch (err) {
    const end = lacksRoom(err) && (await target.anchor());
    if (end && !target.hasContent) await target.snapshot(end, emptyUpdate).catch(unlessOvertaken);
    throw err;
  }
  await target.settle();
  if (replica.isOutdated) throw interrupted(); // somebody may have taken the upload for abandoned
  const markers = keepsHistory ? [Marker.overflow, Marker.history] : [Marker.overflow];
  await snapshotMain(replica, at, Y.mergeUpdates(markers.map(markerUpdate)));
  await announce(replica, state, replica.content());
}

/** Tells the readers of the main log that an update is in an overflow log. */
export function announce(replica: Replica, update: Uint8Array, doc: Y.Doc): Promise<void> {
  return replica.main.appender.append(markerUpdate(Marker.overflow), encodeNotice(update, doc));
}
