// Performs the effects that fetch, sign and submit rosters.

import { type Bytes, concat, equal, hex, isZero, random, u32, u64 } from '../util/bytes.js';
import { type Content, ContentType } from '../crypto/content.js';
import { GroupKey } from '../crypto/group.js';
import { checkedKeyBytes, type Identity, type Key, newID } from '../crypto/identity.js';
import { isLasting, lastingSealKey } from '../crypto/lastingcard.js';
import { logKeyOf, openLogKeys, sealLogKeys } from '../crypto/logkeys.js';
import {
  checkEpoch, decodeKeyBlock, decodeRoster, decodeRosterPart, encodeKeyBlock, frameID, groupAddress, isAdminOf, isOn, type KeyBlock, maxMembers,
  signAdmins, type SignedRoster, signRoster,
} from '../crypto/roster.js';
import { openSealed, seal as sealTo } from '../crypto/seal.js';
import { asError, malformed, SottoError } from '../errors.js';
import type { LogLink, LogReply } from '../logport.js';
import type { Patience } from '../util/patience.js';
import { Turns } from '../util/turns.js';
import { decodeFrame, encodeFrame, type Frame, headerSize, newFrame, Type } from '../wire/frame.js';
import { forEachMember } from './each.js';
import { fetchMove } from './forward.js';
import type { LastingCards } from './lasting.js';
import { type AskRelay, whoHasLeft } from './leaving.js';
import { groupError } from './machine/errors.js';
import type { Event, Failure, Fetch, Fetched, Sign, Signed, Submit } from './machine/events.js';
import type { GroupName } from './name.js';

const Mode = { whole: 0, part: 3, invitation: 7 } as const;

/** The header flag of a ROSTER whose id begins with the admin serial on which it is based. */
const basedFlag = 1 << 3;

/** How many rosters are fetched at a time, at most. */
const maxFetches = 8;

/** The bytes of a fetch's request, and of its reply's header. */
const fetchOverhead = 400;

export interface RostersOptions {
  identity: Identity;
  ask: AskRelay;
  patience: Patience;
  /** Returns a content as a frame, without sending it. */
  seal(to: Key, content: Content, id: Bytes): Promise<Frame>;
  open(f: Frame): Promise<Content>;
  /** Makes the next message to a key look up its card again. */
  expireCard(key: Key): Promise<void>;
  /** Returns the latest time that it may be, in ms. */
  latestTime(): number;
  cards: LastingCards;
  /** Called with a new roster of a group that the client uses, if the client's frame in it is not sealed to its lasting card. */
  needsFrame(roster: SignedRoster): void;
}

type Found = Pick<Fetched, 'roster' | 'key' | 'complete' | 'withheld' | 'left'> & Partial<Pick<Fetched, 'logKeys'>>;

/** None of the methods rejects: an error is part of the answer. */
export class Rosters {
  private readonly fetches = new Turns();

  constructor(private readonly options: RostersOptions) {}

  /** onCost is told how many bytes the fetch has moved. */
  async fetch(link: LogLink, address: Bytes, f: Fetch, onCost?: (bytes: number) => void): Promise<Fetched> {
    const found = await this.fetches.run(String(address[0]! % maxFetches), async () => {
      const reply = await this.read(link, address, f);
      onCost?.(reply.entries.reduce((sum, { frame }) => sum + frame.length, fetchOverhead));
      const opened = await this.open(link, address, f, reply);
      const hasMoved = reply.moved && opened.roster !== undefined && !f.invitation;
      const forward = hasMoved ? await fetchMove(this.options.ask, link, address) : undefined;
      const framed = await whoHasFrame(opened.roster, f.adding);
      return { ...opened, forward, framed, left: await this.leaversOf(link, address, opened.roster, f.adding) };
    }).catch((err: unknown) => ({ err: errorFor(err) }));
    return { type: 'fetched', logKeys: [], ...found };
  }

  async submit(link: LogLink, { roster, repair, basis }: Submit): Promise<Extract<Event, { type: 'submitted' }>> {
    const payload = concat(Uint8Array.of(repair ? 1 : 0), roster.encoded, roster.keyBlock);
    const header = basis ? { flags: basedFlag, id: concat(u32(basis), random(12)) } : { id: newID() };
    // After `outrun`, the next comparison fetches the move.
    const errorIn = (reply: LogReply) => (reply.error && reply.moved ? groupError('outrun') : reply.error);
    const err = await link.call(newFrame(Type.roster, { ...header, payload })).then(errorIn, errorFor);
    return { type: 'submitted', err: err?.code === 'expired' || err?.code === 'not-in-room' ? groupError('outrun') : err };
  }

