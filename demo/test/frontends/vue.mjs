// A Vue app that keeps the client, its letters, a room and a chat in reactive state.

import { createApp, h, onUnmounted, reactive } from 'vue';
import { followChat, followConnection, followRoom, newClient, peer } from './parts.mjs';

function panel(id, texts, send) {
  const button = h('button', { disabled: send === undefined, onClick: () => send(`${id} from ${window.name}`) }, 'Send');
  return h('section', { id }, [button, ...texts.map((text) => h('p', text))]);
}

const textOf = ({ signal, text }) => (signal.aborted ? '' : text);

function setup() {
  const state = reactive({ client: newClient(), letters: [], room: undefined, said: [], chat: undefined, posts: [] });
  const stops = [
    state.client.on('message', (letter) => state.letters.push(letter)),
    followConnection(state.client),
    followRoom(state.client, (room) => (state.room = room), (text) => state.said.push(text)),
    followChat(state.client, (chat) => (state.chat = chat), (text) => state.posts.push(text)),
  ];
  onUnmounted(() => stops.forEach((stop) => stop()));
  return () => h('main', [
    panel('letter', state.letters.map(textOf), (text) => state.client.send(peer, text)),
    panel('room', state.said, state.room && ((text) => state.room.send(text))),
    panel('chat', state.posts, state.chat && ((text) => state.chat.post(text))),
  ]);
}

createApp({ setup }).mount('div');
