// A client without storage uses its identity's groups from its first moment, here at a private relay.

import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, afterEach, test } from 'node:test';
import { openLog } from '../src/history/index.js';
import { type ClientOptions, Identity } from '../src/index.js';
import { Links, passOf } from '../src/links/index.js';
import { closeClients, idleClient, scratch, startRelay, until } from './relay.js';

const token = 'Qm7vXk2pLr9sTz4wNc8dHf3jYb6gUa5e';
const tokens = join(scratch(), 'tokens');
writeFileSync(tokens, token, { mode: 0o600 });
const relay = await startRelay(['--tokens', tokens, '--guests', '--limit', 'brep-connect-rate=1000']);
afterEach(closeClients);
after(() => relay.stop());

/** Starts a client, and does not wait for its login. */
function start(identity: Identity, options: Partial<ClientOptions>) {
  const client = idleClient(relay, { identity, token, ...options });
  const links = new Links(client);
  client.connect().catch(() => undefined);
  return { client, links };
}

async function owner() {
  const identity = await Identity.generate();
  const { client, links } = start(identity, { sharedIdentity: true });
  await client.connect();
  const group = await client.createGroup();
  await openLog(client, group, 'chat');
  return { identity, client, links, group };
}

for (const role of [{ sharedIdentity: true }, { secondary: true }]) {
  const [name] = Object.keys(role);

  test(`a replica uses its group at once: ${name}`, async () => {
    const ann = await owner();
    const replica = () => {
      const { client } = start(ann.identity, role);
      const group = client.group(ann.group.name);
      return { client, group, topics: client.topics(group, 'blinded') };
    };
    const heard: string[] = [];
    await replica().topics.subscribe('news', (p) => heard.push(p.text));
    await replica().topics.publish('news', 'first');
    await replica().topics.join('hall', (p) => heard.push(p.text));
    await (await ann.client.topics(ann.group).join('hall', () => undefined)).send('second');
    await until(() => heard.length === 2);
    const { client, group } = replica();
    await client.invite(group, (await Identity.generate()).key);
  });

  test(`a replica does not bring back a group that has ended: ${name}`, async () => {
    const ann = await owner();
    await ann.client.leaveGroup(ann.group);
    const { client } = start(ann.identity, role);
    await assert.rejects(client.topics(client.group(ann.group.name)).publish('news', 'first'), { code: 'unknown-key' });
  });

  test(`a member starts with a link that has ended: ${name}`, async (t) => {
    const ann = await owner();
    const link = await ann.links.create(ann.group);
    const identity = await Identity.generate();
    const run = async (who: Identity, options: Partial<ClientOptions>, isLate = false) => {
      const { client, links } = start(who, { token: passOf(link), ...options });
      if (isLate) t.mock.method(client.groupKeys.login, 'now', () => link.expires.getTime() + 1000);
      const request = await links.join(link, { name: 'Bot' });
      assert.notEqual((await request.wait(AbortSignal.timeout(30_000))).epoch, 0);
      await client.close();
    };
    await run(identity, {});
    await run(identity, role, true);
    await run(identity, role); // the link is used up
    await ann.links.revoke(ann.group, link.id);
    await run(identity, role);
    await assert.rejects(run(await Identity.generate(), { ...role, token }, true), { reason: 'expired' });
  });
}
