// The relay of a file, across a client's connections.

import { onAbort } from '../util/abort.js';
import { type Bytes, fromHex, hex } from '../util/bytes.js';
import { aSignal, check, checkOptions } from '../util/check.js';
import type { Client } from '../client.js';
import type { Key } from '../crypto/identity.js';
import { malformed, SottoError } from '../errors.js';
import { unwrap } from '../util/input.js';
import { disconnected } from '../session/loglinks.js';
import type { LogLink, LogPort } from '../logport.js';
import { sleep } from '../util/timers.js';
import { unsupported } from '../session/unsupported.js';
import { Conn, encodeRequest, Op } from './conn.js';
import { decodeRef, type FileRef } from './ref.js';
import { childOf, over } from './waiting.js';

/** How long a request is repeated after the relay's store has first failed, in ms. */
export const storePatience = 30_000;

export const noToken = (): SottoError =>
  malformed('the reference has no token; only the result of putFile, its token or its toStringWithToken can erase a file');

export class Remote {
  /** The connection that was used last. */
  conn: Conn | undefined;
  private readonly port: LogPort;

  /** Without a key, the relay is that of the first request. */
  constructor(client: Client, public key?: Key) {
    check('the client', client, { wanted: 'a Client', test: () => client?.logPort !== undefined });
    this.port = client.logPort;
  }

  get offline(): boolean {
    return this.port.isOffline();
  }

  /** Calls f until it neither loses its connection nor gets a temporary refusal. */
  async run<T>(signal: AbortSignal, f: (conn: Conn, signal: AbortSignal) => Promise<T>): Promise<T> {
    let failedAt: number | undefined;
    for (let pause = 100; ; pause = Math.min(2 * pause, 5000)) {
      try {
        return await this.port.retry((link) => this.attempt(link, signal, f), signal);
      } catch (err) {
        const code = err instanceof SottoError && err.byRelay && err !== this.port.stopped() ? err.code : undefined;
        if (code === 'internal') failedAt ??= Date.now();
        if (code !== 'overloaded' && (code !== 'internal' || Date.now() - failedAt! >= storePatience)) throw err;
      }
      await sleep((pause * (1 + Math.random())) / 2, signal);
    }
  }

  private async attempt<T>(link: LogLink, signal: AbortSignal, f: (conn: Conn, signal: AbortSignal) => Promise<T>): Promise<T> {
    if (link.relay !== (this.key ??= link.relay)) throw new SottoError('not-here', 'the file is stored at another relay; connect to that one');
    if (!link.offers('files')) throw unsupported('the relay stores no files', link.whyNot('files'));
    const life = childOf(signal);
    const unwatch = onAbort(link.signal, () => life.abort(disconnected()));
    try {
      return await f((this.conn = Conn.of(link)), life.signal);
    } finally {
      unwatch();
      life.abort(over);
    }
  }

  /** Makes a CREATE, FINISH or ERASE. */
  ask(request: Bytes, signal: AbortSignal): Promise<Bytes> {
    return this.run(signal, (conn, attempt) => conn.ask(request, attempt));
  }
}

/**
 * Makes a file unreadable at once; the relay then deletes it. It takes the file's token, or a reference that has it.
 * Erasing a file again is no error, but one that has expired is `not-found`.
 */
export async function eraseFile(client: Client, file: FileRef | string, options: { signal?: AbortSignal } = {}): Promise<void> {
  checkOptions(options, { signal: aSignal });
  const bare = typeof file === 'string' ? fromHex(unwrap(file).toLowerCase(), 16) : undefined;
  const { token, relay } = bare ? { token: bare, relay: undefined } : decodeRef(file);
  if (token === undefined) throw noToken();
  await new Remote(client, relay && hex(relay)).ask(encodeRequest(Op.erase, token), options.signal ?? new AbortController().signal);
}
