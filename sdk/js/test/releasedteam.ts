// A hosted group whose members are clients in Go and in TypeScript, of any version. It checks only what applications see.

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { TestContext } from 'node:test';
import { setTimeout as wait } from 'node:timers/promises';
import { type Group, Identity } from '../src/index.js';
import type { FullSDK } from './bundle.js';
import { Disk } from './helpers.js';
import { freePort, type Relay, scratch, startRelay, until, WebSocket } from './relay.js';

/** Runs a command of the Go program hostedpeer (internal/test/compat), and rejects if that fails. */
type Run = (command: string, ...args: string[]) => Promise<string>;

/** A language and a version. */
export interface Kind {
  name: string;
  /** Logs in a client with the identity of that number. */
  start(t: TestContext, relay: Relay, number: string): Promise<Run>;
}

interface Member {
  name: string;
  number: string;
  key: string;
  run: Run;
}

const seedOf = (number: string) => new Uint8Array(32).fill(Number(number));
const keyOf = async (number: string) => (await Identity.fromSeed(seedOf(number))).key;

export function goKind(name: string, program: string): Kind {
  const start = async (t: TestContext, relay: Relay, number: string): Promise<Run> => {
    const address = new URL(relay.urls.find((url) => url.startsWith('tcp:'))!).host;
    const child = spawn(program, [address, number], { stdio: ['pipe', 'pipe', 'inherit'] });
    t.after(() => child.kill('SIGKILL'));
    const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
    const answer = async () => {
      const { done, value } = await lines.next();
      if (done) throw new Error('the program has ended');
      if (value.startsWith('error:')) throw new Error(value);
      return value;
    };
    await answer();
    return (...words) => {
      child.stdin.write(`${words.join(' ')}\n`);
      return answer();
    };
  };
  return { name, start };
}

export function typeScriptKind(name: string, sdk: FullSDK): Kind {
  const start = async (t: TestContext, relay: Relay, number: string): Promise<Run> => {
    const client = new sdk.Client({
      url: relay.url, WebSocket, identity: await sdk.Identity.fromSeed(seedOf(number)), storage: new Disk(),
      acceptGroup: () => true, backoff: { min: 20, max: 200 },
    });
    t.after(() => client.close());
    client.on('error', (err) => {
      const isRemoval = err instanceof sdk.SottoError && err.code === 'not-in-room';
      if (!isRemoval) t.diagnostic(`${name}: ${err.message}`);
    });
    await client.connect();

    let group: Group;
    let unsubscribe: (() => Promise<void>) | undefined;
    const heard: string[] = [];
    const openLog = () => sdk.openLog(client, group, 'notes', { signal: AbortSignal.timeout(30_000) });
    const commands: Record<string, (...args: string[]) => unknown> = {
      async create() {
        group = await client.createGroup();
        return group.id;
      },
      async open(owner, id) {
        const groupName = `${await keyOf(owner)}/${id}`;
        await until(() => client.groups.some((g) => g.name === groupName));
        group = client.group(groupName);
      },
      add: async (other) => client.invite(group, await keyOf(other)),
      remove: async (other) => client.expel(group, await keyOf(other)),
      admins: async (other) => client.setAdmins(group, [await keyOf(other)]),
      epoch: () => group.epoch,
      removed: () => client.groups.length === 0,
      members: () => group.members.toSorted().join(' '),
      async subscribe() {
        await unsubscribe?.();
        unsubscribe = await client.subscribe('talk', (p) => heard.push(p.text), { group, names: 'blinded' });
      },
      publish: (word) => client.publish('talk', word, { group, names: 'blinded' }),
      async next() {
        await until(() => heard.length > 0);
        return heard.shift();
      },
      append: async (word) => (await openLog()).append(word, AbortSignal.timeout(30_000)),
      async read() {
        const words: string[] = [];
        for await (const entry of (await openLog()).read(undefined, AbortSignal.timeout(30_000))) {
          words.push(...entry.texts);
          if (entry.caughtUp) break;
        }
        return words.join(' ');
      },
    };
    return async (command, ...args) => String((await commands[command]!(...args)) ?? '');
  };
  return { name, start };
}

/** Repeats a command until its answer is the wanted one. */
async function awaitAnswer(member: Member, command: string, wanted: string): Promise<void> {
  const deadline = Date.now() + 90_000; // clients repeat a request for a key after a minute
  for (;;) {
    const answer = await member.run(command).catch(String);
    if (answer === wanted) return;
    if (Date.now() > deadline) assert.fail(`${member.name} answers ${command} with "${answer}" instead of "${wanted}"`);
    await wait(10);
  }
}

