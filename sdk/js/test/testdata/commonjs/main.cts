// A CommonJS program in which two members share a document. install.test.ts compiles it against the installed package.

import { Client, type Group, Identity, SottoError, type WebSocketClass } from '@sotto-relay/client';
import { SottoProvider } from '@sotto-relay/client/yjs';
import { Awareness } from 'y-protocols/awareness';
import * as Y from 'yjs';

async function until(holds: () => boolean): Promise<void> {
  for (let n = 0; n < 3000 && !holds(); n++) await new Promise((resolve) => setTimeout(resolve, 10));
}

function open(client: Client, group: Group, name: string): SottoProvider {
  const provider = new SottoProvider(client, group, 'notes', new Y.Doc());
  provider.doc.getText(name).insert(0, `from ${name}`);
  provider.awareness.setLocalState({ name });
  return provider;
}

export async function main(url: string, WebSocket: WebSocketClass): Promise<void> {
  const newClient = async (): Promise<Client> => new Client({ url, WebSocket, identity: await Identity.generate(), acceptGroup: () => true });
  const clients = [await newClient(), await newClient()];
  await Promise.all(clients.map((client) => client.connect()));
  const group = await clients[0].createGroup();
  await clients[0].invite(group, clients[1].key);
  await until(() => clients[1].groups.length > 0);

  const [ann, bob] = [open(clients[0], group, 'Ann'), open(clients[1], clients[1].groups[0], 'Bob')];
  const texts = (): string[] => [ann.doc.getText('Bob').toString(), bob.doc.getText('Ann').toString()];
  const cursors = (): unknown[] => [ann.awareness.getStates().get(bob.doc.clientID)?.name, bob.awareness.getStates().get(ann.doc.clientID)?.name];
  await until(() => [...texts(), ...cursors()].every(Boolean));

  let sameError = false;
  try {
    // @ts-expect-error The declarations must be found, and not be `any`.
    new SottoProvider(clients[0], group, 'notes', 'not a document').destroy();
  } catch (err) {
    sameError = err instanceof SottoError;
  }
  console.log(JSON.stringify({ texts: texts(), cursors: cursors(), sameAwareness: ann.awareness instanceof Awareness, sameError }));
  for (const provider of [ann, bob]) provider.destroy();
  await Promise.all(clients.map((client) => client.close()));
}
