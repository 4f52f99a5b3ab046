import { hex, random } from '../util/bytes.js';
import { asError } from '../errors.js';
import type { Group } from '../groups/group.js';
import { type Log, openDocument } from '../history/log.js';
import type { LogPort } from '../logport.js';
import { Turns } from '../util/turns.js';
import { maxPayload } from '../wire/frame.js';
import { encodePart } from './format.js';
import { MiB } from './limits.js';

/** With its headers, a part is padded to 1 MiB. */
const partSize = MiB - 1024;

/** Writes to the main log of a document, or to one of its overflow logs. */
export class Appender {
  /** How many entries the relay has confirmed. */
  confirmed = 0;
  /** The ids of the uploads in parts that have failed. */
  readonly abandoned = new Set<string>();
  private readonly turns = new Turns();

  constructor(readonly log: Log, private readonly signal: AbortSignal) {}

  /** Appends one entry at a time, because readers would take an entry that follows a refused one for a gap. */
  async append(...items: Uint8Array[]): Promise<void> {
    await this.turns.run('', () => this.log.append(items, { quiet: true, signal: this.signal }));
    this.confirmed++;
  }

  async appendParts(update: Uint8Array): Promise<void> {
    const id = random(8);
    for (let offset = 0, size = partSize; offset < update.length;) {
      try {
        await this.append(encodePart(id, update, offset, size));
        offset += size;
      } catch (err) {
        if (asError(err).code === 'too-large' && (size >>= 1) >= 512) continue; // the relay has a lower limit
        this.abandoned.add(hex(id));
        throw err;
      }
    }
  }
}

/** Tries to store an update in one frame, and reports whether it fits. */
export async function storeWhole(update: Uint8Array, store: () => Promise<void>): Promise<boolean> {
  if (update.length > maxPayload) return false;
  try {
    await store();
    return true;
  } catch (err) {
    if (asError(err).code !== 'too-large') throw err;
    return false;
  }
}

/** Opens the logs of a document when they are first needed. */
export class Logs {
  private readonly opened = new Map<number | undefined, Promise<Appender>>();

  constructor(private readonly port: LogPort, private readonly group: Group, private readonly name: string, private readonly signal: AbortSignal) {}

  /** Returns an overflow log, or else the main one. */
  open(overflow?: number): Promise<Appender> {
    const { port, group, name, signal } = this;
    if (!this.opened.has(overflow)) this.opened.set(overflow, openDocument(port, group, name, overflow, signal).then((log) => new Appender(log, signal)));
    return this.opened.get(overflow)!;
  }
}
