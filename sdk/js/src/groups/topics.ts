// Topics and rooms that are bound to a group, so that no call can forget to seal.

import { checkOptions } from '../util/check.js';
import type { Names } from '../crypto/group.js';
import type { GroupOption, JoinedRoom, Publication } from '../subscription/publications.js';
import type { Group } from './group.js';

type Listener = (p: Publication) => void;

/** A group's topics and rooms. The methods are those of a Client, and always seal for the group. */
export interface GroupTopics {
  publish(topic: string, body: string | Uint8Array, options?: { retain?: boolean }): Promise<void>;
  subscribe(filter: string, f: Listener, options?: { signal?: AbortSignal }): Promise<() => Promise<void>>;
  join(room: string, f: Listener, options?: { signal?: AbortSignal }): Promise<JoinedRoom>;
}

interface Publisher {
  publish(topic: string, body: string | Uint8Array, how: GroupOption): Promise<void>;
  subscribe(filter: string, f: Listener, how: GroupOption): Promise<() => Promise<void>>;
  join(room: string, f: Listener, how: GroupOption): Promise<JoinedRoom>;
}

export function topicsOf(client: Publisher, group: Group, names: Names): GroupTopics {
  const sealed = (options: object = {}): GroupOption => {
    checkOptions(options, {});
    return { ...options, group, names, clear: false };
  };
  return {
    publish: async (topic, body, options) => client.publish(topic, body, sealed(options)),
    subscribe: async (filter, f, options) => client.subscribe(filter, f, sealed(options)),
    join: async (room, f, options) => client.join(room, f, sealed(options)),
  };
}
