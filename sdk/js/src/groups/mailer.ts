// Queues the letters about groups (spec groups.md, "Telling members").

import type { Bytes } from '../util/bytes.js';
import type { Content } from '../crypto/content.js';
import type { Key } from '../crypto/identity.js';
import type { Handling } from '../outbox/sender.js';
import { forEachMember } from './each.js';
import { encodeLetter, mergingID } from './letters.js';
import type { Failure, Letter } from './machine/events.js';
import type { GroupName } from './name.js';

export interface MailerOptions {
  /** Queues a content, sealed. With `toIdentity` it needs no card. */
  send(
    to: Key,
    content: Content,
    how: Pick<Handling, 'toIdentity' | 'expendable' | 'isMemoryOnly' | 'watch'> & { id?: Bytes | undefined; quiet: boolean },
  ): Promise<unknown>;
  /** Is pending while the session publishes its card. */
  login(): Promise<void> | undefined;
  expireCard(key: Key): Promise<void>;
  /** Reports whether a letter to a key would be sealed without a card. */
  hasNoCard(key: Key): Promise<boolean>;
}

export class Mailer {
  constructor(private readonly options: MailerOptions, private readonly hasLastingCard: (key: Key) => Promise<boolean>) {}

  /** Queues letters, and returns the recipients for which that has failed. */
  send({ owner }: GroupName, address: Bytes, letters: Letter[], hosted: boolean): Promise<Failure[]> {
    const byPeer = new Map<Key, Letter[]>();
    for (const l of letters) byPeer.set(l.peer, [...(byPeer.get(l.peer) ?? []), l]);
    return forEachMember([...byPeer.keys()], async (to) => {
      const failures: unknown[] = [];
      for (const l of byPeer.get(to)!) { // a signal needs no card, so it may succeed after a key has failed
        await this.sendOne(l, owner, address, hosted).catch((err: unknown) => failures.push(err));
      }
      if (failures.length > 0) throw failures[0];
    });
  }

  private async sendOne(l: Letter, owner: Key, address: Bytes, hosted: boolean): Promise<void> {
    if (hosted && (await this.wouldWeakenKey(l))) l = { ...l, kind: 'changedSignal', epoch: l.key!.epoch };
    const { content, id: uniqueID } = encodeLetter(l, owner, address, hosted);
    const id = l.kind === 'changedSignal' && !l.push ? await mergingID(address, l.peer) : uniqueID;
    if (l.kind === 'supply') await this.options.expireCard(l.peer); // it has probably lost the keys of its last one
    if (l.kind === 'needKeySignal' || l.kind === 'askSignal') await this.options.login(); // the answer is sealed to our card
    // A hosted group's roster letter is not kept for sending again. Otherwise an admin might use the outdated roster to repair a
    // relay that has lost its data, and so drop the members who were added later.
    const expendable = hosted && l.kind === 'rosterLetter';
    await this.options.send(l.peer, content, { id, toIdentity: l.kind === 'evidence', expendable, quiet: !l.push });
  }

  /**
   * Reports whether a letter would seal a key without a card, although its recipient can take that key from the key block.
   * This happens when a device first writes to a member whose card has expired.
   */
  private async wouldWeakenKey({ kind, peer }: Letter): Promise<boolean> {
    if (kind !== 'keyLetter' && kind !== 'rosterLetter') return false;
    return (await this.options.hasNoCard(peer)) && this.hasLastingCard(peer);
  }
}
