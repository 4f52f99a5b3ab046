// Rooms: site chat, for whoever comes. It is signed, so that nobody speaks for another,
// and not sealed, since anybody may listen.

import type { Client, JoinedRoom, Key, Room } from '../../../sdk/js/src/index.js';
import type { App } from '../app.js';
import { announce, button, h } from '../util/dom.js';
import { apartFromUser } from '../people/names.js';
import { checkLength, plainly } from '../util/problems.js';
import { cutName, messageOf, time } from '../util/text.js';
import { author } from './contact.js';
import { Position } from './position.js';
import { showProblem, showWaiting } from './problem.js';

const mostLines = 300;
const mostText = 2000;
const gapNote = 'Some messages may be missing here.';

export class RoomsView {
  readonly title = 'Rooms';
  readonly element: HTMLElement;
  private readonly name: HTMLInputElement;
  private readonly nick: HTMLInputElement;
  private readonly problem = h('p', { class: 'problem', role: 'alert' });
  private readonly place = h('div', { class: 'talk-place' });
  private talk: RoomTalk | undefined;
  private entering: AbortController | undefined;
  private turn = Promise.resolve(); // one room after the other

  constructor(private readonly app: App) {
    this.name = h('input', { id: 'room', required: true, value: 'lobby', maxlength: 64, autocomplete: 'off' });
    this.nick = h('input', { id: 'nick', autocomplete: 'nickname', maxlength: 40, value: localStorage.getItem('sotto-nick') ?? '' });
    const join = h('form', { class: 'card stack', submit: (e: Event) => this.join(e) },
      h('h2', {}, 'Enter a room'),
      h('label', { for: 'room' }, 'Room'), this.name,
      h('label', { for: 'nick' }, 'Nickname'), this.nick,
      h('p', { class: 'muted small' }, 'Anyone who knows a room’s name can enter it. Messages are signed but not encrypted, so the relay can read them.'),
      this.problem,
      h('button', { class: 'primary' }, 'Enter'),
    );
    this.element = h('div', { class: 'chats' }, h('div', { class: 'side stack' }, h('h1', {}, 'Rooms'), join), this.place);
    this.idle();
  }

  show(): void {
    this.talk?.position.toEnd();
  }

  private idle(): void {
    this.element.classList.remove('has-talk');
    this.place.replaceChildren(h('p', { class: 'muted hint' }, 'You are not in a room.'));
  }

  private join(e: Event): void {
    e.preventDefault();
    this.entering?.abort(); // of a room that was not the right one
    const { signal } = (this.entering = new AbortController());
    this.turn = this.turn.then(() => this.enter(this.name.value.trim(), signal));
  }

  private async enter(name: string, signal: AbortSignal): Promise<void> {
    if (signal.aborted) return;
    this.problem.textContent = '';
    if (this.app.link !== 'connected') {
      showWaiting(this.problem, 'There is no connection: you will enter the room once it is back.');
    }
    try {
      await this.leave();
      localStorage.setItem('sotto-nick', this.nick.value);
      const talk = new RoomTalk(this.app, cutName(this.nick.value), () => void this.leave());
      this.talk = talk;
      const room = await talk.join(name, signal);
      this.problem.textContent = '';
      this.place.replaceChildren(talk.element);
      this.element.classList.add('has-talk');
      talk.entered(room);
    } catch (err) {
      if (!signal.aborted) showProblem(this.problem, plainly(err));
    }
  }

  private async leave(): Promise<void> {
    const room = this.talk?.close();
    this.talk = undefined;
    this.idle();
    await room?.leave().catch((err: unknown) => this.app.log.add(messageOf(err), true));
    if (room !== undefined) announce(`You have left ${room.name}`);
  }
}

/** What is said in one room. */
class RoomTalk {
  readonly element: HTMLElement;
  readonly position: Position;
  private readonly title = h('h2', { class: 'grow clip', dir: 'auto' });
  private readonly count = h('span', { class: 'muted small', role: 'status' });
  private readonly list = h('ol');
  private readonly scroll = h('div', { class: 'messages', role: 'log', 'aria-label': 'Room messages', tabindex: 0 }, this.list);
  private readonly text: HTMLInputElement;
  private readonly problem = h('p', { class: 'problem', role: 'alert' });
  private readonly closed = new AbortController();
  private room: Room | undefined;
  private client: Client | undefined; // the client that has joined the room