  async sign(link: LogLink | undefined, group: GroupName, sign: Sign): Promise<Signed> {
    const { identity } = this.options;
    const { draft, base } = sign;
    try {
      const key = sign.key ?? GroupKey.generate(group.id, draft.epoch);
      const signed: Signed = { type: 'signed', key, logKeys: await logKeyOf(key), unsealed: [] };
      if (draft.members.size > maxMembers) return signed;
      const admins = base?.admins.serial === draft.admins.serial ? base.admins : await signAdmins(identity, group.id, draft.admins.serial, draft.admins.keys);
      const sealBlock = () => this.options.patience.repeat(() => this.sealBlock(link, group, key, sign));
      const { keyBlock, unsealed } = draft.relay ? await sealBlock() : { keyBlock: new Uint8Array(0), unsealed: [] };
      return { ...signed, unsealed, roster: await signRoster(identity, { ...draft, admins, keyBlock }) };
    } catch (err) {
      return { type: 'signed', logKeys: [], unsealed: [], err: errorFor(err) };
    }
  }

  private async leaversOf(link: LogLink, address: Bytes, roster: SignedRoster | undefined, keys: Key[]): Promise<Key[]> {
    if (roster === undefined || !isAdminOf(roster, this.options.identity.key)) return [];
    return whoHasLeft(this.options.ask, link, address, keys.filter((key) => roster.members.has(key)));
  }

  private read(link: LogLink, address: Bytes, { have, whole, joined, invitation }: Fetch): Promise<LogReply> {
    const partMode = invitation ? Mode.invitation : Mode.part;
    const anchor = have ? concat(u64(BigInt(have.epoch)), have.id) : new Uint8Array(24).fill(Number(joined), 8, 9); // any id but zero counts as use
    const payload = concat(address, new Uint8Array(16), Uint8Array.of(whole ? Mode.whole : partMode), anchor, u32(1 << 20));
    return link.call(newFrame(Type.read, { id: newID(), payload }));
  }

  /** Verifies the reply to a fetch, and takes the keys from it. */
  private async open(link: LogLink, address: Bytes, { have, whole, joined, candidates }: Fetch, reply: LogReply): Promise<Found> {
    const { error, entries } = reply;
    if (error?.code === 'not-in-room') return {};
    if (error !== undefined) throw error;
    if (entries.length === 0) return have && whole ? this.openBlock(have, address, candidates) : { roster: have };
    const body = entries[0]!.frame.slice(headerSize + 1);
    const { roster, part } = whole ? { roster: await decodeRoster(body), part: undefined } : await decodeRosterPart(body);
    checkEpoch(roster, this.options.latestTime());
    if (roster.relay !== link.relay && have === undefined) return {}; // the relay has changed its identity
    const fits = roster.relay === link.relay && isOn(roster, this.options.identity.key) && equal(await groupAddress(roster.owner, roster.group), address);
    if (!fits || (whole && roster.keyBlock.length === 0)) {
      throw malformed('the relay sent a roster that is incomplete, or for another group, relay or member; tell its operator');
    }
    if (joined && !isLasting(this.frameIn(part ?? blockOf(roster)))) this.options.needsFrame(roster);
    return part === undefined ? this.openBlock(roster, address, candidates) : this.openPart(roster, address, part);
  }

  /** Looks for the key that opens a whole block, which the roster's signature covers. */
  private async openBlock(roster: SignedRoster, address: Bytes, candidates: GroupKey[]): Promise<Found> {
    const block = blockOf(roster);
    const tryKey = async (key: GroupKey | undefined) => {
      const logKeys = belongsTo(key, roster) && (await openLogKeys(key, address, block.earlier).catch(() => undefined));
      return logKeys ? { roster, key, logKeys, complete: true } : undefined;
    };
    for (const key of candidates) {
      const found = await tryKey(key);
      if (found !== undefined) return found;
    }
    const own = await this.openFrame(this.frameIn(block));
    return (await tryKey(own)) ?? { roster, withheld: block.frames.every((frame) => recipientOf(frame) === roster.signer) };
  }

  /** Takes the key from a part of a key block, if its frame vouches for it. */
  private async openPart(roster: SignedRoster, address: Bytes, part: KeyBlock): Promise<Found> {
    const frame = this.frameIn(part);
    const key = vouches(frame, (k) => isAdminOf(roster, k), await frameID(roster.group, roster)) ? await this.openFrame(frame) : undefined;
    if (!belongsTo(key, roster)) return { roster };
    const logKeys = await openLogKeys(key, address, part.earlier).catch(() => undefined);
    return { roster, key, logKeys: logKeys ?? (await logKeyOf(key)), complete: logKeys !== undefined };
  }

  private frameIn({ frames }: KeyBlock): Bytes | undefined {
    return frames.find((f) => recipientOf(f) === this.options.identity.key);
  }

  /** Verifies a frame of a key block, and returns its group key. */
  private async openFrame(frame: Bytes | undefined): Promise<GroupKey | undefined> {
    try {
      if (frame === undefined) return undefined;
      const content = await (isLasting(frame) ? this.openLasting(decodeFrame(frame)) : this.options.open(decodeFrame(frame)));
      return content.type === ContentType.roster ? new GroupKey(content.data) : undefined;
    } catch (err) {
      if (err instanceof SottoError) return undefined; // another member may supply the key
      throw err;
    }
  }

  private async openLasting(f: Frame): Promise<Content> {
    const { identity, cards } = this.options;
    return openSealed(identity.public, f.sender, f.id, f.signature, f.payload, [(await cards.own).key]);
  }

