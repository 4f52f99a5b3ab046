// A stand-in for a browser whose service worker may connect.

import { WebSocket as Socket } from 'ws';
import {
  type Client, type ClientOptions, type Identity, loadOrCreateIdentity, saveIdentity, type WebSocketClass,
} from '../src/index.js';
import { Links } from '../src/links/index.js';
import { type ConnectOptions, connectWhenNeeded, enablePush, handlePush } from '../src/push/index.js';
import { Disk } from './helpers.js';
import { fakeRegistration, type Shown } from './pushkit.js';
import type { PushService } from './pushservice.js';
import { idleClient, type Relay, until } from './relay.js';

export interface PushWorld {
  relay: Relay;
  service: PushService;
  token: string;
}

/** A browser with a page that can be opened and closed, and a worker that handles the service's pushes. */
export class Browser {
  readonly storage = new Disk();
  readonly shown: string[] = [];
  /** How many sockets the worker has opened. */
  connections = 0;
  /** The relay's URL, as the worker has it. */
  url: string;
  /** Sees each frame that the worker sends. If it returns false, the frame is lost. */
  onSend: (frame: Uint8Array) => boolean = () => true;
  key = '';
  private readonly manager = fakeRegistration((key) => this.world.service.subscribe(key));
  private readonly listeners = new Map<string, (event: object) => void>();

  private constructor(private readonly world: PushWorld) {
    this.url = world.relay.url;
  }

  static async start(world: PushWorld, options: Partial<ConnectOptions> = {}, identity?: Identity): Promise<Browser> {
    const browser = new Browser(world);
    if (identity !== undefined) await saveIdentity(browser.storage, identity);
    browser.key = (await loadOrCreateIdentity(browser.storage)).key;
    browser.install(options);
    return browser;
  }

  get registration(): ServiceWorkerRegistration {
    return this.manager.registration;
  }

  async page(options: Partial<ClientOptions> = {}): Promise<Client> {
    const { relay, token } = this.world;
    return idleClient(relay, { storage: this.storage, identity: await loadOrCreateIdentity(this.storage), token, ...options });
  }

  /** Opens the page, turns notifications on, calls f, and closes the page. */
  async enable(f?: (page: Client, links: Links) => Promise<unknown>): Promise<void> {
    const page = await this.page();
    const links = new Links(page);
    await page.connect();
    await enablePush(page, this.registration);
    await f?.(page, links);
    await page.close();
  }

  /** Waits for the next push to this browser, from any key or the given one, and returns its plaintext. */
  async nextPush(from = ''): Promise<string> {
    const find = () => this.world.service.pushes.findIndex(({ endpoint, plaintext }) =>
      endpoint === this.manager.endpoint() && plaintext.includes(`"from":"${from}`));
    await until(() => find() >= 0);
    return this.world.service.pushes.splice(find(), 1)[0]!.plaintext;
  }

  /** Hands pushes to the worker at once, by default the next one, and returns what it has shown when it is done. */
  async notified(...plaintexts: string[]): Promise<string[]> {
    if (plaintexts.length === 0) plaintexts.push(await this.nextPush());
    await Promise.all(plaintexts.map((text) => this.fire('push', { data: { json: () => JSON.parse(text) } })));
    return this.shown.splice(0);
  }

  /** Has the push service drop the subscription, and returns what the worker has shown when it is done. */
  async dropSubscription(): Promise<string[]> {
    const endpoint = this.manager.endpoint();
    if (endpoint !== undefined) this.world.service.expire(endpoint);
    await (await this.registration.pushManager.getSubscription())?.unsubscribe();
    await this.fire('pushsubscriptionchange', {});
    return this.shown.splice(0);
  }

  private async fire(type: string, event: object): Promise<void> {
    const work: Promise<unknown>[] = [];
    this.listeners.get(type)!({ ...event, waitUntil: (p: Promise<unknown>) => work.push(p) });
    for (const p of work) await p;
  }

  /** Replaces the worker. */
  install(options: Partial<ConnectOptions>, sdk = { handlePush, connectWhenNeeded }): void {
    const count = () => this.connections++;
    const passes = (frame: Uint8Array) => this.onSend(frame);
    class Counted extends Socket {
      constructor(url: string) {
        super(url);
        count();
      }

      override send(frame: Uint8Array): void {
        if (passes(frame)) super.send(frame);
      }
    }
    const showNotification = async (title: string, { body }: Shown) => void this.shown.push(body ? `${title}: ${body}` : title);
    const registration = Object.assign(this.registration, { showNotification });
    const globals = globalThis as unknown as Record<string, unknown>;
    globals.addEventListener = (type: string, listener: (event: object) => void) => this.listeners.set(type, (event) => {
      globals.registration = registration;
      listener(event);
    });
    sdk.handlePush({
      storage: this.storage,
      show: (m) => ({ title: m.kind === 'joinRequest' && m.admitted ? 'joined' : m.kind, body: m.text }),
      connect: sdk.connectWhenNeeded({
        url: async () => this.url, token: () => this.world.token, WebSocket: Counted as unknown as WebSocketClass,
        logs: () => ['chat'], ...options,
      }),
    });
    delete globals.addEventListener; // or clients would take Node for a browser
  }
}
