// Reads, writes and forges the log "notes" in tests.

import assert from 'node:assert/strict';
import { setTimeout as wait } from 'node:timers/promises';
import { type Bytes, utf8 } from '../src/util/bytes.js';
import { encodeItems, seal, setEntryHead } from '../src/history/frames.js';
import { type Entry, type Log, openLog } from '../src/history/index.js';
import { logID } from '../src/history/logid.js';
import type { SottoError } from '../src/index.js';
import type { RosterView } from '../src/logport.js';
import { encodeFrame, type Frame } from '../src/wire/frame.js';
import type { Person } from './historykit.js';
import { until } from './relay.js';

export const open = (p: Person, document = false) => openLog(p.client, p.group, 'notes', { document });
export const describe = (e: Entry) => [e.gap && 'GAP', e.snapshot && 'SNAPSHOT', e.former && 'FORMER', e.deleted && 'DELETED', ...e.texts].filter(Boolean);
export const write = (log: Log, words: string) => Promise.all(words.split(' ').map((word) => log.append(word)));

/** Reads until it has caught up, compares that with want, and returns the last entry. */
export async function expect(log: Log, cursor: string, want: string): Promise<Entry> {
  const got = [];
  for await (const e of log.read(cursor, AbortSignal.timeout(60_000))) {
    got.push(...describe(e));
    if (!e.caughtUp) continue;
    assert.equal(got.join(' '), want);
    return e;
  }
  throw new Error('read ended without an error');
}

/** Reads in the background. */
export function follow(log: Log) {
  const got: unknown[] = [];
  const ended = (async () => {
    for await (const e of log.read()) got.push(...describe(e));
  })().catch((err: unknown) => err as SottoError);
  const has = async (want: string) => {
    await until(() => got.join(' ').length >= want.length);
    assert.equal(got.join(' '), want);
  };
  return { has, ended };
}

/** Seals a body as a member could, in the document "notes". */
export async function forge(p: Person, body: Bytes, anchor?: Bytes, change = (v: RosterView) => v): Promise<Frame> {
  const port = p.client.logPort;
  return port.retry(async (link) => seal(port.identity, change(await port.view(link, p.group)), await logID(p.group, 'notes', true), body, { anchor }));
}

export async function submit(p: Person, f: Frame): Promise<Frame> {
  assert.equal((await p.client.logPort.retry((link) => link.call(f))).error, undefined);
  return f;
}

export function numbered(number: number, item: string): Bytes {
  const body = encodeItems([utf8(item)]);
  setEntryHead(body, new Uint8Array(8), number, Date.now(), true);
  return body;
}

/** Returns a function that replaces a stored frame with another of its size. */
export const replacing = (old: Frame, by: Frame) => (frame: Buffer) => {
  const at = frame.indexOf(encodeFrame(old));
  if (at >= 0) frame.set(encodeFrame(by), at);
  return frame;
};

export async function post(log: Log, word: string): Promise<string> {
  await wait(2); // so that the entries' times differ
  const { id, stored } = await log.post(word);
  await stored;
  return id;
}
