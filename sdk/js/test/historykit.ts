// A relay that can be restarted, and a group on it.

import { cpSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { WebSocket as Socket } from 'ws';
import { type Client, type ClientOptions, type Group, Identity, type WebSocketClass } from '../src/index.js';
import { Disk } from './helpers.js';
import { freePort, idleClient, type Relay, scratch, startRelay, until } from './relay.js';

/** A member of the group. */
export interface Person {
  client: Client;
  group: Group;
  options: Partial<ClientOptions> & { identity: Identity };
  errors: Error[];
  /** Changes each frame that the relay sends. Undefined drops it. */
  tamper?(frame: Buffer): Buffer | undefined;
}

export class World {
  relay!: Relay;
  ann!: Person; // the owner
  bob!: Person;
  data = scratch(); // empty for a relay in memory
  private port = 0;
  private readonly identity = join(scratch(), 'identity');
  private readonly clients: Client[] = [];

  private constructor(private readonly args: string[]) {}

  static async start(t: TestContext, ...args: string[]): Promise<World> {
    return new World(args).populate(t);
  }

  /** Starts a relay without `--data`, on which each address has a share of the given size for its logs. */
  static async inMemory(t: TestContext, share: number): Promise<World> {
    return Object.assign(new World(['--limit', `store-bytes=${32 * share}`]), { data: '' }).populate(t);
  }

  private async populate(t: TestContext): Promise<World> {
    this.port = await freePort();
    await this.startRelay();
    t.after(async () => {
      await Promise.all(this.clients.map((c) => c.close()));
      await this.relay.stop('SIGKILL');
    });
    this.ann = await this.person();
    this.ann.group = await this.ann.client.createGroup();
    this.bob = await this.member();
    return this;
  }

  async startRelay(...args: string[]): Promise<void> {
    this.relay = await startRelay(['--log-level', 'error', '--identity', this.identity, ...(this.data ? ['--data', this.data] : []), ...this.args, ...args], this.port);
  }

  /** Kills the relay and starts it on a directory. Returns a copy of the old one. */
  async restart(data = this.data, ...args: string[]): Promise<string> {
    await this.relay.stop('SIGKILL');
    await until(() => this.clients.every((c) => !c.connected));
    const backup = scratch();
    cpSync(this.data, backup, { recursive: true, filter: (path) => !path.endsWith('.sock') });
    this.data = data;
    await this.startRelay(...args);
    return backup;
  }

  async person(options?: Person['options']): Promise<Person> {
    const p = { options: options ?? { identity: await Identity.generate(), storage: new Disk() }, errors: [] as Error[] } as Person;
    class Tampered extends Socket {
      override emit(name: string, ...args: unknown[]): boolean {
        if (name !== 'message' || p.tamper === undefined) return super.emit(name, ...args);
        const frame = p.tamper(Buffer.from(args[0] as ArrayBuffer));
        return frame === undefined || super.emit(name, new Uint8Array(frame).buffer, true);
      }
    }
    p.client = idleClient(this.relay, { acceptGroup: () => true, WebSocket: Tampered as unknown as WebSocketClass, ...p.options });
    this.clients.push(p.client);
    p.client.on('error', (err) => p.errors.push(err));
    await p.client.connect();
    p.group = p.client.groups[0]!;
    return p;
  }

  async member(): Promise<Person> {
    const p = await this.person();
    await this.ann.client.invite(this.ann.group, p.client.key);
    await until(() => p.client.groups[0]?.members.includes(p.client.key) === true);
    p.group = p.client.groups[0]!;
    return p;
  }
}
