// Has the key blocks of existing groups sealed to lasting cards (spec groups.md, "Lasting cards"). As a member the client asks
// for that, and as an admin it does it.

import type { Bytes } from '../util/bytes.js';
import type { Key } from '../crypto/identity.js';
import { isLasting } from '../crypto/lastingcard.js';
import { isAdminOf, type SignedRoster } from '../crypto/roster.js';
import type { LogLink } from '../logport.js';
import { sleep } from '../util/timers.js';
import { mayPass } from '../util/patience.js';
import type { LastingCards } from './lasting.js';
import { nameOf } from './letters.js';
import type { Done } from './machine/events.js';
import { errorOf, isAdmin, isHosted, type State } from './machine/state.js';
import { formatGroupName, type GroupName } from './name.js';
import { framesOf } from './rosters.js';
import type { GroupTable } from './table.js';

/** The time between passes over all groups. */
const interval = 24 * 3600 * 1000;
/** For one group, while other changes come first. */
const maxAttempts = 3;
/** The pauses after a pass, and after one that has changed a roster, in which members' requests collect. */
const lookupPause = 1000;
const rosterPause = 60_000;

export interface ResealerOptions {
  self: Key;
  table: GroupTable;
  cards: LastingCards;
  isSecondary(): boolean;
  reseal(group: GroupName, roster: Bytes): Promise<Done>;
  /** Sends the owner and the admins the signal "need frame". */
  signal(roster: SignedRoster): void;
}

export class Resealer {
  private readonly due = new Map<string, GroupName>();
  private readonly asked = new Map<string, number>(); // the epoch in which the client has last asked for a frame
  private woken = new AbortController();

  constructor(private readonly options: ResealerOptions) {}

  /** Asks for a new frame in the key block of a roster, once in its epoch. */
  ask(roster: SignedRoster): void {
    const name = formatGroupName(nameOf(roster));
    if (this.options.isSecondary()) return;
    if (isAdminOf(roster, this.options.self)) return this.markDue(nameOf(roster));
    if (this.asked.get(name) !== roster.epoch) this.options.signal(roster);
    this.asked.set(name, roster.epoch);
  }

  /** Asks in all groups at a relay, after that has got the client's lasting card. */
  askAll(relay: Key | undefined): void {
    for (const [, { roster }] of this.options.table.states()) if (relay !== undefined && roster?.relay === relay) this.ask(roster);
  }

  /** Takes a member's request for a new frame. */
  requested(group: GroupName, member: Key): void {
    if (this.unsealed(this.options.table.get(group)?.state).includes(member)) this.markDue(group);
  }

  /** Looks at a group after a fetch has changed it. The pass at a login may have seen an older roster, or none. */
  fetched(group: GroupName): void {
    if (!this.options.isSecondary() && this.unsealed(this.options.table.get(group)?.state).length > 0) this.markDue(group);
  }

  /** Looks at all groups now and then, and at those that are due, until the connection ends. */
  async run(link: LogLink): Promise<void> {
    const wake = () => this.woken.abort();
    link.signal.addEventListener('abort', wake);
    for (let all = true; !link.signal.aborted; all = !this.woken.signal.aborted) {
      const groups = all ? this.options.table.states().map(([group]) => group) : [...this.due.values()];
      this.due.clear();
      this.woken = new AbortController();
      await sleep(await this.pass(link, groups), link.signal).catch(() => undefined);
      await sleep(interval, this.woken.signal).catch(() => undefined);
    }
  }

  private markDue(group: GroupName): void {
    this.due.set(formatGroupName(group), group);
    this.woken.abort();
  }

  /** Returns those who have no frame for a lasting card, in a group that the client can change. */
  private unsealed(s: State | undefined): Key[] {
    if (!isHosted(s) || !isAdmin(s, this.options.self) || errorOf(s) !== undefined || s!.roster!.keyBlock.length === 0) return [];
    const frames = framesOf(s!.roster!);
    return [s!.owner, ...s!.roster!.members.keys()].filter((key) => !isLasting(frames.get(key)));
  }

  /** Reseals those of some groups in which a member has a lasting card that is not used yet. It returns the pause that follows. */
  private async pass(link: LogLink, groups: GroupName[]): Promise<number> {
    const stateOf = (group: GroupName) => this.options.table.get(group)?.state;
    const here = groups.filter((group) => stateOf(group)?.roster?.relay === link.relay);
    const wanted = [...new Set(here.flatMap((group) => this.unsealed(stateOf(group))))];
    let pause = lookupPause;
    const cards = await this.options.cards.find(link, wanted).catch((err: unknown) => {
      if (mayPass(err)) {
        pause = rosterPause;
        for (const group of here) this.markDue(group);
      }
      return this.options.cards.known(wanted);
    });
    for (const group of here) {
      for (let attempt = 0; attempt < maxAttempts && !link.signal.aborted; attempt++) {
        if (!this.unsealed(stateOf(group)).some((key) => cards.has(key))) break;
        pause = rosterPause;
        const { err } = await this.options.reseal(group, stateOf(group)!.roster!.id);
        if (err !== undefined) break;
      }
    }
    return pause;
  }
}
