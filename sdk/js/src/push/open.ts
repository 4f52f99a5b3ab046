// Verifies and opens the frame in a push, with the keys that the page has stored (spec push.md, "The push").

import { type Bytes, equal, fromBase64url, fromUTF8, hex, isBytes } from '../util/bytes.js';
import { type Content, ContentType } from '../crypto/content.js';
import { decodePart } from '../crypto/filepart.js';
import type { Identity, Key } from '../crypto/identity.js';
import { groupAddress } from '../crypto/roster.js';
import { localName } from '../transfer/filename.js';
import { deviceCursorPrefix } from '../groups/devicegroup.js';
import { decodeLetter, isAboutGroup } from '../groups/letters.js';
import { viewOf } from '../groups/logaccess.js';
import { mayInvite } from '../groups/machine/mailqueue.js';
import { isHosted, isJoined, type State } from '../groups/machine/state.js';
import { formatGroupName, parseGroupName } from '../groups/name.js';
import { decodeRecord, type GroupRecord } from '../groups/record.js';
import { logID } from '../history/logid.js';
import { openRecord } from '../history/record.js';
import { Keyring } from '../e2ee/keyring.js';
import { type Letter, letterOf, openFrame } from '../letter.js';
import { decodeLinkLetter, type LinkLetter } from '../links/format.js';
import { findOffer, type Join, joinName, type Refusal } from '../links/rules.js';
import { Patience } from '../util/patience.js';
import type { Storage } from '../store/storage.js';
import { decodeFrame, type Frame, isLetter, Type } from '../wire/frame.js';
import { decodeSealed } from '../wire/payload.js';
import type { PushRecord, SubscribedLog } from './record.js';

/** What a verified frame says. `group` is as in `group.name`. Names are the sender's text. */
type PushContent =
  /** A sealed letter, or with `acceptUnsealed` a signed one. `text` is undefined unless its type is `text`. */
  | { kind: 'letter'; letter: Letter; text: string | undefined }
  /**
   * An entry by a present member, or by another device in a device log. `log` is the name of its log, and `text` is its first
   * item if that is UTF-8.
   */
  | { kind: 'entry'; group: string; log: string; id: string; items: Bytes[]; text: string | undefined }
  /** An invitation to a group that the page has not joined. Only its owner's names the group. */
  | { kind: 'invitation'; group: string | undefined; text?: undefined }
  /** The offer of a file. It carries the first 16 KiB, so only that of a tiny file fits into a push. */
  | { kind: 'file'; name: string; size: number; text?: undefined }
  /**
   * A request to join by a link that this identity has made and not revoked. With `admitted`, its sender is in the group; see
   * `admitNewcomers`. Otherwise the page answers it when it is next open.
   */
  | { kind: 'joinRequest'; group: string; name: string; admitted?: boolean; text?: undefined }
  /** The refusal of this identity's request to join. */
  | { kind: 'joinRefusal'; group: string; reason: Refusal; text?: undefined };

/** A message that `from` has signed for this identity, or for one of its groups. */
export type PushMessage = PushContent & {
  from: Key;
  /** How many messages the push stands for, of which this is the latest. It is the relay's word. */
  count: number;
};

export type PushEntry = Extract<PushMessage, { kind: 'entry' }>;

/** What the relay says about a message that cannot be opened. None of it is verified. */
export interface PushHint {
  count: number;
  claimedFrom: Key | undefined;
  /** The names of an entry's group and log, if that is among the subscribed ones. */
  claimedGroup: string | undefined;
  claimedLog: string | undefined;
}

/** The `data` of a push, unchecked. */
export type PushData = Record<string, unknown>;

export function hintOf({ count, from, log }: PushData, record?: PushRecord): PushHint {
  const listed = record?.logs.find(({ id }) => hex(id) === log);
  return {
    count: Number.isSafeInteger(count) && (count as number) > 0 ? (count as number) : 1,
    claimedFrom: typeof from === 'string' && /^[0-9a-f]{64}$/.test(from) ? from : undefined,
    claimedGroup: listed?.group, claimedLog: listed?.name,
  };
}

/** A verified letter that says that the user has been added to a group. Only its owner's has the group's name. */
export interface Invitation {
  from: Key;
  address: Bytes;
  group: string | undefined;
  epoch: number;
}

/** A verified request to join. Its secret may be of no link. */
export type PushedRequest = LinkLetter & { kind: 'request'; from: Key };

/** Returns an entry that has items, if a present member has written it. */
export async function openEntry(state: State, log: SubscribedLog, frame: Bytes): Promise<Omit<PushEntry, 'count'> | undefined> {
  const { entry, error, former, signer } = await openRecord(viewOf(state), log.id, { seq: 0n, frame });
  if (error !== undefined || former || !entry?.items.length) return undefined;
  const { id, items } = entry;
  return { kind: 'entry', group: log.group, log: log.name, id, items, text: fromUTF8(items[0]!), from: signer };
}

/** Opens a push for one identity. It only reads the storage. */
export class Opener {
  /** Set if the push was an invitation. */
  invitation: Invitation | undefined;
  /** Set if it was a request to join. */
  request: PushedRequest | undefined;

