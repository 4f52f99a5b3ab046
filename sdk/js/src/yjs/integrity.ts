// Decides whether a document is complete (spec yjs.md, "Damage").

import * as Y from 'yjs';
import { SottoError } from '../errors.js';
import { hasMarker, Marker } from './format.js';
import type { Replica } from './replica.js';
import { covers, dropPending, hasPending, isEmpty } from './updates.js';

/** What is missing may be on its way, so it is reported only after so many ms. */
const grace = 1500;

/** Holes must not lock a document, since one faulty update can cause them. */
const losses = { holes: 'some edits refer to content that has expired or is damaged', damage: 'part of the document has expired or is damaged' };
type Loss = keyof typeof losses;

/** The documents that have been complete at some time. */
const wholeDocs = new WeakSet<Y.Doc>();

export interface IntegrityHost {
  /** The application's document, or a copy of it. */
  readonly doc: Y.Doc;
  readonly isReady: boolean;
  onError(err: SottoError): void;
  onChange(): void;
}

export class Integrity {
  private isCopy = false; // the document can stand in for a lost beginning
  private timer: ReturnType<typeof setTimeout> | undefined;
  private reported: Loss | undefined;

  /** `original` is the application's document, and `unsentFrom` that of its journal. */
  constructor(private readonly host: IntegrityHost, private readonly original: Y.Doc, private readonly unsentFrom: Map<number, number>) {}

  /** Reports whether the document is complete, now that a replica has caught up. If it stays incomplete, that causes an error. */
  check(replica: Replica, isSynced: boolean): boolean {
    const { doc } = this.host;
    const hasHoles = hasPending(doc);
    this.isCopy ||= replica.lacksBeginning && (replica.isHealed || this.hasMoreThan(replica.content()));
    const lacksContent = replica.lacksBeginning ? hasHoles || !this.isCopy : hasOnlyMarkers(doc) && !this.isCopy;
    if (lacksContent || !covers(doc, replica.announced)) return this.reportSoon('damage');
    if (hasHoles && !isSynced && this.reported === undefined) return this.reportSoon('holes');
    this.stop();
    this.reported = hasHoles ? 'holes' : undefined;
    wholeDocs.add(doc);
    return true;
  }

  /** Gives up what is missing. */
  acceptLoss(replica: Replica): void {
    for (const doc of [this.host.doc, replica.content()]) dropPending(doc);
    replica.announced.clear();
    this.isCopy = true;
  }

  stop(): void {
    clearTimeout(this.timer);
    this.timer = undefined;
  }

  /** Reports whether the document has been complete before, or has content that the logs lack, other than unsent edits. */
  private hasMoreThan(content: Y.Doc): boolean {
    const { doc } = this.host;
    if (wholeDocs.has(this.original)) return !isEmpty(doc);
    const stored = (client: number): number => Y.getState(content.store, client);
    const unsent = [...this.unsentFrom].filter(([client, clock]) => clock <= stored(client)).map(([client]) => client);
    const ignored = new Set([this.original.clientID, Marker.overflow, Marker.history, ...unsent]);
    return [...doc.store.clients.keys()].some((client) => !ignored.has(client) && Y.getState(doc.store, client) > stored(client));
  }

  private reportSoon(loss: Loss): false {
    if (this.reported === loss) return false;
    this.timer ??= setTimeout(() => {
      this.timer = undefined;
      if (!this.host.isReady) return;
      this.reported = loss;
      this.host.onError(new SottoError('not-found', `${losses[loss]}; a member who has the lost content restores it by opening the document, or else call acceptLoss`));
      this.host.onChange();
    }, grace);
    return false;
  }
}

/** Reports whether a document that was once large has no content at all, not even deleted content. */
function hasOnlyMarkers(doc: Y.Doc): boolean {
  return hasMarker(doc, Marker.overflow) && doc.store.clients.size === (hasMarker(doc, Marker.history) ? 2 : 1);
}