  constructor(private readonly app: App, private readonly nick: string, leave: () => void) {
    this.text = h('input', {
      id: 'room-say', 'aria-label': 'Message the room', placeholder: 'Message the room', autocomplete: 'off',
    });
    const { signal } = this.closed;
    this.position = new Position(this.scroll, { list: () => [], seen: () => undefined }, signal);
    signal.addEventListener('abort', app.watch({ link: () => this.followClient() }));
    this.element = h('section', { class: 'talk card', 'aria-label': 'Room' },
      h('div', { class: 'talk-head' }, this.title, this.count, button('Leave', leave, { class: 'quiet' })),
      this.scroll, this.position.element,
      h('form', { class: 'composer', submit: (e: Event) => this.say(e) }, this.problem,
        h('div', { class: 'composer-row' }, this.text, h('button', { class: 'primary' }, 'Send'))),
    );
  }

  async join(name: string, signal: AbortSignal): Promise<JoinedRoom> {
    const { client } = this.app;
    this.client = client;
    const room = await client.join(name, (p) => this.heard(p.from, p.text), { clear: true, signal });
    this.room = room;
    room.on('members', (n) => (this.count.textContent = `${n} ${n === 1 ? 'member' : 'members'}`));
    this.closed.signal.addEventListener('abort', client.on('gap', (gap) => gap.room === name && this.markGap()));
    return room;
  }

  /** Returns the room, which the caller has to leave. */
  close(): Room | undefined {
    this.closed.abort();
    return this.room;
  }

  /** Joins again if the page has replaced its client, as when the user takes the recovery key. */
  private followClient(): void {
    if (this.room === undefined || this.client === this.app.client || this.app.link !== 'connected') return;
    const { signal } = this.closed;
    this.join(this.room.name, signal).then(() => this.markGap(), (err: unknown) => showProblem(this.problem, plainly(err)));
  }

  private markGap(): void {
    if (this.list.lastElementChild?.textContent !== gapNote) this.note(gapNote);
  }

  entered(room: JoinedRoom): void {
    this.title.textContent = room.name;
    const others = room.members - 1;
    this.note(others === 0 ? 'You are the first here.' : `${others} ${others === 1 ? 'other is' : 'others are'} here.`);
    this.text.focus();
  }

  /** Takes what somebody has said. */
  private heard(from: Key, text: string): void {
    let said: { name?: unknown; text?: unknown };
    try {
      said = JSON.parse(text) as typeof said;
    } catch {
      said = { text };
    }
    if (typeof said?.text !== 'string') return;
    this.line(from, typeof said.name === 'string' ? cutName(said.name) : '', said.text.slice(0, mostText));
  }

  private async say(e: Event): Promise<void> {
    e.preventDefault();
    const text = this.text.value.trim();
    if (text === '' || this.room === undefined) return;
    let state: HTMLElement | undefined;
    try {
      checkLength(text, mostText, 'Split it.');
      this.text.value = '';
      state = this.line(this.app.key, this.nick, text, 'waiting for the relay…');
      this.position.toEnd();
      await this.room.send(JSON.stringify({ name: this.nick, text }));
      state.textContent = time(Date.now());
      this.problem.textContent = '';
    } catch (err) {
      if (state !== undefined) state.textContent = 'failed';
      this.text.value ||= text;
      showProblem(this.problem, plainly(err));
    }
  }

  /** Shows a line, and returns what says when it was said. */
  private line(from: Key, name: string, text: string, at = time(Date.now())): HTMLElement {
    const mine = from === this.app.key;
    const state = h('p', { class: 'meta' }, at);
    const bubble = h('div', { class: 'bubble' }, h('p', { class: 'author' }, author(from, apartFromUser(name, this.nick), mine)),
      h('div', { class: 'bubble-line' }, h('p', { class: 'said' }, text), state));
    this.append(h('li', { class: mine ? 'mine' : 'theirs' }, bubble));
    return state;
  }

  private note(text: string): void {
    this.append(h('li', { class: 'note small muted' }, text));
  }

  private append(li: HTMLElement): void {
    this.position.look();
    this.list.append(li);
    while (this.list.children.length > mostLines) this.list.firstElementChild!.remove();
    if (this.position.atEnd) this.position.toEnd();
  }
}
