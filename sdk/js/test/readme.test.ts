import 'fake-indexeddb/auto';
import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { after, before, test, type TestContext } from 'node:test';
import { fileURLToPath } from 'node:url';
import { WebSocket } from 'ws';
import { Client, type ClientOptions, deadLetters, deleteDead, Identity, revive, type WebSocketClass } from '../src/index.js';
import { allow, parse, Service } from '../src/service/index.js';
import { newClient, type Relay, scratch, startRelay, until } from './relay.js';

const sdk = new URL('../../', import.meta.url);
let relay: Relay;

before(async () => {
  relay = await startRelay(['--data', scratch()]);
});

after(() => relay.stop());

test('the quick start has less than 30 lines, and does what it says', async () => {
  const readme = readFileSync(new URL('README.md', sdk), 'utf8');
  const code = /## Quick start\n+```js\n([^]*?)```/.exec(readme)![1]!;
  assert.ok(code.split('\n').length < 30);
  // The package is not installed here, and its relay is ours. A page would go on.
  const program = code
    .replace("'@sotto-relay/client'", "'../src/index.js'")
    .replace('wss://relay.example', relay.url) + '\nexport { client };\n';
  const dir = mkdtempSync(fileURLToPath(new URL('build/quickstart-', sdk)));
  const said: string[] = [];
  const log = console.log;
  console.log = (...words: unknown[]) => said.push(words.map((w) => (typeof w === 'string' ? w : JSON.stringify(w))).join(' '));
  try {
    Object.assign(globalThis, { WebSocket });
    writeFileSync(`${dir}/main.mjs`, program);
    const { client } = (await import(`${dir}/main.mjs`)) as { client: { key: string; close(): Promise<void> } };
    await client.close();
    assert.deepEqual(said, [
      `write to me: ${client.key}`, `${client.key} says hello`, `${client.key} says {"move":3}`, 'offline: closed',
    ]);
  } finally {
    console.log = log;
    rmSync(dir, { recursive: true });
  }
});

/** Runs the first example of a page, or of `page#Heading`, with the given variables, and returns what it has logged. */
async function runExample(t: TestContext, place: string, variables: Record<string, unknown>): Promise<string[]> {
  const [page, heading] = place.split('#');
  const markdown = readFileSync(new URL(`docs/${page}.md`, sdk), 'utf8');
  const section = heading === undefined ? markdown : markdown.split(`## ${heading}\n`)[1]!;
  const code = /```js\n([^]*?)```/.exec(section)![1]!;
  const [imports, ...body] = code.replace(/'@sotto-relay\/client\/(\w+)'/, "'../src/$1/index.js'").split('\n');
  const dir = mkdtempSync(fileURLToPath(new URL('build/example-', sdk)));
  t.after(() => rmSync(dir, { recursive: true }));
  writeFileSync(`${dir}/main.mjs`, `${imports}\nexport default async ({ console, ${Object.keys(variables).join()} }) => {${body.join('\n')}};`);
  const said: string[] = [];
  const note = (text: string) => said.push(text);
  await (await import(`${dir}/main.mjs`)).default({ ...variables, console: { log: note, error: note } });
  return said;
}

test('the example of channels does what it says', async (t) => {
  const client = await newClient(relay);
  t.after(() => client.close());
  assert.deepEqual(await runExample(t, 'channels', { client, friend: client.key }), ['HELLO', 'e2e4']);
});

test('the example of several devices does what it says', async (t) => {
  const [client, friend] = [await newClient(relay, { sharedIdentity: true }), await newClient(relay)];
  t.after(() => Promise.all([client.close(), friend.close()]));
  const said = await runExample(t, 'devices#Shared settings and logs', { client });
  await friend.send(client.key, 'hello', { until: 'read' });
  await until(() => said.length === 2);
  assert.deepEqual(said, ['dark', 'hello']);
});

test('the example of pairing does what it says', async (t) => {
  const [ann, ben] = [await newClient(relay), await newClient(relay)];
  t.after(() => Promise.all([ann.close(), ben.close()]));
  assert.match((await runExample(t, 'pairing', { ann, ben })).join(), new RegExp(`^\\d{4}-[a-z]+-[a-z]+,${ann.key},hello$`));
});

test('the example of linking a device does what it says', async (t) => {
  const client = await newClient(relay, { identity: await Identity.generate({ extractable: true }) });
  const temporary = await newClient(relay);
  t.after(() => Promise.all([client.close(), temporary.close()]));
  const said = await runExample(t, 'devices', { client, temporary, askUser: () => true, store: async () => undefined });
  assert.equal(said[1], client.key);
});

test('the example of invitation links does what it says', async (t) => {
  const [ann, ben] = [await newClient(relay), await newClient(relay)];
  t.after(() => Promise.all([ann.close(), ben.close()]));
  assert.deepEqual(await runExample(t, 'groups#Invitation links', { ann, ben }), [`joined Team of ${ann.key}`]);
});

