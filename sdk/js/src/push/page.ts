// Notifications, as a page turns them on and off.

import { base64url } from '../util/bytes.js';
import { aFunction, check, withMethod } from '../util/check.js';
import type { Client } from '../client.js';
import type { Key } from '../crypto/identity.js';
import { asError, malformed, SottoError } from '../errors.js';
import type { Off } from '../util/events.js';
import { type PushLog, type PushOptions, readChoice } from './choice.js';
import { defaultTitle } from './record.js';
import { type DeviceRecord, deviceRecordName, noPush, permission, Subscriber } from './subscriber.js';
import type { PushNotification } from './worker.js';

/** The state of this identity's notifications in this browser. */
export interface PushState {
  /**
   * - `blocked`: the user has forbidden notifications in the browser's settings
   * - `unsupported`: the browser has no Web Push, or the relay has said that it sends none
   * - `failed`: they are turned on, but the latest renewal has failed with `error`. The next login tries again
   */
  status: 'on' | 'off' | 'blocked' | 'unsupported' | 'failed';
  error?: SottoError;
  /** This device's stored lists, which are empty unless notifications have been turned on. */
  logs: PushLog[];
  muted: Key[];
}

const subscribers = new WeakMap<Client, Subscriber>();

function subscriberOf(client: Client, registration: ServiceWorkerRegistration): Subscriber {
  check('the client', client?.logPort, withMethod('retry', 'a Client'));
  check('the registration', registration, withMethod('unregister', 'a ServiceWorkerRegistration, as from navigator.serviceWorker.ready'));
  if (!subscribers.has(client)) {
    const subscriber = new Subscriber(client, registration);
    subscribers.set(client, subscriber);
    // retry waits for the capabilities.
    client.on('connected', () => client.logPort.retry(() => subscriber.renew()).catch(() => undefined));
  }
  return Object.assign(subscribers.get(client)!, { registration });
}

const hasPush = (registration: ServiceWorkerRegistration): boolean => registration.pushManager !== undefined && permission() !== undefined;

/** It is false until a relay has answered. */
const relayLacksPush = (client: Client): boolean => client.links.link?.offers('push') === false;

/**
 * Asks the user for permission, subscribes, and stores the choice. Call it from a click, before any `await`, or Safari
 * does not ask. It waits while the client is offline. The subscription is renewed after each login of this client.
 *
 * It rejects with `unsupported-version` if the browser or the relay has no Web Push, and with `denied` if the user, the
 * push service or the relay refuses. The stored choice and the relay's subscription then stay as they were.
 */
export async function enablePush(client: Client, registration: ServiceWorkerRegistration, options: PushOptions = {}): Promise<void> {
  const subscriber = subscriberOf(client, registration);
  const choice = readChoice(client, options, registration.scope);
  if (!hasPush(registration)) throw new SottoError('unsupported-version', 'this browser has no Web Push; on iOS, add the page to the Home Screen first');
  if (!client.logPort.storage.persistent) throw malformed("notifications need the client's option storage to be an IndexedDBStorage, which the service worker can read");
  if (relayLacksPush(client)) throw noPush(client.links.link); // so that the user is not asked in vain
  if (permission() !== 'granted' && (await Notification.requestPermission()) !== 'granted') {
    throw new SottoError('denied', "notifications are not permitted; allow them in the browser's settings for this site");
  }
  await subscriber.enable(await choice, options.signal);
}

/**
 * Renews a stored subscription, now if the client is connected, and after each login. Call it whenever the page loads.
 * It never asks the user, and does nothing while notifications are off. A failure is an `error` event of the client.
 */
export async function resumePush(client: Client, registration: ServiceWorkerRegistration): Promise<PushState> {
  await subscriberOf(client, registration).renew();
  return pushState(client, registration);
}

/**
 * Changes the options. While notifications are off, it changes only `logs` and `muted` for the other devices of a shared
 * identity. If the client is offline, it only stores them, and the next login tells the relay. Otherwise it rejects as
 * `enablePush` does.
 */
export async function updatePush(client: Client, registration: ServiceWorkerRegistration, options: PushOptions): Promise<void> {
  const subscriber = subscriberOf(client, registration);
  await subscriber.update(readChoice(client, options, registration.scope), options.signal);
}

/** Ends this browser's subscription, but no other, and forgets the options. It also works while the client is offline. */
export async function disablePush(client: Client, registration: ServiceWorkerRegistration): Promise<void> {
  await subscriberOf(client, registration).disable();
}

/**
 * Ends the pushes of the identity's other devices at this relay, and resolves to how many of them have a subscription. Each
 * gets pushes again when its page next logs in. This keeps new messages off the screen of a lost phone, but does not stop
 * anybody who can unlock it. It rejects with `unsupported-version` if the relay sends no notifications.
 */
export async function silenceOthers(client: Client, signal?: AbortSignal): Promise<number> {
  check('the client', client?.logPort, withMethod('retry', 'a Client'));
  const own = (await client.logPort.storage.get(deviceRecordName(client))) as DeviceRecord | undefined;
  try {
    const { silenced } = await client.requests.ask('silence_others', { device: own && base64url(own.id) }, signal);
    if (typeof silenced !== 'number') throw malformed("the relay's answer lacks the number of devices");
    return silenced;
  } catch (err) {
    if (asError(err).code !== 'unknown-verb') throw err;
    throw noPush(client.links.link);
  }
}

/** Returns the state without waiting for the relay. */
export async function pushState(client: Client, registration: ServiceWorkerRegistration): Promise<PushState> {
  const subscriber = subscriberOf(client, registration);
  const record = await subscriber.load();
  const lists = { logs: (record?.logs ?? []).map(({ group, name, document }) => ({ group, name, ...(document && { document }) })), muted: [...(record?.muted ?? [])] };
  if (!hasPush(registration) || relayLacksPush(client)) return { status: 'unsupported', ...lists };
  if (permission() === 'denied') return { status: 'blocked', ...lists };
  if (record === undefined || permission() !== 'granted') return { status: 'off', ...lists };
  return subscriber.error ? { status: 'failed', error: subscriber.error, ...lists } : { status: 'on', ...lists };
}

/** Shows a notification whose click works like that of a push. It is for a hidden page, which gets no pushes while it is connected. */
export function notify(registration: ServiceWorkerRegistration, { title, url = '', ...others }: PushNotification): Promise<void> {
  return registration.showNotification(title || defaultTitle, { ...others, data: { sotto: 'click', url: new URL(url, registration.scope).href } });
}

/** Calls f with the URL of a notification whose click has focused this page. If no page is open, the click opens that URL. */
export function onNotificationClick(f: (url: string) => void): Off {
  check('the listener', f, aFunction);
  const listener = ({ data }: MessageEvent): void => void (data?.sotto === 'click' && f(data.url));
  navigator.serviceWorker.addEventListener('message', listener);
  return () => navigator.serviceWorker.removeEventListener('message', listener);
}
