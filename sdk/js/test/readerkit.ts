// Groups in which only admins write.

import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { type ClientOptions, Identity } from '../src/index.js';
import { Type } from '../src/wire/frame.js';
import { recorded, viewOf } from './groupsetup.js';
import { collect, Disk } from './helpers.js';
import type { Person } from './historykit.js';
import { freePort, idleClient, type Relay, scratch, startRelay, until } from './relay.js';

/** Matches the error of a reader's write. */
export const readOnly = { code: 'denied', detail: 'read-only' };

const writeTypes: number[] = [Type.append, Type.snapshot, Type.delete, Type.file];

/** Connects a client. `writes` counts the frames that it has sent to change a log, or about a file. */
export async function person(relay: Relay, given: Partial<ClientOptions> = {}): Promise<Person & { writes(): number }> {
  const { WebSocket, sent } = recorded();
  const options = { identity: await Identity.generate(), storage: new Disk(), ...given };
  const client = idleClient(relay, { acceptGroup: () => true, WebSocket, ...options });
  const errors = collect(client, 'error');
  await client.connect();
  const writes = () => sent.filter((f) => writeTypes.includes(f.type)).length;
  return { client, group: client.groups[0]!, options, errors, writes };
}

/** Returns the owner of a new, hosted group. */
export async function owner(relay: Relay, options?: Partial<ClientOptions>) {
  const p = await person(relay, options);
  p.group = await p.client.createGroup({ readOnly: true });
  await viewOf(p.client);
  return p;
}

export async function reader(relay: Relay, inviter: Pick<Person, 'client' | 'group'>, options?: Partial<ClientOptions>) {
  const p = await person(relay, options);
  await inviter.client.invite(inviter.group, p.client.key);
  p.group = p.client.group(inviter.group.name);
  await until(() => p.group.epoch > 0 && p.group.members.includes(p.client.key));
  return p;
}

export function setWriters({ client, group }: Person, ...writers: Pick<Person, 'client'>[]): Promise<void> {
  return client.setAdmins(group, writers.map((p) => p.client.key));
}

/** Makes a client's logs take it for a writer. */
export function skipOwnCheck({ client: { logPort } }: Person): void {
  const view = logPort.view.bind(logPort);
  logPort.view = async (...args) => ({ ...(await view(...args)), canWrite: () => true });
}

/** Starts a relay that `replace` exchanges for an empty one with the same key. */
export async function replaceableRelay(t: TestContext): Promise<Relay & { replace(): Promise<void> }> {
  const port = await freePort();
  const flags = ['--identity', join(scratch(), 'identity'), '--log-level', 'error'];
  let relay = await startRelay(flags, port);
  t.after(() => relay.stop('SIGKILL'));
  const replace = async () => {
    await relay.stop('SIGKILL');
    relay = await startRelay(flags, port);
  };
  return { ...relay, replace };
}