test('the example of chats does what it says', async (t) => {
  const client = await newClient(relay);
  t.after(() => client.close());
  assert.deepEqual(await runExample(t, 'chat', { client, group: await client.createGroup() }), ['Ann: hello', 'Ann: bye']);
});

test('the shared list with a viewer has at most 60 lines, and does what it says', async (t) => {
  const code = /```js\n([^]*?)```/.exec(readFileSync(new URL('docs/documents.md', sdk), 'utf8'))![1]!;
  assert.ok(code.split('\n').length <= 60);
  const program = code.replaceAll(/'@sotto-relay\/client(.*)'/g, "'../src$1/index.js'").replace('ws://127.0.0.1:8080', relay.url);
  const dir = mkdtempSync(fileURLToPath(new URL('build/list-', sdk)));
  t.after(() => rmSync(dir, { recursive: true }));
  writeFileSync(`${dir}/main.mjs`, program);
  Object.assign(globalThis, { WebSocket });
  const log = t.mock.method(console, 'log', () => undefined);
  await import(`${dir}/main.mjs`);
  assert.deepEqual(log.mock.calls.map((call) => call.arguments), [['milk,eggs', true]]);
});

test('the example of stored files does what it says', async (t) => {
  const client = await newClient(relay);
  t.after(() => client.close());
  const [photo, img] = [new File(['pixels'], 'cat.png', { type: 'image/png' }), { src: '' }];
  assert.deepEqual(await runExample(t, 'files', { client, photo, img }), ['cat.png has 6 bytes']);
  assert.equal(await (await fetch(img.src)).text(), 'pixels');
});

test('the examples of jobs do what they say', async (t) => {
  const [producer, identity] = [await newClient(relay), await Identity.generate()];
  t.after(() => producer.close());
  class Closing extends Client {
    constructor(options: ClientOptions) {
      super({ ...options, WebSocket: WebSocket as unknown as WebSocketClass });
      t.after(() => this.close());
    }
  }
  const blocks = [...readFileSync(new URL('docs/jobs.md', sdk), 'utf8').matchAll(/```js\n([^]*?)```/g)];
  const [shipped, said]: [unknown[], unknown[][]] = [[], []];
  const scope = {
    Client: Closing, deadLetters, deleteDead, revive, allow, parse, Service, url: relay.url, identity, producer, traceparent: '00',
    orders: ['1', '1', '2'], ship: (order: string) => void shipped.push(Number(order)),
    console: { log: (...words: unknown[]) => said.push(words) },
  };
  const run = async (n: number): Promise<void> => {
    const module = `export default async ({ ${Object.keys(scope)} }) => {${blocks[n]![1]!.replace(/^import .*/gm, '')}};`;
    await (await import(`data:text/javascript,${encodeURIComponent(module)}`)).default(scope);
  };
  await run(0);
  await until(() => shipped.length >= 2);
  assert.deepEqual(shipped.toSorted(), [1, 2]);
  assert.deepEqual(said.splice(0), [[12]]);

  const warned = t.mock.method(console, 'warn', () => undefined);
  await producer.send(identity.key, 'signed', { protection: 'signed' });
  await until(() => warned.mock.callCount() > 0);
  for (let tries = 0; tries < 20 && said.length === 0; tries++) await run(1); // the relay may not have buried it yet
  assert.deepEqual(said, [[producer.key, 'not-sealed', undefined]]);
});

test('the examples of the guides on logs and documents do what they say', async (t) => {
  const guides = ['logs', 'documents'].map((page) => readFileSync(new URL(`../../docs/${page}.md`, sdk), 'utf8')).join('');
  const code = [...guides.matchAll(/```js\n([^]*?)```/g)].map((block) => block[1]).join('');
  const lines = code.replaceAll(/'@sotto-relay\/client\/(\w+)'/g, "'../src/$1/index.js'").split('\n');
  const [imports, body] = [true, false].map((isImport) => lines.filter((line) => line.startsWith('import ') === isImport).join('\n'));
  const dir = mkdtempSync(fileURLToPath(new URL('build/history-', sdk)));
  const [client, friend] = [await newClient(relay), await newClient(relay)];
  t.after(() => Promise.all([client.close(), friend.close()]));
  t.after(() => rmSync(dir, { recursive: true }));
  writeFileSync(`${dir}/main.mjs`, `${imports}\nexport default async (client, friend, console, photo, img) => {${body}};`);
  const said: string[] = [];
  const note = (...words: string[]) => said.push(words.join(' '));
  const [photo, img] = [new Blob(['pixels']), { src: '' }];
  for (let run = 0; run < 2; run++) await (await import(`${dir}/main.mjs`)).default(client, friend.key, { log: note, error: note }, photo, img);
  assert.equal(await (await fetch(img.src)).text(), 'pixels');
  assert.deepEqual(said, [`${client.key} hi, all`, 'milk', `${client.key} hi, all`, `${client.key} hi, all`, 'milkmilk']);
});
