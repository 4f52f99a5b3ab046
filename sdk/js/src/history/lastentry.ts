import { type Bytes, hex } from '../util/bytes.js';
import { asError } from '../errors.js';
import type { LogPort } from '../logport.js';

/** The last entry of a log that the relay has confirmed to a client, or to an earlier one with the same storage. */
export class LastEntry {
  link: Bytes | undefined;
  private readonly name: string;
  private loaded: Promise<void> | undefined;
  private saved = Promise.resolve();
  private isDue = false; // a write has been scheduled, and has not begun

  constructor(private readonly port: LogPort, log: Bytes) {
    this.name = `written/${port.identity.key}/${hex(log)}`;
  }

  load(): Promise<void> {
    return (this.loaded ??= this.port.storage.get(this.name).then((record) => {
      this.link = (record as { link: Bytes } | undefined)?.link;
    }, (err: unknown) => this.port.onError(asError(err))));
  }

  /** Resolves when this link or a later one has been saved, or the error has been reported. */
  set(link: Bytes | undefined): Promise<void> {
    this.link = link;
    if (!this.isDue) this.saved = this.saved.then(() => this.save()).catch((err: unknown) => this.port.onError(asError(err)));
    this.isDue = true;
    return this.saved;
  }

  private save(): Promise<void> {
    this.isDue = false;
    return this.link ? this.port.storage.set(this.name, { version: 1, link: this.link }) : this.port.storage.delete(this.name);
  }
}
