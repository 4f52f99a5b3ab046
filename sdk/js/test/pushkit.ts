// Stand-ins for the parts of a browser that notifications use.

import assert from 'node:assert/strict';
import type { Storage } from '../src/index.js';
import { handlePush, type HandlePushOptions, type PushHint, type PushMessage } from '../src/push/index.js';
import type { Subscription } from './pushservice.js';

export const scope = 'https://app.example/chat/';

/** Installs a global Notification whose user gives an answer. */
export function fakeUser(answer: NotificationPermission) {
  const user = {
    permission: 'default' as NotificationPermission, asked: 0,
    requestPermission: async () => (user.asked++, (user.permission = answer)),
  };
  Object.assign(globalThis, { Notification: user });
  return user;
}

/** Returns a registration whose subscriptions come from a function, and a way to ask for its present endpoint. */
export function fakeRegistration(make: (key: Uint8Array) => Subscription): { registration: ServiceWorkerRegistration; endpoint(): string | undefined } {
  let current: { toJSON(): Subscription; options: object; unsubscribe(): Promise<void> } | null = null;
  const pushManager = {
    getSubscription: async () => current,
    async subscribe({ userVisibleOnly, applicationServerKey }: { userVisibleOnly: boolean; applicationServerKey: Uint8Array }) {
      assert.ok(userVisibleOnly && current === null);
      const made = make(applicationServerKey);
      return (current = { toJSON: () => made, options: { applicationServerKey: applicationServerKey.slice().buffer }, unsubscribe: async () => void (current = null) });
    },
  };
  return { registration: { scope, pushManager, unregister() {} } as unknown as ServiceWorkerRegistration, endpoint: () => current?.toJSON().endpoint };
}

export interface Shown extends NotificationOptions {
  title: string;
  navigate?: string;
}

/** Runs handlePush with a storage that refuses writes. */
export function fakeWorker(from: Storage, options: Partial<HandlePushOptions> = {}) {
  const listeners = new Map<string, (event: object) => void>();
  const [shown, messages, hints, writes] = [[] as Shown[], [] as PushMessage[], [] as PushHint[], [] as string[]];
  const refuse = async (name: string) => assert.fail(String(writes.push(name)));
  const storage: Storage = { holdsKeys: true, persistent: true, get: (name) => from.get(name), list: (prefix) => from.list(prefix), set: refuse, add: refuse, delete: refuse };
  const clients = { pages: [] as object[], opened: [] as string[], matchAll: async () => clients.pages, openWindow: async (url: string) => clients.opened.push(url) };
  const showNotification = async (title: string, how: NotificationOptions) => void shown.push({ title, ...structuredClone(how) });
  const globals = { clients, registration: { scope, showNotification }, addEventListener: listeners.set.bind(listeners) };
  Object.assign(globalThis, globals);
  handlePush({ storage, show: (m) => (messages.push(m), { title: m.kind, body: m.text }), fallback: (hint) => void hints.push(hint), ...options });
  Reflect.deleteProperty(globalThis, 'addEventListener'); // or clients would take Node for a browser
  const fire = (type: string, event: object) => new Promise((resolve) => {
    Object.assign(globalThis, { clients, registration: globals.registration });
    listeners.get(type)!({ ...event, waitUntil: resolve });
  });
  /** Delivers a plaintext, or the fields of an event, and returns the one notification that it must cause. */
  const push = async (body: string | object): Promise<Shown> => {
    await fire('push', typeof body === 'string' ? { data: { json: () => JSON.parse(body) } } : body);
    assert.deepEqual([shown.length, writes], [1, []]);
    return shown.pop()!;
  };
  return { push, fire, messages, hints, clients };
}
