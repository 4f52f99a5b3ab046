// Checks the options of a subscription, and turns them into its record.

import { hex, utf8 } from '../util/bytes.js';
import { aList, aSignal, aString, check, checkOptions } from '../util/check.js';
import type { Client } from '../client.js';
import type { Key } from '../crypto/identity.js';
import { malformed } from '../errors.js';
import { checkLog, type Log } from '../history/log.js';
import { logID } from '../history/logid.js';
import { readKey } from '../util/input.js';
import { maxLogs, type PushRecord } from './record.js';

/** A log that need not be open. `group` is as in `group.name`, and the others are as for `openLog`. */
export interface PushLog {
  group: string;
  name: string;
  document?: boolean;
}

/**
 * An option that is left out keeps its stored value. A list replaces this device's stored one, and what that adds or
 * drops is added or dropped for all devices of the identity.
 */
export interface PushOptions {
  /** Shown for a message that cannot be opened. It has at most 64 bytes, and is "New message" at first. The relay learns it. */
  title?: string;
  /** What a click opens. It has at most 256 bytes, and is the registration's scope at first. The relay learns it. */
  url?: string;
  /** Up to 1,024 logs whose entries notify. Letters and invitations always do. */
  logs?: (Log | PushLog)[];
  /** Up to 256 keys whose letters do not notify. */
  muted?: Key[];
  /** Ends the wait for the relay. */
  signal?: AbortSignal;
}

/** Returns the fields that the options set. It throws at once if one is invalid. */
export function readChoice(client: Client, options: PushOptions, scope: string): Promise<Partial<PushRecord>> {
  checkOptions(options, { title: aString, url: aString, logs: aList, muted: aList, signal: aSignal });
  const { title, url, logs, muted } = options;
  if (title && utf8(title).length > 64) throw malformed('the option title must have at most 64 bytes');
  if (logs && logs.length > maxLogs) throw malformed('the option logs must list at most 1,024 logs');
  if (muted && muted.length > 256) throw malformed('the option muted must list at most 256 keys');
  const choice = { ...(title && { title }), ...(url && { url: readPage(url, scope) }), ...(muted && { muted: [...new Set(muted.map(readKey))] }) };
  const named = logs?.map((log) => readLog(client, log));
  if (named === undefined) return Promise.resolve(choice);
  const withIDs = named.map(async (log) => ({ ...log, id: await logID(client.group(log.group), log.name, log.document) }));
  return Promise.all(withIDs).then((all) => ({ ...choice, logs: [...new Map(all.map((log) => [hex(log.id), log])).values()] }));
}

function readPage(url: string, scope: string): string {
  const page = URL.canParse(url, scope) ? new URL(url, scope).href : '';
  if (!/^https?:/.test(page) || page.length > 256) throw malformed('the option url must be an http or https URL of at most 256 bytes');
  return page;
}

function readLog(client: Client, log: Log | PushLog): Required<PushLog> {
  const named = (log as Log | undefined)?.place ?? (log as PushLog | undefined);
  check('each of the logs', named?.group, { wanted: 'a Log from openLog, or { group, name }', test: Boolean });
  const group = client.group(named!.group);
  checkLog(client, group, named!.name);
  return { group: group.name, name: named!.name, document: Boolean(named!.document) };
}
