// Keeps the stored choice, the browser's subscription and the relay's in step (spec push.md, "Subscribing").

import { anySignal, untilAborted } from '../util/abort.js';
import { base64url, type Bytes, concat, equal, fromBase64url, random } from '../util/bytes.js';
import type { Client } from '../client.js';
import { keyBytes } from '../crypto/identity.js';
import { asError, SottoError, withUnknownOutcome } from '../errors.js';
import { disconnected } from '../session/loglinks.js';
import type { LogLink } from '../logport.js';
import { type Answer, textField } from '../session/requests.js';
import { exclusively } from '../session/tabs.js';
import { unsupported } from '../session/unsupported.js';
import { FetchedGroups } from './fetched.js';
import { defaultTitle, maxLogs, type PushRecord, recordName, type SubscribedLog } from './record.js';
import { SharedLists } from './sharedlists.js';

/** How long a change waits for another tab, which may be frozen. */
const patience = 10_000;

export const permission = (): NotificationPermission | undefined => globalThis.Notification?.permission;

export const noPush = (link?: LogLink): SottoError => unsupported('the relay sends no notifications', link?.whyNot('push'));

/** The id that tells this storage's subscription from those of the identity's other devices. It outlasts `disablePush`. */
export interface DeviceRecord {
  version: 1;
  id: Bytes;
}

export const deviceRecordName = (client: Client): string => `pushdevice/${client.key}`;

function union(logs: SubscribedLog[], more: SubscribedLog[]): SubscribedLog[] {
  const added = more.filter((log) => !logs.some(({ id }) => equal(id, log.id)));
  return [...logs, ...added].slice(0, maxLogs);
}

export class Subscriber {
  /** Why the latest renewal has failed. */
  error: SottoError | undefined;
  private readonly name: string;
  private readonly deviceName: string;
  private readonly fetched: FetchedGroups;
  private readonly sharedLists: SharedLists;

  constructor(private readonly client: Client, public registration: ServiceWorkerRegistration) {
    this.name = recordName(client.key);
    this.deviceName = deviceRecordName(client);
    this.fetched = new FetchedGroups(client.logPort.storage, client.key);
    this.sharedLists = new SharedLists(client.logPort.storage, client.key);
  }

  async load(): Promise<PushRecord | undefined> {
    return (await this.client.logPort.storage.get(this.name)) as PushRecord | undefined;
  }

  private async save(record: PushRecord): Promise<void> {
    await this.client.logPort.storage.set(this.name, record).catch((err: unknown) => {
      throw withUnknownOutcome(err, 'the relay may have the new choice');
    });
  }

  async logs(): Promise<SubscribedLog[]> {
    return (await this.load())?.logs ?? [];
  }

  /** Waits for a connection, and stores the choice once the relay has accepted it. */
  enable(choice: Partial<PushRecord>, signal?: AbortSignal): Promise<void> {
    return this.client.logPort.retry((link) => untilAborted(this.inTurn(async () => {
      const defaults: PushRecord = { version: 1, title: defaultTitle, url: this.registration.scope, logs: [], muted: [] };
      const record = await this.merge((await this.load()) ?? defaults, choice);
      await this.put(record, link, signal);
      await this.save(record);
    }), signal), signal);
  }

  /** Changes a stored choice. Without a connection, the next login tells the relay. The choice is a promise so that calls keep their order. */
  update(chosen: Promise<Partial<PushRecord>>, signal?: AbortSignal): Promise<void> {
    return this.inTurn(async () => {
      const [stored, choice] = [await this.load(), await chosen];
      if (stored === undefined) {
        if (this.client.groupKeys.options.isShared) await this.sharedLists.choose(choice);
        return this.tellSharedLists();
      }
      const record = await this.merge(stored, choice);
      if (permission() === 'granted') await this.ifOnline((link) => this.put(record, link, signal));
      await this.save(record);
    });
  }

  /** Repeats the stored choice with further logs, as far as they fit. It is for the service worker, and rejects if it fails. */
  add(logs: SubscribedLog[], link: LogLink): Promise<void> {
    return this.inTurn(async () => {
      const stored = await this.load();
      if (stored === undefined) return;
      const record = { ...stored, logs: union(stored.logs, logs) };
      await this.put(record, link);
      await this.save(record);
    });
  }

  /** Repeats the stored choice. A failure is an `error` event. */
  renew(): Promise<void> {
    return this.inTurn(async () => {
      const stored = await this.load();
      if (stored === undefined) return this.tellSharedLists();
      await this.fetched.prune();
      if (permission() === 'granted') await this.ifOnline((link) => this.put(stored, link));
    }).catch((err: unknown) => {
      if (asError(err).code !== 'closed') this.client.logPort.onError((this.error = asError(err)));
    });
  }