  private async sealLasting(card: Bytes, content: Content, id: Bytes): Promise<Frame> {
    const { identity } = this.options;
    return newFrame(Type.sealed, { id, sender: identity.public, ...(await sealTo(identity, lastingSealKey(card), id, content)) });
  }

  /**
   * Seals a key block. It leaves out only the members without a usable card. It fails if a lookup of cards fails. It also fails
   * if this client would get no frame itself, because a crash could then lose the key.
   */
  private async sealBlock(
    link: LogLink | undefined, group: GroupName, key: GroupKey, sign: Sign,
  ): Promise<{ keyBlock: Bytes; unsealed: Failure[] }> {
    const { identity, seal, expireCard, cards } = this.options;
    const [id, renewed] = [await frameID(group.id, sign.draft), new Set(sign.renew)];
    const isAdmin = (k: Key) => k === group.owner || sign.draft.admins.keys.includes(k);
    const reusable = sign.key && sign.base ? framesOf(sign.base) : new Map<Key, Bytes>();
    const recipients = [group.owner, ...sign.draft.members.keys()];
    const frames = new Map(recipients.map((to) => [to, reusable.get(to)]));
    const isStale = (to: Key) => renewed.has(to) || reusable.size === 0 || (reusable.has(to) && !vouches(reusable.get(to), isAdmin, id));
    const stale = recipients.filter(isStale);
    // The others get a new frame only if a lasting card is at hand.
    const ordinary = recipients.filter((to) => !isStale(to) && !isLasting(reusable.get(to)));
    const lasting = new Map([...(await cards.find(link, stale)), ...(await cards.known(ordinary))]);
    const content = { type: ContentType.roster, data: key.encode() };
    const unsealed = await forEachMember([...new Set([...stale, ...lasting.keys()])], async (to) => {
      if (renewed.has(to)) await expireCard(to);
      const frame = await (lasting.has(to) ? this.sealLasting(lasting.get(to)!, content, id) : seal(to, content, id));
      if (frame.type === Type.sealed) frames.set(to, encodeFrame(frame));
    });
    const fatal = unsealed.find((failure) => failure.peer === identity.key || !lacksCard(failure));
    if (fatal !== undefined) throw fatal.err;
    const earlier = await sealLogKeys(key, await groupAddress(group.owner, group.id), sign.logKeys);
    return { keyBlock: encodeKeyBlock({ earlier, frames: [...frames.values()].filter((f) => f !== undefined) }), unsealed };
  }
}

const errorFor = (err: unknown): SottoError => (asError(err).code === 'disconnected' ? groupError('disconnected') : asError(err));

/** Reports whether sealing has failed because the member has nothing to seal to. Other errors say nothing about the member. */
function lacksCard({ peer, err }: Failure): boolean {
  try {
    checkedKeyBytes(peer);
  } catch {
    return true;
  }
  return err.code === 'card';
}

const belongsTo = (key: GroupKey | undefined, roster: SignedRoster): key is GroupKey => key?.id === roster.group && key.epoch === roster.epoch;

const recipientOf = (frame: Bytes): Key => hex(frame.subarray(headerSize, headerSize + 32));

/** Returns the frames of a roster's key block, by recipient. */
export const framesOf = (roster: SignedRoster): Map<Key, Bytes> => new Map(blockOf(roster).frames.map((f) => [recipientOf(f), f]));

/**
 * Returns the keys that can open their frame with their identity alone. A frame that is sealed to an ordinary card does not
 * count, because the card's private keys may have been lost.
 */
async function whoHasFrame(roster: SignedRoster | undefined, keys: Key[]): Promise<Key[]> {
  if (roster === undefined || keys.length === 0) return [];
  const frames = framesOf(roster);
  const id = await frameID(roster.group, roster);
  return keys.filter((key) => {
    const frame = frames.get(key);
    return isOn(roster, key) && vouches(frame, (k) => isAdminOf(roster, k), id) && (isLasting(frame) || needsNoCard(frame!));
  });
}

/** Reports whether a frame is sealed to the key derived from its recipient's identity. */
function needsNoCard(frame: Bytes): boolean {
  const keyID = frame.subarray(headerSize + 32 + 1).subarray(0, 8); // after the recipient and the suite
  return keyID.length === 8 && isZero(keyID);
}

/** Returns a roster's key block, or an empty one if that is missing or invalid. */
function blockOf(roster: SignedRoster): KeyBlock {
  try {
    return decodeKeyBlock(roster.keyBlock);
  } catch {
    return { earlier: new Uint8Array(0), frames: [] };
  }
}

/** Reports whether a frame of a key block claims to be by the owner or an admin, and for the roster's members. */
function vouches(frame: Bytes | undefined, isAdmin: (key: Key) => boolean, id: Bytes): boolean {
  try {
    const f = decodeFrame(frame ?? new Uint8Array(0));
    return f.type === Type.sealed && isAdmin(hex(f.sender)) && equal(f.id, id);
  } catch {
    return false;
  }
}
