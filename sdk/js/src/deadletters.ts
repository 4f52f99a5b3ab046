// The jobs that a pool has set aside (spec pools.md, "Dead jobs").
// These functions are not methods of the Client, so that other programs do not load them.

import { type Bytes, concat, fromBase64, fromHex } from './util/bytes.js';
import { anObject, check, checkSignal } from './util/check.js';
import type { Client } from './client.js';
import type { Key } from './crypto/identity.js';
import { asError, malformed } from './errors.js';
import { type Letter, letterOf } from './letter.js';
import type { Answer } from './session/requests.js';
import { unsupported } from './session/unsupported.js';
import { decodeFrame, headerSize, isLetter, maxPayload } from './wire/frame.js';

/** A job that stays at the relay, and does not run until it is revived. */
export interface DeadLetter {
  /** The sender. Without `letter`, this is only the relay's unverified claim. */
  from: Key;
  /** The message id in hex. */
  id: string;
  /** When the relay accepted the job. */
  time: Date;
  /**
   * - `attempts`: it has used up its attempts
   * - `unreadable`: a worker could not open it, or it is no letter for the application
   * - `not-sealed`: it is not sealed, and a worker did not admit it
   * - `too-large`: it is larger than a worker accepts
   */
  cause: 'attempts' | 'unreadable' | 'not-sealed' | 'too-large';
  /** Its size at the relay, in bytes. */
  size: number;
  /** Its number among the dead jobs. */
  seq: number;
  /**
   * The job. It is missing if this client cannot open the job, if it refuses the job as unsealed, or if the job exceeds 4 MiB.
   */
  letter?: Letter;
}

/** The causes by their numbers, from 1 on. */
const causes = ['attempts', 'unreadable', 'not-sealed', 'too-large'] as const;

/** An answer to `list_dead`. The `data` of a job may be only a part of its frame. */
interface Page {
  total: number;
  jobs: { dead: DeadLetter; data: Bytes }[];
}

/**
 * Lists the dead jobs of the client's identity, oldest first, and waits for a connection if there is none. It lists no more jobs
 * than were dead at the start, so it ends even if revived jobs die again. A client that is not a worker needs the option
 * `secondary`.
 */
export async function* deadLetters(client: Client, signal?: AbortSignal): AsyncGenerator<DeadLetter, void> {
  checkSignal(signal);
  const list = async (seq: number, offset = 0): Promise<Page> =>
    decodeDeadPage(await ask(client, 'list_dead', { seq, offset }, signal));
  let { total: left, jobs } = await list(0);
  while (jobs.length > 0) {
    for (const { dead, data } of jobs) {
      const frame = await readRest(dead, data, list);
      const letter = frame && await open(client, dead, frame).catch(() => undefined);
      yield letter === undefined ? dead : { ...dead, letter };
      left--;
      if (left <= 0) return;
    }
    ({ jobs } = await list(jobs.at(-1)!.dead.seq + 1));
  }
}

/**
 * Gives a dead job to the workers again, with its sender and deadline, and a new count of attempts. It rejects with `not-found`
 * if the job is no longer dead. If the connection was lost during the call, `not-found` can also mean that this call has revived
 * the job.
 */
export function revive(client: Client, dead: DeadLetter, signal?: AbortSignal): Promise<void> {
  return change(client, 'revive_dead', dead, signal);
}

/** Deletes a dead job. It rejects with `not-found` as `revive` does. */
export function deleteDead(client: Client, dead: DeadLetter, signal?: AbortSignal): Promise<void> {
  return change(client, 'delete_dead', dead, signal);
}

async function change(client: Client, verb: string, dead: DeadLetter, signal?: AbortSignal): Promise<void> {
  check('the job', dead, { wanted: 'a DeadLetter from deadLetters', test: () => anObject.test(dead) && isCount(dead.seq) });
  checkSignal(signal);
  await ask(client, verb, { seq: dead.seq, from: dead.from, id: dead.id }, signal);
}

function ask(client: Client, verb: string, fields: Answer, signal?: AbortSignal): Promise<Answer> {
  return client.requests.ask(verb, fields, signal).catch((err: unknown) => {
    throw asError(err).code === 'unknown-verb' ? unsupported('the relay has no pools') : err;
  });
}

/** Returns the whole frame of a job, or undefined if it is too large or has gone meanwhile. */
async function readRest(
  { seq, size }: DeadLetter, start: Bytes, list: (seq: number, offset: number) => Promise<Page>,
): Promise<Bytes | undefined> {
  if (size > headerSize + maxPayload) return undefined;
  let frame = start;
  while (frame.length < size) {
    const [part] = (await list(seq, frame.length)).jobs;
    if (part?.dead.seq !== seq || part.data.length === 0) return undefined;
    frame = concat(frame, part.data);
  }
  return frame;
}

async function open(client: Client, { from, id, time }: DeadLetter, bytes: Bytes): Promise<Letter | undefined> {
  const f = { ...decodeFrame(bytes), sender: fromHex(from, 32)!, id: fromHex(id, 16)!, time: time.getTime() };
  const opened = isLetter(f.type) ? await client.receiver.inspect(f) : undefined;
  return opened && letterOf(f, opened);
}

/** @internal */
export function decodeDeadPage({ total, jobs }: Answer): Page {
  const invalid = (): Error => malformed('the relay sent an invalid list of dead jobs');
  const rows = jobs ?? [];
  if (!isCount(total) || !Array.isArray(rows)) throw invalid();
  const decode = (row: Answer | null): Page['jobs'][number] => {
    const { seq, from, id, time, reason, size, data } = row ?? {};
    const bytes = typeof data === 'string' ? fromBase64(data) : undefined;
    if (!isHex(from, 32) || !isHex(id, 16) || bytes === undefined) throw invalid();
    if (!isCount(seq) || !isCount(time) || !isCount(reason) || !isCount(size)) throw invalid();
    return { dead: { from, id, time: new Date(time), cause: causes[reason - 1] ?? 'unreadable', size, seq }, data: bytes };
  };
  return { total, jobs: rows.map(decode) };
}

function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0;
}

function isHex(value: unknown, size: number): value is string {
  return typeof value === 'string' && fromHex(value, size) !== undefined;
}
