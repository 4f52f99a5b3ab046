// What the user has asked to be notified of, as the storage has it. The page writes it, and the worker may add logs.

import type { Bytes } from '../util/bytes.js';
import type { Key } from '../crypto/identity.js';

export interface SubscribedLog {
  id: Bytes;
  group: string;
  name: string;
  document: boolean;
}

export interface PushRecord {
  version: 1;
  title: string;
  url: string;
  logs: SubscribedLog[];
  muted: Key[];
}

export const maxLogs = 1024;

export const defaultTitle = 'New message';

export const recordName = (self: Key): string => `push/${self}`;
