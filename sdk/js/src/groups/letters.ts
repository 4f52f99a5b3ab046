// The encoding of the letters about groups (spec groups.md). Markers are in message ids.

import { type Bytes, concat, equal, fromHex, hex, isZero, random, sha256, u32, utf8, view } from '../util/bytes.js';
import { type Content, ContentType } from '../crypto/content.js';
import { decodeControl, encodeControl } from '../crypto/filepart.js';
import { GroupKey } from '../crypto/group.js';
import { type Key, keyBytes } from '../crypto/identity.js';
import { decodeEvidence, decodeRoster, encodeEvidence, type SignedRoster } from '../crypto/roster.js';
import { malformed } from '../errors.js';
import type { Letter, SignalKind } from './machine/events.js';
import type { GroupName } from './name.js';

const rosterMarker = utf8('rost');
const unhostedMarker = /* @__PURE__ */ utf8('rost\x00');
const hostedMarker = /* @__PURE__ */ utf8('rost\x01');
const signalMarker = utf8('grup');
const signals: SignalKind[] = [
  'askSignal', 'changedSignal', 'removedSignal', 'leaveSignal', 'hostSignal', 'needKeySignal', 'needFrameSignal',
];
const keySize = 52;

/** The markers leave a signal's id only four bytes, in which random numbers would collide. */
let signalCount: number | undefined;

function signalID(kind: SignalKind): Bytes {
  signalCount = ((signalCount ?? view(random(4)).getUint32(0)) + 1) >>> 0;
  return concat(signalMarker, Uint8Array.of(signals.indexOf(kind) + 1), u32(signalCount), random(7));
}

const changedMarker = /* @__PURE__ */ utf8('grup\x02');

/**
 * Returns the id that all of a group's quiet "changed" signals to one member share. An outbox and an inbox thus hold only one of
 * them, which is enough, since the member then fetches the latest roster.
 */
export async function mergingID(address: Bytes, member: Key): Promise<Bytes> {
  const sum = await sha256(concat(address, keyBytes(member)));
  return concat(changedMarker, sum.subarray(0, 4), new Uint8Array(7));
}

/** Reports whether an id is that of a "changed" signal, which says something new each time that it comes. */
export const isMergingID = (id: Bytes): boolean => equal(id.subarray(0, changedMarker.length), changedMarker);

/** Returns an id for a hosted group's letter that is no signal. */
export const hostedID = (): Bytes => concat(hostedMarker, random(11));

/** Reports whether an id is that of a signal or of a hosted group's letter, whose loss does not concern the application. */
export function isDispensable(id: Bytes): boolean {
  return [signalMarker, hostedMarker].some((marker) => equal(id.subarray(0, marker.length), marker));
}

function signalOf(id: Bytes, { type, data }: Content): SignalKind | undefined {
  return type === ContentType.fileControl && data[16] === 2 && equal(id.subarray(0, 4), signalMarker) ? signals[id[4]! - 1] : undefined;
}

export function isAboutGroup(id: Bytes, content: Content): boolean {
  return content.type === ContentType.groupKey || content.type === ContentType.roster || signalOf(id, content) !== undefined;
}

/** Returns the content of a letter, and its id unless that is random. */
export function encodeLetter(l: Letter, owner: Key, address: Bytes, hosted = false): { content: Content; id?: Bytes } {
  const type = ContentType.roster;
  let id = hosted ? hostedID() : undefined;
  switch (l.kind) {
    case 'keyLetter':
      if (l.marked) id ??= concat(unhostedMarker, random(11));
      return { content: { type: ContentType.groupKey, data: l.key!.encode() }, id };
    case 'rosterLetter':
      return { content: { type, data: concat(l.key!.encode(), l.roster!.encoded) }, id };
    case 'supply':
      return { content: { type, data: concat(l.key!.encode(), keyBytes(owner)) }, id };
    case 'evidence':
      return { content: { type, data: encodeEvidence(l.roster!, l.removals!) }, id };
    default:
      return { content: encodeControl({ op: 'have', transfer: address, have: l.epoch! }), id: signalID(l.kind) };
  }
}

/** Decodes and verifies a message for which isAboutGroup holds. A signal has only the address of its group. */
export async function decodeLetter(peer: Key, id: Bytes, content: Content): Promise<{ letter: Letter; group: GroupName | Bytes }> {
  const [kind, { type, data }] = [signalOf(id, content), content];
  if (kind !== undefined) {
    const control = decodeControl(data);
    return { letter: { kind, peer, epoch: control.op === 'have' ? control.have : 0 }, group: control.transfer };
  }
  if (type === ContentType.roster && isZero(data.subarray(16, 20))) {
    const evidence = await decodeEvidence(data);
    return { letter: { kind: 'evidence', peer, ...evidence }, group: nameOf(evidence.roster) };
  }
  const [key, rest] = [new GroupKey(data.slice(0, keySize)), data.slice(keySize)];
  if (key.epoch === 0) throw malformed('its key has no epoch');
  if (type === ContentType.groupKey) {
    const marked = equal(id.subarray(0, rosterMarker.length), rosterMarker);
    const hosted = equal(id.subarray(0, hostedMarker.length), hostedMarker);
    return { letter: { kind: 'keyLetter', peer, key, marked, hosted }, group: { owner: peer, id: key.id } };
  }
  if (rest.length === 32) return { letter: { kind: 'supply', peer, key }, group: { owner: hex(rest), id: key.id } };
  const roster = await decodeRoster(rest);
  if (key.id !== roster.group) throw malformed('its key is for another group');
  return { letter: { kind: 'rosterLetter', peer, key, roster }, group: nameOf(roster) };
}

/** Returns a letter about invitation links (spec invitations.md, "Letters"). */
export function linkContent(kind: number, { owner, id }: GroupName, ...fields: Bytes[]): Content {
  return { type: ContentType.link, data: concat(Uint8Array.of(kind), keyBytes(owner), fromHex(id, 16)!, ...fields) };
}

export const departureKind = 3;

export const nameOf = ({ owner, group }: SignedRoster): GroupName => ({ owner, id: group });
