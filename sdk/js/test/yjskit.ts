// Shared documents in a World.

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import type { TestContext } from 'node:test';
import { setTimeout as wait } from 'node:timers/promises';
import * as Y from 'yjs';
import type { Entry } from '../src/history/index.js';
import { type Log, openDocument } from '../src/history/log.js';
import { type ProviderOptions, SottoProvider } from '../src/yjs/index.js';
import type { Person } from './historykit.js';
import { until } from './relay.js';

export const MiB = 1 << 20;

/** Opens the document "notes". Its errors go to the person's. */
export function edit(t: TestContext, p: Pick<Person, 'client' | 'group'>, doc = new Y.Doc(), options: ProviderOptions = {}, Provider = SottoProvider) {
  const provider = new Provider(p.client, p.group, 'notes', doc, options);
  t.after(() => provider.destroy());
  const [text, files] = [doc.getText(), doc.getMap<Uint8Array>('files')];
  const shows = async (want: string) => {
    await until(() => provider.synced && text.toString() === want).catch(() => assert.deepEqual([text.toString(), provider.synced], [want, true]));
  };
  const type = (s: string) => {
    text.insert(text.length, s);
    return provider.flush();
  };
  /** Adds a file whose content does not matter. */
  const put = (name: string, size: number) => void files.set(name, new Uint8Array(randomBytes(size)));
  const matches = async (other: { doc: Y.Doc }) => {
    await until(() => provider.synced && Y.equalSnapshots(Y.snapshot(doc), Y.snapshot(other.doc)));
    const others = other.doc.getMap<Uint8Array>('files');
    assert.deepEqual([text.toString(), files.size], [other.doc.getText().toString(), others.size]);
    for (const [name, bytes] of files) assert.equal(Buffer.compare(bytes, others.get(name)!), 0, name);
  };
  return { provider, doc, text, files, shows, type, put, matches };
}

/** Opens the document's main log, or one of its overflow logs. */
export function logOf(p: Person, overflow?: number): Promise<Log> {
  return openDocument(p.client.logPort, p.group, 'notes', overflow, new AbortController().signal);
}

/** Returns the entries with items that a newcomer would get. */
export async function entriesOf(p: Person, overflow?: number): Promise<Entry[]> {
  const entries = [];
  for await (const e of (await logOf(p, overflow)).read()) {
    if (e.items.length > 0) entries.push(e);
    if (e.caughtUp) break;
  }
  return entries;
}

/** Returns the size of their items, in all three logs. */
export async function storedBytes(p: Person): Promise<number> {
  const entries = await Promise.all([undefined, 0, 1].map((log) => entriesOf(p, log)));
  return entries.flat().flatMap((e) => e.items).reduce((sum, item) => sum + item.length, 0);
}

export async function eventually(holds: () => Promise<boolean>): Promise<void> {
  for (let n = 0; !(await holds()); n++) {
    assert.ok(n < 300, `it does not come to hold: ${holds}`);
    await wait(200);
  }
}

export function copyOf(doc: Y.Doc): Y.Doc {
  const copy = new Y.Doc();
  Y.applyUpdate(copy, Y.encodeStateAsUpdate(doc));
  return copy;
}