  /** A relay that is not told learns from the push service that the endpoint is gone. */
  disable(): Promise<void> {
    return this.inTurn(async () => {
      await (await this.registration.pushManager?.getSubscription())?.unsubscribe();
      const [stored, device] = [await this.load(), await this.loadDevice()];
      await this.client.logPort.storage.delete(this.name);
      await this.fetched.clear();
      this.error = undefined;
      // The relay's subscription without a device id belongs to this browser only if this browser has stored a choice without a
      // device id.
      if (stored === undefined && device === undefined) return;
      await this.ifOnline((link) => this.ask(link, 'delete_push', { device })).catch(() => undefined);
    });
  }

  private tellSharedLists(): Promise<void> {
    return this.ifOnline(async (link) => {
      if (!link.offers('push')) return;
      await this.sharedLists.tell((fields) => this.ask(link, 'change_push_lists', fields));
    });
  }

  /** Applies a page's choice. The logs that the worker has added stay until the page has seen their groups. */
  private async merge(stored: PushRecord, choice: Partial<PushRecord>): Promise<PushRecord> {
    const unseen = await this.fetched.prune();
    const kept = stored.logs.filter(({ group }) => unseen.includes(group));
    return { ...stored, ...choice, logs: union(choice.logs ?? stored.logs, kept) };
  }

  private async loadDevice(): Promise<string | undefined> {
    const record = (await this.client.logPort.storage.get(this.deviceName)) as DeviceRecord | undefined;
    return record && base64url(record.id);
  }

  private async loadOrCreateDevice(): Promise<string> {
    const stored = await this.loadDevice();
    if (stored !== undefined) return stored;
    await this.client.logPort.storage.add(this.deviceName, { version: 1, id: random(16) } satisfies DeviceRecord);
    const device = await this.loadDevice(); // another tab may have been first
    if (device !== undefined) return device;
    throw new SottoError('unsupported-version', `the stored record ${this.deviceName} cannot be read; upgrade the client, or delete it`);
  }

  private inTurn(f: () => Promise<void>): Promise<void> {
    return exclusively(this.name, f, patience);
  }

  /** Calls f if there is a connection, and gives up when that ends. */
  private async ifOnline(f: (link: LogLink) => Promise<unknown>): Promise<void> {
    const { link } = this.client.links;
    if (link === undefined || link.signal.aborted) return;
    await f(link).catch((err: unknown) => link.signal.aborted || Promise.reject(err));
  }

  private ask(link: LogLink, verb: string, fields: Answer = {}, signal = link.signal): Promise<Answer> {
    return this.client.requests.ask(verb, fields, anySignal([link.signal, signal])).catch((err: unknown) => {
      throw link.signal.aborted ? disconnected() : err;
    });
  }

  /** Gives the relay the browser's subscription, or a fresh one if that is for another key or has expired. */
  private async put(record: PushRecord, link: LogLink, signal?: AbortSignal): Promise<void> {
    signal?.throwIfAborted();
    const key = link.offers('push') ? fromBase64url(textField(this.client.relay.answer, 'push_key')) : undefined;
    if (key === undefined) throw noPush(link);
    const submit = (subscription: PushSubscription) => this.submit(subscription, record, link, signal);
    const existing = await this.registration.pushManager.getSubscription();
    const isForRelay = existing !== null && equal(new Uint8Array(existing.options.applicationServerKey ?? []), key);
    if (isForRelay && (await submit(existing).then(() => true, (err: unknown) => asError(err).code === 'expired' ? false : Promise.reject(err)))) return;
    await existing?.unsubscribe();
    const fresh = await this.registration.pushManager.subscribe({ userVisibleOnly: true, applicationServerKey: key }).catch((err: unknown) => {
      throw new SottoError('denied', `the browser could not subscribe at its push service (${asError(err).message}); check its settings, and leave private browsing`);
    });
    await submit(fresh).catch(async (err: unknown) => {
      if (asError(err).byRelay) await fresh.unsubscribe();
      throw err;
    });
  }

  private async submit(subscription: PushSubscription, { title, url, logs, muted }: PushRecord, link: LogLink, signal?: AbortSignal): Promise<void> {
    const { endpoint, keys } = subscription.toJSON();
    const fields = {
      device: await this.loadOrCreateDevice(), endpoint, p256dh: keys?.p256dh, auth: keys?.auth, title, url,
      logs: base64url(concat(...logs.map((log) => log.id))), muted: base64url(concat(...muted.map(keyBytes))),
    };
    await this.ask(link, 'put_push', fields, signal).catch((err: unknown) => {
      if (asError(err).code !== 'denied') throw err;
      throw new SottoError('denied', `the relay refuses this browser's push service (${asError(err).message.replace('denied: ', '')})`, true);
    });
    this.error = undefined;
  }
}