export class Team {
  private relay!: Relay;
  private ports!: { ws: number; tcp: number };
  private data = scratch();
  private readonly identity = join(scratch(), 'identity');

  private id = '';
  private owner!: Member;
  private admin!: Member;
  private regulars: Member[] = []; // plain members who stay
  private guests: Member[] = []; // plain members who are replaced by each change
  private readonly removed: Member[] = [];
  private entries: string[] = []; // what the log should have
  private started = 0;
  private words = 0;

  /** Without a program, the relay is that of the working tree. */
  constructor(private readonly t: TestContext, private readonly kinds: Kind[], private readonly program?: string) {}

  /** Takes the group through changes by its owner and its admin, before and after the relay is restored. */
  async run(owner: Kind, admin: Kind): Promise<void> {
    this.ports = { ws: await freePort(), tcp: await freePort() };
    await this.startRelay();
    this.t.after(() => this.relay.stop('SIGKILL'));
    this.owner = await this.launch(owner);
    this.id = await this.owner.run('create');
    this.admin = (await this.add(this.owner, [admin]))[0]!;
    this.regulars = await this.add(this.owner, this.kinds);
    await this.owner.run('admins', this.admin.number);
    await this.replaceGuests(this.owner);

    await this.relay.stop('SIGKILL'); // what it has confirmed is durable
    const backup = scratch();
    cpSync(this.data, backup, { recursive: true, filter: (path) => !path.endsWith('.sock') });
    const savedEntries = [...this.entries];
    await this.startRelay();
    await this.replaceGuests(this.admin);

    // The backup lists the removed guests, and lacks the present ones.
    await this.relay.stop('SIGKILL');
    this.data = backup;
    this.entries = savedEntries;
    await this.startRelay();
    await this.check(this.owner);
    await this.replaceGuests(this.owner);
    await this.replaceGuests(this.admin);
  }

  private async startRelay(): Promise<void> {
    const flags = [
      '--listen', `tcp://127.0.0.1:${this.ports.tcp}?dialect=brep`, '--data', this.data, '--identity', this.identity,
      '--limits', 'off', '--log-level', 'error',
    ];
    this.relay = await startRelay(flags, this.ports.ws, this.program);
  }

  private async launch(kind: Kind): Promise<Member> {
    const number = String(++this.started);
    const name = `client ${number} (${kind.name})`;
    const run = await kind.start(this.t, this.relay, number);
    const runNamed: Run = (...words) => run(...words).catch((cause: unknown) => {
      throw new Error(`${name}: ${words.join(' ')}: ${String(cause)}`, { cause });
    });
    return { name, number, key: await keyOf(number), run: runNamed };
  }

  private async add(by: Member, kinds: Kind[]): Promise<Member[]> {
    const added: Member[] = [];
    for (const kind of kinds) {
      const member = await this.launch(kind);
      await by.run('add', member.number);
      await member.run('open', this.owner.number, this.id);
      added.push(member);
    }
    return added;
  }

  /** Lets the owner or the admin add a member of each kind, and remove one of each. */
  private async replaceGuests(by: Member): Promise<void> {
    const former = this.guests;
    this.guests = await this.add(by, this.kinds);
    for (const member of former) await by.run('remove', member.number);
    this.removed.push(...former);
    await this.check(by);
  }

  /**
   * Waits until all members agree with one of them. Each must then get what each publishes and appends, and those who
   * were removed must be shut out.
   */
  private async check(informed: Member): Promise<void> {
    const all = [this.owner, this.admin, ...this.regulars, ...this.guests];
    const listed = all.slice(1).map((m) => m.key).toSorted().join(' ');
    await awaitAnswer(informed, 'members', listed);
    await awaitAnswer(informed, 'read', this.entries.join(' '));
    for (const member of all) {
      await awaitAnswer(member, 'members', listed);
      await awaitAnswer(member, 'epoch', await informed.run('epoch')); // before it opens the log, which would fetch the key
      await awaitAnswer(member, 'read', this.entries.join(' '));
      await member.run('subscribe');
    }
    for (const writer of all) {
      const word = `word-${++this.words}`;
      await writer.run('publish', word);
      await writer.run('append', word);
      this.entries.push(word);
      for (const member of all) assert.equal(await member.run('next'), word, member.name);
    }
    for (const member of this.removed) {
      await awaitAnswer(member, 'removed', 'true');
      for (const command of ['subscribe', 'publish', 'append', 'read']) {
        await assert.rejects(member.run(command, 'intruder'), `${member.name} was removed, but can ${command}`);
      }
    }
    for (const member of all) {
      assert.equal(await member.run('read'), this.entries.join(' '), member.name);
      assert.equal(await member.run('members'), listed, member.name);
    }
  }
}