  constructor(private readonly identity: Identity, private readonly storage: Storage, private readonly record: PushRecord | undefined) {}

  /** Returns undefined, or rejects, unless the push has an authentic message for the user. */
  async open(data: PushData, acceptUnsealed = false): Promise<PushMessage | undefined> {
    const encoded = typeof data.frame === 'string' ? fromBase64url(data.frame) : undefined;
    if (encoded === undefined) return undefined;
    const f = decodeFrame(encoded);
    if (!acceptUnsealed && isLetter(f.type) && f.type !== Type.sealed) return undefined;
    const content = await (isLetter(f.type) ? this.openLetter(f) : this.openEntry(f, encoded));
    return content && { ...content, from: hex(f.sender), count: hintOf(data).count };
  }

  private async openLetter(f: Frame): Promise<PushContent | undefined> {
    const { identity, storage } = this;
    // A secondary keyring makes and erases no cards, and asks the relay nothing to open a letter.
    const noRelay = { ask: async () => ({}), patience: new Patience() };
    const keyring = new Keyring(identity, storage, `card/${identity.key}/`, noRelay, () => undefined, { secondary: true });
    const opened = await openFrame(identity, f.type === Type.sealed ? await keyring.openKeys(decodeSealed(f.payload).keyID) : [], f);
    const { content, protection, deadline = Infinity } = opened;
    if (Date.now() >= deadline) return undefined;
    if (protection !== 'sealed' && protection !== 'signed') return undefined;
    if (content.type <= ContentType.file) {
      const letter = letterOf(f, opened);
      return { kind: 'letter', letter, text: letter.type === 'text' ? letter.text : undefined };
    }
    if (isAboutGroup(f.id, content)) return this.openInvitation(f, content);
    if (content.type === ContentType.link) return this.openLinkLetter(hex(f.sender), decodeLinkLetter(content.data));
    const header = content.type === ContentType.filePart ? decodePart(content.data).header : undefined;
    return header && { kind: 'file', name: localName(header.name), size: header.size };
  }

  private async openInvitation(f: Frame, content: Content): Promise<PushContent | undefined> {
    const { letter, group } = await decodeLetter(hex(f.sender), f.id, content);
    if (!mayInvite(letter)) return undefined;
    const isAddress = isBytes(group);
    const address = isAddress ? group : await groupAddress(group.owner, group.id);
    if (await this.hasJoined(address)) return undefined;
    const name = !isAddress && group.owner === letter.peer ? formatGroupName(group) : undefined;
    this.invitation = { from: letter.peer, address, group: name, epoch: letter.key?.epoch ?? 0 };
    return { kind: 'invitation', group: name };
  }

  private async openLinkLetter(from: Key, l: LinkLetter): Promise<PushContent | undefined> {
    const [{ storage, identity: { key } }, { group }] = [this, l];
    if (l.kind === 'request') {
      this.request = { ...l, from };
      const offer = await findOffer(storage, key, l);
      return offer?.revoked === false ? { kind: 'joinRequest', group, name: l.name } : undefined;
    }
    const join = (await storage.get(joinName(key, group))) as Join | undefined;
    return l.kind === 'refusal' && join?.terms.maker === from && equal(join.nonce, l.nonce) ? { kind: 'joinRefusal', group, reason: l.reason } : undefined;
  }

  private async hasJoined(address: Bytes): Promise<boolean> {
    const prefix = `group/${this.identity.key}/`;
    for (const [place] of await this.storage.list(prefix)) {
      const { owner, id } = parseGroupName(place.slice(prefix.length));
      if (equal(await groupAddress(owner, id), address)) return isJoined(await this.stateOf(place.slice(prefix.length)));
    }
    return false;
  }

  private async openEntry(f: Frame, frame: Bytes): Promise<PushContent | undefined> {
    if (f.type !== Type.append) return undefined;
    const logs = equal(f.sender, this.identity.public) ? await this.deviceLogs() : this.record?.logs;
    const log = logs?.find(({ id }) => equal(id, f.payload.subarray(0, id.length)));
    if (log === undefined) return undefined;
    const state = await this.stateOf(log.group);
    return isJoined(state) && isHosted(state) ? openEntry(state!, log, frame) : undefined;
  }

  /** Returns the device logs that the page follows. They notify without being listed. */
  private async deviceLogs(): Promise<SubscribedLog[]> {
    const cursors = await this.storage.list(`${deviceCursorPrefix}${this.identity.key}/`);
    return Promise.all(cursors.map(async ([place]) => {
      const [owner = '', id = '', name = ''] = place.slice(deviceCursorPrefix.length).split('/');
      return { id: await logID({ owner, id }, name, false), group: formatGroupName({ owner, id }), name, document: false };
    }));
  }

  private async stateOf(group: string): Promise<State | undefined> {
    const record = (await this.storage.get(`group/${this.identity.key}/${group}`)) as GroupRecord | undefined;
    return record && decodeRecord(record, parseGroupName(group).owner);
  }
}
