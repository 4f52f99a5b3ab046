// Files that a relay gives to outsiders, by HTTP and without a session (spec files.md, "Public links").

import { type Bytes, hex } from '../util/bytes.js';
import { aSignal, aString, check, checkOptions } from '../util/check.js';
import { SottoError } from '../errors.js';
import { readURL } from '../util/input.js';
import { sleep } from '../util/timers.js';
import { describeRedirect } from '../session/redirect.js';
import { openFrom, type OpenFileOptions, type SealedReader, type StoredFile } from './open.js';
import { decodeRef, type FileRef, type RefFields } from './ref.js';
import { noToken, storePatience } from './remote.js';
import { childOf, Gate, over } from './waiting.js';

/** How many requests of one download are in progress at a time. */
const maxRequests = 4;

/** How long a request may get no byte before it is given up, in ms. */
const stallTime = 60_000;

const refusals = { 400: 'malformed', 404: 'not-found', 429: 'overloaded', 500: 'internal', 503: 'overloaded' } as const;

/**
 * Like `openFile`, for somebody who cannot log in. It fetches a file that was put with `link`, from a relay that has public
 * links. `url` is the file's link, or the relay's URL. A file that is no link is `not-found`, like an unknown one. It rejects
 * with `unsupported-version` if the relay has no public links, and with `disconnected` if it cannot be reached, which in
 * a page of another origin is also the error for the former. Once the file is open, its stream waits for the relay.
 * A redirect is not followed, and is `not-here`.
 */
export async function openPublicFile(url: string, ref: FileRef | string, options: OpenFileOptions = {}): Promise<StoredFile> {
  const fields = decodeRef(ref);
  return openFrom(new PublicRoute(url, fields), fields, options);
}

/**
 * Like `eraseFile`, for a file that `openPublicFile` opens. It needs a reference with the token. An erased file is `not-found`.
 */
export async function erasePublicFile(url: string, ref: FileRef | string, options: { signal?: AbortSignal } = {}): Promise<void> {
  checkOptions(options, { signal: aSignal });
  const fields = decodeRef(ref);
  if (fields.token === undefined) throw noToken();
  const request = { query: '', length: 0, init: { method: 'POST', body: hex(fields.token) } };
  await new PublicRoute(url, fields).run(request, options.signal ?? new AbortController().signal);
}

interface PublicRequest {
  query: string;
  /** The length of the result. */
  length: number;
  init?: RequestInit;
}

/** Where a relay serves one file. */
class PublicRoute implements SealedReader {
  readonly readChunks = 4;
  private readonly url: string;
  private readonly turns = new Gate((inside) => inside < maxRequests);
  /** Whether the relay itself has answered at least once. */
  private answered = false;

  constructor(relayURL: string, private readonly ref: RefFields) {
    check('the URL', relayURL, aString);
    const [base = '', fragment] = relayURL.split('#');
    const { origin, pathname } = new URL(readURL(base).replace('ws', 'http'));
    const prefix = pathname.replace(fragment === undefined ? /(\/brep)?\/?$/ : /(\/file(\/index\.html)?)?\/?$/, '');
    this.url = `${origin}${prefix}/file/${hex(ref.id)}`;
  }

  read(offset: number, length: number, signal: AbortSignal): Promise<Bytes> {
    return this.run({ query: `?offset=${offset}&length=${length}`, length }, signal);
  }

  /** Makes a request until it neither loses its connection nor gets a temporary refusal. */
  run(request: PublicRequest, signal: AbortSignal): Promise<Bytes> {
    return this.turns.run(signal, async () => {
      let failedAt: number | undefined;
      for (let pause = 100; ; pause = Math.min(2 * pause, 5000)) {
        try {
          return await this.attempt(request, signal);
        } catch (err) {
          signal.throwIfAborted();
          const { code } = err as SottoError;
          if (code === 'internal') failedAt ??= Date.now();
          const mayRecover = code === 'internal' && Date.now() - failedAt! < storePatience;
          if (!(mayRecover || code === 'overloaded' || (code === 'disconnected' && this.answered))) throw err;
        }
        await sleep((pause * (1 + Math.random())) / 2, signal);
      }
    });
  }

  private async attempt(request: PublicRequest, signal: AbortSignal): Promise<Bytes> {
    const life = childOf(signal);
    let stall: ReturnType<typeof setTimeout> | undefined;
    const noteProgress = (): void => {
      clearTimeout(stall);
      stall = setTimeout(() => life.abort(over), stallTime);
    };
    try {
      noteProgress();
      const response = await fetch(this.url + request.query, { ...request.init, redirect: 'manual', signal: life.signal });
      await this.check(response);
      if (request.init?.method === 'POST' && response.status !== 204) {
        throw new SottoError('malformed', 'the relay has not confirmed the erasure; a proxy may have changed the request');
      }
      return await readExactly(response, request.length, noteProgress);
    } catch (err) {
      throw err instanceof SottoError ? err : unreachable();
    } finally {
      clearTimeout(stall);
      life.abort(over);
    }
  }

  /** Throws the error that a response reports, if any. */
  private async check({ ok, status, type, headers, body }: Response): Promise<void> {
    if (type === 'opaqueredirect' || (status >= 300 && status < 400)) {
      throw new SottoError('not-here', describeRedirect(this.url, headers.get('Location')));
    }
    const key = headers.get('Sotto-Relay');
    if (key === null) { // the answer is that of a proxy, or of a node that lacks the route
      if (this.answered && status >= 500) throw unreachable();
      if (this.answered || status >= 500) throw new SottoError('internal', `HTTP status ${status} instead of the relay's answer`);
      throw new SottoError(
        'unsupported-version', 'the relay has no public links; log in, or ask its operator for --public-file-links',
      );
    }
    if (key !== hex(this.ref.relay)) throw new SottoError('not-here', 'the file is stored at another relay; use its URL');
    this.answered = true;
    if (ok) return;
    const start = await body?.getReader().read();
    const reason = new TextDecoder().decode(start?.value?.subarray(0, 300)).trim();
    throw new SottoError(refusals[status as keyof typeof refusals] ?? 'denied', reason || `HTTP status ${status}`, true);
  }
}

const unreachable = (): SottoError =>
  new SottoError('disconnected', 'the relay cannot be reached; check the connection and its URL');

/** Reads the body of a response, and throws unless it has the given length. */
async function readExactly(response: Response, length: number, onProgress: () => void): Promise<Bytes> {
  const result = new Uint8Array(length);
  const reader = response.body?.getReader();
  let filled = 0;
  for (let part = await reader?.read(); part?.value !== undefined; part = await reader!.read()) {
    if (filled + part.value.length > length) throw new SottoError('malformed', 'the response is longer than was asked for', true);
    result.set(part.value, filled);
    filled += part.value.length;
    onProgress();
  }
  if (filled < length) throw unreachable();
  return result;
}
