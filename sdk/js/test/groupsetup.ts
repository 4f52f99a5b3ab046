// Groups and unreliable connections, for the tests of groups.

import { WebSocket as Socket } from 'ws';
import { fromUTF8, hex, utf8 } from '../src/util/bytes.js';
import type { Client, ClientOptions, Group, WebSocketClass } from '../src/index.js';
import type { RosterView } from '../src/logport.js';
import { decodeFrame, encodeFrame, type Frame, Type } from '../src/wire/frame.js';
import { newClient, type Relay, until } from './relay.js';

/** Returns a new group with a member for each set of options, once they all know the roster. */
export async function groupOf(relay: Relay, ...options: Partial<ClientOptions>[]): Promise<{ owner: Client; group: Group; members: Client[] }> {
  const owner = await newClient(relay);
  const group = await owner.createGroup();
  return { owner, group, members: await addMembers(relay, owner, ...options) };
}

/** Invites new clients to the first group of another one. */
export async function addMembers(relay: Relay, inviter: Client, ...options: Partial<ClientOptions>[]): Promise<Client[]> {
  const group = inviter.groups[0]!;
  const members = await Promise.all(options.map((o) => newClient(relay, { acceptGroup: () => true, ...o })));
  for (const member of members) await inviter.invite(group, member.key);
  await until(() => members.every((m) => m.groups[0]?.members.length === group.members.length));
  return members;
}

/** Returns a WebSocket class whose incoming frames go through a filter, which passes on what it likes, when it likes. */
export function filtered(filter: (f: Frame, pass: (f: Frame) => void) => void): WebSocketClass {
  return class extends Socket {
    override emit(name: string | symbol, ...args: unknown[]): boolean {
      if (name !== 'message') return super.emit(name, ...args);
      filter(decodeFrame(new Uint8Array(args[0] as ArrayBuffer)), (f) => super.emit(name, encodeFrame(f).buffer, true));
      return true;
    }
  } as unknown as WebSocketClass;
}

type Response = Record<string, unknown>;

/** Returns a WebSocket class through which the relay's answers to a verb are changed. */
function changingAnswers<T extends Response>(verb: string, change: (answer: T) => Response): WebSocketClass {
  return filtered((f, pass) => {
    const answer = f.type === Type.response ? (JSON.parse(fromUTF8(f.payload)!) as T) : undefined;
    pass(answer?.t === verb ? { ...f, payload: utf8(JSON.stringify(change(answer))) } : f);
  });
}

export function changingCapabilities(change: (answer: Response & { features: string[] }) => Response): WebSocketClass {
  return changingAnswers('capabilities', change);
}

/** Withholds lasting cards, so that a client seals key blocks to ordinary ones. */
export const withoutLastingCards = changingAnswers('get_lasting_cards', (answer) => ({ ...answer, cards: '' }));

/** Reports whether a frame is the relay's notice of a roster. */
export const isNotice = (f: Frame): boolean => f.type === Type.response && Buffer.from(f.payload).includes('roster_changed');

/** Returns a WebSocket class that holds back sealed letters and notices of rosters between `start` and `stop`. */
export function withoutLetters() {
  let holding = false;
  const held: (() => void)[] = [];
  return {
    held,
    WebSocket: filtered((f, pass) => (holding && (f.type === Type.sealed || isNotice(f)) ? held.push(() => pass(f)) : pass(f))),
    start: () => (holding = true),
    stop: () => {
      holding = false;
      for (const pass of held.splice(0)) pass();
    },
  };
}

/** Waits until the first groups of the clients have the same key and roster. */
export function agree(...clients: Client[]): Promise<void> {
  const states = () => clients.map(({ groups: [g] }) => g?.state!.roster && `${g.epoch} ${hex(g.state!.roster.id)}`);
  return until(() => new Set(states()).size === 1 && states()[0] !== undefined);
}

/** Returns what the logs of a client's first group would use. */
export function viewOf({ logPort, groups: [group] }: Client): Promise<RosterView> {
  return logPort.retry(async (link) => {
    await logPort.host(link, group!);
    return logPort.view(link, group!);
  });
}

/** Returns a fingerprint of a log key of a client's first group. */
export async function logKeyOf(client: Client, epoch: number): Promise<string> {
  return fingerprintOf(await viewOf(client), epoch);
}

export async function fingerprintOf(view: RosterView, epoch: number): Promise<string> {
  const key = await view.readKeys(epoch)[0]!;
  return hex(new Uint8Array(await crypto.subtle.encrypt({ name: 'AES-GCM', iv: new Uint8Array(12) }, key, new Uint8Array(0))));
}

/** Returns a WebSocket class, and the frames that have been sent through it. */
export function recorded(): { WebSocket: WebSocketClass; sent: Frame[] } {
  const sent: Frame[] = [];
  class Recording extends Socket {
    override send(data: Uint8Array): void {
      sent.push(decodeFrame(new Uint8Array(data)));
      super.send(data);
    }
  }
  return { WebSocket: Recording as unknown as WebSocketClass, sent };
}
