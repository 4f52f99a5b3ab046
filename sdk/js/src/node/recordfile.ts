// The file of one record. It is named after the SHA-256 of the record's name, and has three lines:
//
//   sotto storage v1 <SHA-256 of the rest of the file, in hex>
//   <the name, as JSON>
//   <the value, as JSON in which bytes are {"$bytes": base64}>

import { createHash } from 'node:crypto';
import { basename } from 'node:path';
import { malformed, SottoError } from '../errors.js';

export const recordFile = /^[0-9a-f]{64}\.record$/;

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
  if (version !== undefined && version !== '1') {
    throw new SottoError('unsupported-version', `${path} is from a newer version, and was left unchanged; upgrade the client`);
  }
  const [, quoted = '', json = ''] = content.split('\n', 3);
  const name = parseName(quoted);
  if (name === undefined || content !== encodeRecord(name, json) || basename(path) !== fileNameOf(name)) {
    throw malformed(`${path} is damaged, and was left unchanged; restore it from a backup, or move it away to go on without its record`);
  }
  return [name, json];
}

function parseName(quoted: string): string | undefined {
  try {
    const name: unknown = JSON.parse(quoted);
    return typeof name === 'string' ? name : undefined;
  } catch {
    return undefined;
  }
}
