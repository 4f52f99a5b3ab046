// The service worker's part: one notification for each push, and its click.

import { aFlag, aFunction, aStorage, aString, check, checkOptions, withMethod } from '../util/check.js';
import type { Identity } from '../crypto/identity.js';
import { loadIdentity } from '../store/identitystore.js';
import { Records } from '../store/records.js';
import type { Storage } from '../store/storage.js';
import { within } from '../util/timers.js';
import { hintOf, type Invitation, Opener, type PushData, type PushedRequest, type PushHint, type PushMessage } from './open.js';
import { defaultTitle, type PushRecord, recordName } from './record.js';

/** The options of `showNotification`, with the title, and what a click opens. Both default to those of `enablePush`. */
export interface PushNotification extends Omit<NotificationOptions, 'data'> {
  title?: string | undefined;
  /** It may be relative to the registration's scope. */
  url?: string | undefined;
}

type Shown = PushNotification | undefined;

export interface HandlePushOptions {
  /** The page's storage, usually `new IndexedDBStorage()`. Without `connect`, it is only read. */
  storage: Storage;
  /** The name under which the identity is stored. Default: "identity". */
  identityName?: string;
  /**
   * Passes a letter that is only signed to `show`, although a relay can replay such a letter. By default the letter goes to
   * `fallback`.
   */
  acceptUnsealed?: boolean;
  /** Overrides `acceptUnsealed`, like the client's option of this name. Default: false. */
  sealedOnly?: boolean;
  /**
   * Chooses the notification for a verified message. If it throws, or has not answered 5 s after the push (15 s with
   * `connect`), only the title is shown.
   */
  show(message: PushMessage): Shown | Promise<Shown>;
  /** Like `show`, for a message that is invalid, unsealed, late or too long for a push, or whose key or log the page lacks. */
  fallback?(hint: PushHint): Shown | Promise<Shown>;
  /** From `connectWhenNeeded`. Without it, new groups, new keys and a dropped subscription wait until the page is opened. */
  connect?: WorkerConnection;
}

/** What `connectWhenNeeded` returns. It is passed in, so that a worker without it does not load a client. */
export interface WorkerConnection {
  /** How long a notification may wait for the relay, in ms. */
  readonly keyTime: number;
  /** @internal Returns the message to show. */
  onPush(push: ReceivedPush): Promise<PushMessage | undefined>;
  /** @internal */
  onSubscriptionChange(registration: ServiceWorkerRegistration, options: HandlePushOptions): Promise<void>;
}

/** @internal */
export interface ReceivedPush {
  registration: ServiceWorkerRegistration;
  options: HandlePushOptions;
  identity: Identity;
  data: PushData;
  /** What the page's keys have opened. */
  message: PushMessage | undefined;
  invitation: Invitation | undefined;
  request: PushedRequest | undefined;
  event: Pick<WorkerEvent, 'waitUntil'>;
}

/** What is used of a service worker's globals and events, whose types cannot be loaded beside those of a page. */
interface Scope {
  registration: ServiceWorkerRegistration;
  clients: { matchAll(options: object): Promise<Page[]>; openWindow(url: string): Promise<unknown> };
  addEventListener(type: string, listener: (event: WorkerEvent) => void): void;
}

interface Page {
  url: string;
  focus(): Promise<unknown>;
  postMessage(message: unknown): void;
}

interface WorkerEvent {
  data?: { json(): unknown } | null;
  notification?: Notification | null;
  waitUntil(work: Promise<unknown>): void;
}

const patience = 5000;

const ignore = (): undefined => undefined;

/**
 * Shows a notification for every push, whatever it contains, because browsers end a subscription whose pushes show
 * nothing. A click focuses an open page and tells its `onNotificationClick`, or else opens the URL. Call it once, at
 * the top level of the service worker. The page later receives the message as usual.
 */
export function handlePush(options: HandlePushOptions): void {
  checkOptions(options, {
    identityName: aString, acceptUnsealed: aFlag, sealedOnly: aFlag, fallback: aFunction,
    connect: withMethod('onPush', 'from connectWhenNeeded'),
  });
  check('the option storage', options.storage, aStorage);
  check('the option show', options.show, aFunction);
  const scope = globalThis as unknown as Scope;
  scope.addEventListener('push', (event) => event.waitUntil(notify(scope, options, event)));
  scope.addEventListener('notificationclick', (event) => event.waitUntil(click(scope, event.notification!)));
  const { connect } = options;
  if (!connect) return;
  scope.addEventListener('pushsubscriptionchange', (e) => e.waitUntil(connect.onSubscriptionChange(scope.registration, options)));
}

async function notify({ registration }: Scope, options: HandlePushOptions, event: WorkerEvent): Promise<void> {
  const { tag, data } = notificationIn(event);
  // The title and the URL in the push are the relay's word, so the stored ones are used.
  const plain = { title: defaultTitle, url: registration.scope, tag: typeof tag === 'string' ? tag : undefined };
  const choose = async (): Promise<Shown> => {
    const storage = new Records(options.storage, ignore);
    const identity = await loadIdentity(options.storage, options.identityName);
    const record = identity && ((await storage.get(recordName(identity.key))) as PushRecord | undefined);
    if (record) Object.assign(plain, { title: record.title, url: record.url });
    const opener = identity && new Opener(identity, storage, record);
    let message = await opener?.open(data, options.acceptUnsealed && !options.sealedOnly).catch(ignore);
    if (identity && record && options.connect) {
      const { invitation, request } = opener!;
      const push = { registration, options, identity, data, message, invitation, request, event };
      message = await options.connect.onPush(push).catch(() => message);
    }
    return message ? options.show(message) : options.fallback?.(hintOf(data, record));
  };
  const show = async ({ title, url, ...others }: PushNotification = {}): Promise<void> => {
    const target = new URL(url ?? plain.url, registration.scope).href;
    // A browser that has parsed the push itself wants `navigate`, and opens that without a click event.
    const how = { ...others, tag: others.tag ?? plain.tag, data: { sotto: 'click', url: target }, ...(event.notification && { navigate: target }) };
    await registration.showNotification(title || plain.title, how);
  };
  const limit = patience + (options.connect?.keyTime ?? 0);
  await within(limit, choose()).then(show).catch((err: unknown) => {
    console.error('sotto: showing only the title of a notification:', err);
    return show();
  });
}

function notificationIn(event: WorkerEvent): { tag?: unknown; data: PushData } {
  try {
    const { tag, data } = event.notification ?? (event.data!.json() as { notification: Notification }).notification;
    return { tag, data: data.sotto === 1 ? data : {} };
  } catch {
    return { data: {} };
  }
}

async function click({ clients, registration }: Scope, notification: Notification): Promise<void> {
  const { data } = notification;
  if (data?.sotto !== 'click') return; // the application has shown it
  notification.close();
  const pages = await clients.matchAll({ type: 'window', includeUncontrolled: true });
  const page = pages.find(({ url }) => url.startsWith(registration.scope)); // the most recently focused comes first
  page?.postMessage(data);
  await (page?.focus() ?? clients.openWindow(data.url));
}
