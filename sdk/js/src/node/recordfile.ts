// Format v1, which is only read, has a file for each record. That is named after the SHA-256 of the record's name,
// and has three lines:
//
//   sotto storage v1 <SHA-256 of the rest of the file, in hex>
//   <the name, as JSON>
//   <the value, as JSON in which bytes are {"$bytes": base64}>

import { createHash } from 'node:crypto';
import { readFileSync, unlinkSync } from 'node:fs';
import { readdir } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { malformed, SottoError } from '../errors.js';
import { syncDirectory } from './directory.js';

const recordFile = /^[0-9a-f]{64}\.record$/;

/**
 * The log's name looks like the name of a record file. Releases that know only v1 therefore read the log's version, and refuse
 * the directory. So a single rename both completes a migration and shuts those releases out.
 */
export const logName = `${'0'.repeat(64)}.record`;

const sha256 = (text: string): string => createHash('sha256').update(text).digest('hex');

/** Returns the file name for a record. A hash is valid on every file system, whatever the name is. */
export function fileNameOf(name: string): string {
  return `${sha256(JSON.stringify(name))}.record`;
}

export function encodeRecord(name: string, json: string): string {
  const rest = `${JSON.stringify(name)}\n${json}\n`;
  return `sotto storage v1 ${sha256(rest)}\n${rest}`;
}

/** Decodes the content of the file at a path. Its errors quote nothing of it, because it may be secret. */
export function decodeRecord(path: string, content: string): [name: string, json: string] {
  const version = /^sotto storage v(\d+)\s/.exec(content)?.[1];
  if (version !== undefined && version !== '1') throw newerVersion(path);
  const [, quoted = '', json = ''] = content.split('\n', 3);
  const name = parseName(quoted);
  if (name === undefined || content !== encodeRecord(name, json) || basename(path) !== fileNameOf(name)) {
    throw malformed(`${path} is damaged, and was left unchanged; restore it from a backup, or move it away to go on without its record`);
  }
  return [name, json];
}

/** Returns the records that a directory has in files of their own. */
export async function readRecordFiles(dir: string): Promise<[name: string, json: string][]> {
  const paths = (await readdir(dir)).filter((name) => recordFile.test(name) && name !== logName).map((name) => join(dir, name));
  // There may be tens of thousands of small files, which are read much faster synchronously.
  return paths.map((path) => decodeRecord(path, readFileSync(path, 'utf8')));
}

/**
 * Removes the record files, provided that the log has all their values. If it does not, the files were put there after the
 * migration, and this function throws.
 */
export async function removeRecordFiles(
  dir: string, records: [name: string, json: string][], log: { get(name: string): string | undefined },
): Promise<void> {
  if (records.length === 0) return;
  if (records.some(([name, json]) => log.get(name) !== json)) {
    throw malformed(`${dir} has record files of an earlier version that differ from its log, and both were kept; ` +
      `move ${logName} away to use those files, or the other files to use the log`);
  }
  for (const [name] of records) unlinkSync(join(dir, fileNameOf(name)));
  await syncDirectory(dir);
}

export function newerVersion(path: string): SottoError {
  return new SottoError('unsupported-version', `${path} is from a newer version, and was left unchanged; upgrade the client`);
}

export function parseName(quoted: string): string | undefined {
  try {
    const name: unknown = JSON.parse(quoted);
    return typeof name === 'string' ? name : undefined;
  } catch {
    return undefined;
  }
}
