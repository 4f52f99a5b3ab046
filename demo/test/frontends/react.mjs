// A React app in StrictMode, which runs each effect, ends it, and runs it again.

import { createElement as h, StrictMode, useEffect, useState } from 'react';
import { createRoot } from 'react-dom/client';
import { followChat, followConnection, followRoom, newClient, peer } from './parts.mjs';

function Panel({ id, texts, send }) {
  const button = h('button', { disabled: send === undefined, onClick: () => send(`${id} from ${window.name}`) }, 'Send');
  return h('section', { id }, button, texts.map((text, i) => h('p', { key: i }, text)));
}

function Letters({ client }) {
  const [texts, setTexts] = useState([]);
  useEffect(() => client.on('message', ({ text }) => setTexts((old) => [...old, text])), [client]);
  return h(Panel, { id: 'letter', texts, send: (text) => client.send(peer, text) });
}

function Followed({ id, client, follow, send }) {
  const [handle, setHandle] = useState();
  const [texts, setTexts] = useState([]);
  useEffect(() => follow(client, setHandle, (text) => setTexts((old) => [...old, text])), [client, follow]);
  return h(Panel, { id, texts, send: handle && ((text) => send(handle, text)) });
}

function App() {
  const [client, setClient] = useState();
  useEffect(() => {
    const made = newClient();
    const stop = followConnection(made, () => setClient(made));
    return () => {
      stop();
      void made.close();
    };
  }, []);
  return client && h('main', null,
    h(Letters, { client }),
    h(Followed, { id: 'room', client, follow: followRoom, send: (room, text) => room.send(text) }),
    h(Followed, { id: 'chat', client, follow: followChat, send: (chat, text) => chat.post(text) }));
}

createRoot(document.querySelector('div')).render(h(StrictMode, null, h(App)));
