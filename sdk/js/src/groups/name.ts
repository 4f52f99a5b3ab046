// The name of a group, as text and as its two parts.

import type { Key } from '../crypto/identity.js';
import { malformed } from '../errors.js';
import { unwrap } from '../util/input.js';

/** What identifies a group. */
export interface GroupName {
  /** The key of the owner. */
  readonly owner: Key;
  /** 32 hexadecimal digits. Unique only among the groups of one owner. */
  readonly id: string;
}

export const formatGroupName = ({ owner, id }: GroupName): string => `${owner}/${id}`;

/** Reads the text of `group.name`, in either case. It throws `malformed` for anything else. */
export function parseGroupName(text: string): GroupName {
  const parts = typeof text === 'string' ? unwrap(text).toLowerCase().split('/') : [];
  if (parts.length !== 2) throw malformed("the name of a group must be its owner's key and its id with a slash between them, as in group.name");
  const [owner, id] = parts as [string, string];
  if (!/^[0-9a-f]{64}$/.test(owner)) throw malformed("the owner in a group's name must have 64 hexadecimal digits; copy the whole name");
  if (!/^[0-9a-f]{32}$/.test(id)) throw malformed("the id in a group's name must have 32 hexadecimal digits; copy the whole name");
  return { owner, id };
}
