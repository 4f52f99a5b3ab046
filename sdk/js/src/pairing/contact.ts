// What two parties tell each other after pairing with the purpose 'contact'.

import { type Bytes, concat, fromUTF8, u16, utf8, view } from '../util/bytes.js';
import type { Channel } from '../channel/index.js';
import { anObject, aString, check, checkSignal, withMethod } from '../util/check.js';
import type { Key } from '../crypto/identity.js';
import { malformed, SottoError } from '../errors.js';
import { formatPairing, type Pairing, parseExact } from '../e2ee/pairing.js';
import { Deadline } from './deadline.js';

export interface Contact {
  /** The party's key, and the relay at which it receives mail. */
  pairing: Pairing;
  /** The name that it suggests for itself, in up to 256 bytes. It may be empty. A peer's name is untrusted text. */
  name: string;
}

const version = 1;
const headerSize = 3;
const maxName = 256;
const timeout = 30_000;

/** Sends our contact over the channel of a pairing, and resolves to the peer's. It ends the channel, and gives up after 30 s. */
export async function exchangeContacts(channel: Channel, own: Contact, signal?: AbortSignal): Promise<Contact> {
  check('the channel', channel, withMethod('closeWrite', 'a Channel'));
  checkSignal(signal);
  const deadline = new Deadline(timeout, signal);
  try {
    await channel.send(encodeContact(own), deadline.signal);
    const contact = decodeContact((await channel.receive(deadline.signal)) ?? new Uint8Array(), channel.peer);
    await channel.closeWrite(deadline.signal);
    if ((await channel.receive(deadline.signal)) !== undefined) throw malformed('the peer sent more than its contact');
    await channel.close();
    return contact;
  } catch (err) {
    channel.abort();
    throw err;
  } finally {
    deadline.release();
  }
}

/** @internal */
export function encodeContact(contact: Contact): Bytes {
  check('the contact', contact, anObject);
  check('the name', contact.name, aString);
  const [pairing, name] = [utf8(formatPairing(contact.pairing)), utf8(contact.name)];
  if (name.length > maxName) throw malformed(`the name must have at most ${maxName} bytes`);
  return concat(Uint8Array.of(version), u16(pairing.length), pairing, name);
}

/** @internal */
export function decodeContact(message: Bytes, peer: Key): Contact {
  if (message.length < headerSize) throw malformed('the peer sent no contact');
  if (message[0] !== version) throw new SottoError('unsupported-version', 'the peer sent its contact in an unknown format; upgrade this program');
  const end = headerSize + view(message).getUint16(1);
  const [text, name] = [fromUTF8(message.subarray(headerSize, end)), fromUTF8(message.subarray(end))];
  if (text === undefined || name === undefined || end > message.length || message.length - end > maxName) throw malformed('the peer sent an invalid contact');
  const pairing = parseExact(text);
  if (pairing.key !== peer) throw malformed('the peer sent a contact with a key other than its own');
  return { pairing, name };
}
