// A Go client with one group, whose program is in internal/test/testdata/sdk/peer.

import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { setTimeout as wait } from 'node:timers/promises';
import { fromUTF8 } from '../src/util/bytes.js';
import { Channels } from '../src/channel/index.js';
import type { Client } from '../src/index.js';
import { newClient, type Relay, startPeer } from './relay.js';

export async function goClient(t: TestContext, program: string, relay: Relay, ...seed: string[]) {
  const caller = await newClient(relay);
  const channels = new Channels(caller, { dialWait: 60_000 });
  const { key, stop } = await startPeer(program, relay, caller.key, ...seed);
  t.after(stop);
  const call = async (command: string) => fromUTF8(await channels.call(key, 'calls', command))!;
  const run = (command: string) => call(`group ${command}`);
  /** Waits until it has the same group as a client, or none. */
  const agreeWith = async (client?: Client) => {
    const wanted = (g = client?.groups[0]) => (g ? `epoch ${g.epoch}, ${g.members.length} members, admins [${g.admins.join(' ')}]` : client ? '' : 'none');
    for (let n = 0; n < 1000 && (await run('show')) !== wanted(); n++) await wait(20);
    assert.equal(await run('show'), wanted());
  };
  return { key, call, run, agreeWith };
}
