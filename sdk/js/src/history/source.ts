import { onAbort } from '../util/abort.js';
import type { Bytes } from '../util/bytes.js';
import { malformed, type MovedError, SottoError } from '../errors.js';
import type { LogLink, LogPort, RosterView } from '../logport.js';
import { Mode, readFrame } from './frames.js';
import type { LogRecord } from './record.js';

/** Where a log is: what its readers and its writer share. */
export interface Source {
  readonly id: Bytes;
  readonly port: LogPort;
  /** Only the group's owner and admins can write. */
  readonly hasReaders?: boolean;
  /** Returns the group's roster and keys. `seen` is the roster that a reply has named. */
  view(link: LogLink, seen?: Bytes): Promise<RosterView>;
  /** See LogPort. */
  ending(): AbortSignal;
  moved(link: LogLink): Promise<MovedError | undefined>;
  /** Tells the writer that its next entry will go to another relay. */
  onMoved?(): Promise<void>;
  /** Whether no entry has been seen since the log was found empty. Undefined until that is known. */
  foundEmpty?: boolean | undefined;
  /** The id of the last snapshot that was sent. */
  ownSnapshot?: Bytes;
}

export const Kind = { feed: 1, document: 2 } as const;

export const isFeed = (source: Source): boolean => source.id[16] === Kind.feed;

export function checkFeed(source: Source): void {
  if (!isFeed(source)) throw malformed('only a feed has pages and deletions; a document is read as a whole, and shortened with snapshot');
}

/** Reports a record that should be an entry, if something is wrong with it. */
export function reportDropped(source: Source, { signer, entry, error }: LogRecord): void {
  if (entry !== undefined && error === undefined) return;
  source.port.onError(malformed(`dropped an invalid log entry from ${signer} (${error?.message ?? 'it is not an entry'})`));
}

/** Asks the relay whether a log may be read, and whether it is empty. */
export async function checkAccess(source: Source, link: LogLink, signal?: AbortSignal): Promise<void> {
  const { error, caughtUp, moved } = await link.call(readFrame(source.id, Mode.check), signal);
  if (error !== undefined) throw error;
  source.foundEmpty ??= caughtUp;
  if (moved) await verifyMove(source, link); // the log can still be read
}

/** Verifies a reply's claim that the group has moved. It returns undefined if the move has been lifted since. */
export async function verifyMove(source: Source, link: LogLink): Promise<MovedError | undefined> {
  const moved = await source.moved(link);
  if (moved !== undefined) await source.onMoved?.();
  return moved;
}

/** Lets one task wait until another has news for it. */
export class Wakeup {
  private resolve: (() => void) | undefined;

  notify(): void {
    this.resolve?.();
  }

  /** Waits for the next call of `notify`, or until one of the signals is aborted. */
  async wait(...signals: (AbortSignal | undefined)[]): Promise<void> {
    if (signals.some((s) => s?.aborted)) return;
    const stops = signals.map((s) => onAbort(s, () => this.notify()));
    await new Promise<void>((resolve) => (this.resolve = resolve));
    for (const stop of stops) stop();
  }
}

export function checkConnected(link: LogLink): void {
  if (link.signal.aborted) throw new SottoError('disconnected', 'the connection to the relay was lost');
}
