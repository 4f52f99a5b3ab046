// What the React app and the Vue app share. Each `follow` function starts something, and returns a function that ends it.

import { openChat } from '../../../sdk/js/src/chat/index.js';
import { Client, IndexedDBStorage, loadOrCreateIdentity } from '../../../sdk/js/src/index.js';

const query = new URLSearchParams(location.search);
const storage = new IndexedDBStorage();
const identity = await loadOrCreateIdentity(storage);

export const peer = query.get('peer');

export function newClient() {
  return new Client({ url: query.get('relay'), storage, identity });
}

function abortable(start) {
  const stop = new AbortController();
  start(stop.signal).catch((err) => stop.signal.aborted || reportError(err));
  return () => stop.abort();
}

export function followConnection(client, onConnected) {
  return abortable((signal) => client.connect(signal).then(onConnected));
}

export function followRoom(client, onRoom, onText) {
  return abortable(async (signal) => {
    const room = await client.join(query.get('group'), ({ text }) => onText(text), { clear: true, signal });
    signal.addEventListener('abort', () => room.leave().catch(reportError));
    onRoom(room);
  });
}

export function followChat(client, onChat, onText) {
  return abortable(async (signal) => {
    const chat = await openChat(client, client.group(query.get('group')), { signal });
    onChat(chat);
    for await (const { text } of chat.read('', signal)) onText(text);
  });
}
