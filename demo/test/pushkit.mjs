// Notifications with a push service on loopback. No browser subscribes for real.

import assert from 'node:assert/strict';
import { setTimeout as wait } from 'node:timers/promises';
import { browser, Person } from './kit.mjs';

/** The headless shell has no notifications, so there the test sees only what the worker asks it to show. */
const isShell = /headless.shell/.test(browser);

export async function until(f) {
  for (const end = Date.now() + 90_000; Date.now() < end; await wait(20)) if (await f()) return;
  assert.fail(`still false: ${f}`);
}

/** Runs in every page. It replaces the browser's subscription with the mock's, and notes the page's own notifications. */
function replaceSubscriptions() {
  const current = () => {
    const { made, key } = JSON.parse(localStorage.push ?? '{}');
    return made ? { toJSON: () => made, options: { applicationServerKey: Uint8Array.from(key).buffer }, unsubscribe: async () => delete localStorage.push } : null;
  };
  if (!globalThis.PushManager) return;
  if (location.pathname.endsWith('/licenses.txt')) return; // the page of pushReceiver must see the real notifications
  PushManager.prototype.getSubscription = async () => current();
  PushManager.prototype.subscribe = async ({ applicationServerKey }) => {
    localStorage.push = JSON.stringify({ made: await subscribeAtMock([...applicationServerKey]), key: [...applicationServerKey] });
    return current();
  };
  Object.defineProperty(Notification, 'permission', { value: 'granted' });
  ServiceWorkerRegistration.prototype.showNotification = async (title, how) => void (globalThis.shown ??= []).push({ title, ...how });
  ServiceWorkerRegistration.prototype.getNotifications = async () =>
    (globalThis.shown ?? []).map((shown) => ({ ...shown, close: () => (shown.isClosed = true) }));
}

/** Waits until the page has stored a subscription to so many logs, which it does once the relay has it. */
export function subscribed(p, logs) {
  return until(async () => logs === await p.page.evaluate(async (key) => {
    const result = (request) => new Promise((resolve) => request.addEventListener('success', () => resolve(request.result)));
    return (await result((await result(indexedDB.open('sotto'))).transaction('values').objectStore('values').get(`push/${key}`)))?.logs.length;
  }, p.key));
}

export async function turnOn(p, logs) {
  await p.go('me');
  await p.page.getByRole('switch').check();
  await subscribed(p, logs);
}

/** Returns a function that wakes a person's service worker with a push, and resolves to the notification's title and body. */
export async function pushReceiver(p, origin) {
  const page = await p.context.newPage();
  await page.goto(`${origin}/demo/licenses.txt`);
  const cdp = await p.context.newCDPSession(page);
  const next = (event, matches) => new Promise((resolve) => cdp.on(event, (e) => matches(e) && resolve(e)));
  const registered = next('ServiceWorker.workerRegistrationUpdated', (e) => e.registrations.length > 0);
  await cdp.send('ServiceWorker.enable');
  const [{ registrationId }] = (await registered).registrations;
  return async ({ plaintext }) => {
    const deliver = () => cdp.send('ServiceWorker.deliverPushMessage', { origin, registrationId, data: plaintext });
    if (isShell) {
      const [worker] = p.context.serviceWorkers();
      await worker.evaluate(() => void (self.shown = new Promise((resolve) => (registration.showNotification = async (title, { body }) => resolve([[title, body]])))));
      return deliver().then(() => worker.evaluate(() => self.shown));
    }
    await cdp.send('BackgroundService.setRecording', { shouldRecord: true, service: 'notifications' });
    await cdp.send('BackgroundService.startObserving', { service: 'notifications' });
    await cdp.send('ServiceWorker.stopAllWorkers');
    await Promise.all([next('BackgroundService.backgroundServiceEventReceived', (e) => /displayed/.test(e.backgroundServiceEvent.eventName)), deliver()]);
    return page.evaluate(async () => (await (await navigator.serviceWorker.ready).getNotifications()).map((n) => [n.title, n.body]));
  };
}

/** Returns a person whose browser subscribes at the service. */
export async function comeWithPushes(chromium, relay, service, options = {}) {
  const made = {};
  const p = await Person.come(chromium, relay, { permissions: ['notifications'], ...options }, async (context) => {
    await context.exposeFunction('subscribeAtMock', (key) => Object.assign(made, service.subscribe(Uint8Array.from(key)), made.replacement));
    await context.addInitScript(replaceSubscriptions);
  });
  return Object.assign(p, { made, pushes: () => service.pushes.filter(({ endpoint }) => endpoint === made.endpoint) });
}
