// Adding a contact by a short code: what inviting and joining share, and the joiner's steps.

import type { Channel } from '../../../sdk/js/src/channel/index.js';
import type { Key, SottoError } from '../../../sdk/js/src/index.js';
import { devicePurpose, exchangeContacts, join, parseCode, PurposeError } from '../../../sdk/js/src/pairing/index.js';
import type { App } from '../app.js';
import { h } from '../util/dom.js';
import { lacksName, nameInCircle } from '../people/names.js';
import { because, PlainError, plainly, type Problem } from '../util/problems.js';
import { probablySameRelay } from '../relays.js';
import { cutName, sentenceOf } from '../util/text.js';
import { acceptPairing } from './contact.js';

export const purpose = 'contact';

/** The start of the fragment of a link that carries a code. */
export const codeFragment = '#code=';

/** Returns the code in a text or link, or undefined if it is rather a key or a pairing link. */
export function codeIn(text: string): string | undefined {
  const [, linked] = text.split(/#(?:code|device)=/); // the other side will say what a device code is for
  if (linked !== undefined) return linked.replaceAll('%25', '%');
  return /^\W*\d+[\s\p{Dash}][^@]{0,40}(@|$)/u.test(text) ? text : undefined;
}

/** The field for what the user wants to be called. */
export class OwnName {
  readonly element: HTMLElement;
  readonly input: HTMLInputElement;

  constructor(private readonly app: App, id: string) {
    this.input = h('input', { id, autocomplete: 'nickname', maxlength: 40, placeholder: 'What they should call you' });
    this.element = h('div', { class: 'stack' }, h('label', { for: id }, 'Your name'), this.input);
  }

  get value(): string {
    return cutName(this.input.value);
  }

  refresh(): void {
    this.input.value = this.app.groups.name;
  }
}

/** Redeems a code. It resolves to undefined if the user does not want to use the code's relay. */
export async function redeem(app: App, text: string, signal: AbortSignal): Promise<Channel | undefined> {
  const code = readCode(text);
  if (code.relay !== undefined && !probablySameRelay(code.relay, app.url) && !(await goToRelay(app, code.relay))) return undefined;
  return join(app.client, code, { purpose, channels: app.channels, signal });
}

function readCode(text: string): ReturnType<typeof parseCode> {
  try {
    return parseCode(text);
  } catch (err) {
    throw new PlainError(sentenceOf(err)); // it names the mistyped word
  }
}

async function goToRelay(app: App, url: string): Promise<boolean> {
  const { allowed } = app;
  const known = allowed.urls.find((other) => probablySameRelay(other, url)) ?? (allowed.objection(url) === undefined ? url : undefined);
  const elsewhere = `This code is for another relay, ${url}.\n\n`;
  if (known === undefined) return confirm(`${elsewhere}This page may not connect there, so the code works only if that is another address of your relay. Try anyway?`);
  if (!confirm(`${elsewhere}Switch to that relay? You can switch back under “Relay”.`)) return false;
  await app.useRelay(known);
  return true;
}

/** Exchanges contacts after pairing, and adds the peer. A name that the user has given, now or earlier, wins over the peer's suggestion. */
export async function addPeer(app: App, channel: Channel, ownName: string, givenName = ''): Promise<Key | undefined> {
  const { pairing, name } = await exchangeContacts(channel, { pairing: await app.pairing(), name: ownName });
  const key = await acceptPairing(app, pairing);
  if (key === undefined) return undefined;
  const old = app.book.get(key);
  const earlierName = old === undefined || lacksName(old) ? '' : old.name;
  await app.book.add(key, givenName || earlierName || nameInCircle(key, name, app.people.circle));
  if (ownName === '') await app.introductions.owe(key);
  return key;
}

/** What the codes of errors mean during pairing. */
const sentences = new Map<unknown, string>([
  ['refused', 'The code was wrong, or somebody else tried it. Use a new one.'],
  ['expired', 'The code has expired. Make a new one.'],
  ['not-found', 'Nobody is waiting with this code. Check it, or ask for a pairing link if they use another relay.'],
  ['closed', 'The other side has left. Use a new code.'],
  ['timeout', 'The other side did not answer. Use a new code.'],
]);

export function explainPairing(err: unknown): Problem | string {
  if (err instanceof PurposeError && err.purpose === devicePurpose) {
    return 'This code is for linking a device. If it is yours, enter it under “Me”, “I already use sotto on another device”.';
  }
  if (err instanceof PurposeError) return 'This code is not for adding a contact. If it is from sotto share, use it with sotto get.';
  const { code, detail } = err as Partial<SottoError>;
  const text = detail === 'unreachable' ? undefined : sentences.get(code);
  return text === undefined ? plainly(err) : because(text, err);
}
