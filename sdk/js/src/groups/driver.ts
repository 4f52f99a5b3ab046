// Feeds events to the machine of one group, stores its State, and then has its effects performed. It makes no decisions.

import type { Bytes } from '../util/bytes.js';
import type { Key } from '../crypto/identity.js';
import { asError, type MovedError, type SottoError } from '../errors.js';
import type { LogLink } from '../logport.js';
import type { Storage } from '../store/storage.js';
import { exclusively } from '../session/tabs.js';
import { mayPass } from '../util/patience.js';
import { Turns } from '../util/turns.js';
import type { Consent } from './consent.js';
import type { Invitations } from './invitations.js';
import { nameOf } from './letters.js';
import { doubted, reasonOf } from './machine/errors.js';
import type {
  Call, Departed, Done, Effect, Env, Event, Failure, Fetch, Fetched, Letter, Noticed, Output, Received, Send, Sign, Submit,
} from './machine/events.js';
import { Machine } from './machine/machine.js';
import { moved } from './machine/move.js';
import { ended, hasEnded, isHosted, isJoined, keyEpoch, type Membership, type State } from './machine/state.js';
import { formatGroupName, type GroupName } from './name.js';
import { decodeRecord, encodeRecord, type GroupRecord } from './record.js';
import type { Rosters } from './rosters.js';
import { markUntold, Untold } from './untold.js';

/** How long a group rests after its storage has failed. */
const storeRetry = 10_000;

/** A group as a step has left it. */
export interface Snapshot {
  /** While the relay says that the client has been removed, this has ended, although the stored one keeps its keys. */
  state: State;
  stored: State;
  /** The owner's last key letter showed that it keeps no roster. */
  rosterless: boolean;
  /** The login after which the machine has stopped holding publications. */
  released: number | undefined;
  /** The connection on which the relay has the same roster. */
  synced: LogLink | undefined;
  moved?: MovedError;
}

/** What the drivers of a client share. */
export interface Surroundings {
  self: Key;
  storage: Storage;
  prefix: string; // of names in the storage
  rosters: Rosters;
  consent: Consent;
  invitations: Invitations;
  current(): { env: Env; link: LogLink | undefined; secondary: boolean };
  /** Queues letters, and returns the recipients for which that has failed. */
  send(group: GroupName, address: Bytes, letters: Letter[], hosted: boolean): Promise<Failure[]>;
  /** Tells the relay that the client has left a group. It must not reject. */
  leave(link: LogLink, address: Bytes, epoch: number): Promise<void>;
  /** Gets the record of the groups that the identity's devices have accepted. It must not reject. */
  readRecord(signal: AbortSignal): Promise<void>;
  /** Returns what that record says of a group, if a device has ever joined it. */
  recorded(group: GroupName): Membership | undefined;
  /** Makes a group's publications wait, at once and until it is shown again. */
  hold(group: GroupName): void;
  /** Shows a stored group to the application. It is awaited before anybody is told. `cause` is undefined for another tab's change. */
  show(group: GroupName, snapshot: Snapshot, cause?: Event): Promise<void>;
  onStored(group: GroupName): void;
  /** It is awaited before the state is shown, and must not reject. */
  onDeparture(group: GroupName, departed: Departed, state: State): Promise<void>;
  /** The group is unknown or has ended, and waits for nothing, so the driver can be dropped. */
  onIdle(driver: Driver): void;
  /** A group that the client has not joined could not be fetched or stored. No machine will try that again. */
  onMissed(err: SottoError): void;
  onError(err: SottoError): void;
}

export class Driver {
  /** Undefined while only the address is known. */
  name: GroupName | undefined;
  private machine: Machine;
  private stored: { state: State; rosterless: boolean; revision?: number } | undefined;
  private shown: Pick<Snapshot, 'released' | 'synced' | 'moved'> = { released: undefined, synced: undefined };
  private readonly turns = new Turns();
  private queued = 0;
  private readonly pending = new Map<number, (done: Done) => void>(); // by token
  private token = 0;
  private decision: Promise<boolean> | undefined; // that the machine waits for
  private keyLetter: Letter | undefined; // the latest, which may wait for that decision
  private hasRefused = false; // the application has called leaveGroup since it was last asked
  private notices: Noticed[] = []; // for the next step
  private unlistedAt: number | undefined; // the latest login, while the relay's word of a removal stands
  private cost = 0; // of fetching the invitation, which is refunded if the client joins
  private rank = 0; // of that invitation
  private timer: ReturnType<typeof setTimeout> | undefined;
  private closed: SottoError | undefined;

  constructor(private readonly around: Surroundings, readonly address: Bytes) {
    this.machine = new Machine(around.self);
  }

  /** Queues an event, and resolves when its step is over. It never rejects. With a link, the event is dropped if that ends first. */
  feed(event: Event, link?: LogLink): Promise<void> {
    return this.inTurn(async () => (link?.signal.aborted ? undefined : this.step(event)));
  }

  /** Feeds a row of the relay's list, with its rank among the invitations. */
  feedListed(event: Event, rank: number, link: LogLink): Promise<void> {
    this.rank = rank;
    return this.feed(event, link);
  }

  /**
   * Takes the relay's notice. Publications wait from now on, so the connection need not wait for the step, which another tab
   * or the storage may delay.
   */
  notice(event: Noticed): void {
    const isQueued = this.notices.length > 0;
    const isGeneral = (e: Noticed) => e.roster === undefined && !e.removed;
    // The last notice of each sort says all that matters, so a relay cannot make the list grow.
    this.notices = [...this.notices.filter((e) => isGeneral(e) !== isGeneral(event)), event];
    if (this.name !== undefined) this.around.hold(this.name);
    if (!isQueued) void this.feed({ type: 'tick' });
  }

  /** Queues an event that ends with Done. */
  request(event: Omit<Call, 'token'> | Omit<Received, 'token'>): Promise<Done> {
    const token = ++this.token;
    if (event.type === 'call' && event.op === 'leave') this.hasRefused = true;
    return new Promise((resolve) => {
      if (this.closed) return resolve({ type: 'done', token, err: this.closed, failures: [] });
      this.pending.set(token, resolve);
      void this.inTurn(async () => {
        if (this.pending.has(token)) await this.step({ ...event, token });
      });
    });
  }

  /** Shows what another tab has stored. That tab performs the effects, so only a machine that may be new gets a tick. */
  reload(): Promise<void> {
    return this.inTurn(() => (this.shown.released === undefined ? this.step({ type: 'tick' }) : this.show()));
  }

  /** Stores the group in the current format, with other retained names. */
  editRetained(edit: (names: string[]) => string[]): Promise<void> {
    return this.locked(async () => {
      const { state } = this.machine;
      if (state === undefined || this.closed) return;
      await this.store({ ...state, retained: edit(state.retained) }, this.stored!.rosterless);
      await this.show();
    });
  }

  close(err: SottoError): void {
    this.closed = err;
    clearTimeout(this.timer);
    this.failPending(err);
  }

  private inTurn(f: () => Promise<void>): Promise<void> {
    const inOrder = () => (isJoined(this.machine.state) ? f() : this.around.consent.oneAtATime(f));
    return this.locked(inOrder, (err) => this.restart(asError(err)));
  }

  /** Calls f with the stored State in the machine, while no other tab can change it. f must not wait for the relay. */
  private async locked(f: () => Promise<void>, onFailure?: (err: unknown) => void): Promise<void> {
    this.queued++;
    try {
      await this.turns.run('', async () => {
        if (this.closed) return;
        await (this.name === undefined ? f() : exclusively(this.place, () => this.load().then(f))).catch(onFailure);
      });
    } finally {
      if (--this.queued === 0 && this.isDispensable()) this.around.onIdle(this);
    }
  }

  private isDispensable(): boolean {
    const { state } = this.machine;
    const isOver = hasEnded(state) && state!.untold.length === 0 && this.timer === undefined;
    return (state === undefined || isOver) && this.machine.isIdle();
  }

  private get place(): string {
    return this.around.prefix + formatGroupName(this.name!);
  }

  private async load(): Promise<void> {
    const { owner, id } = this.name!;
    const record = (await this.around.storage.get(this.place)) as GroupRecord | undefined;
    const revision = record?.version === 3 ? record.revision : undefined;
    if (record !== undefined && (revision === undefined || revision !== this.stored?.revision)) {
      this.stored = { state: await decodeRecord(record, owner, this.stored?.state.roster), rosterless: record.rosterless ?? false, revision };
    }
    Object.assign(this.machine, { owner, id, state: this.stored?.state });
  }

  private async store(state: State, rosterless: boolean): Promise<void> {
    const record = encodeRecord(state, rosterless);
    await this.around.storage.set(this.place, record);
    this.stored = { state, rosterless, revision: record.revision };
    this.around.onStored(this.name!);
  }

  private async show(cause?: Event): Promise<void> {
    if (this.stored === undefined || this.closed) return;
    const snapshot = { ...this.stored, stored: this.stored.state, ...this.shown };
    if (this.notices.length > 0) snapshot.released = undefined;
    if (this.unlistedAt !== undefined && isJoined(snapshot.state)) snapshot.state = ended(snapshot.state);
    await this.around.show(this.name!, snapshot, cause);
  }

  private async step(event: Event): Promise<void> {
    if (this.closed) return;
    const [m, { env, link, secondary }] = [this.machine, this.around.current()];
    m.secondary = secondary;
    const outputs = [...this.takeDue(env), event].map((e) => m.step(env, e));
    const accept = this.decide(outputs.at(-1)!.effects);
    if (accept !== undefined) outputs.push(m.step(env, { type: 'decided', accept })); // stored before the invitation is acknowledged
    outputs.push(...this.checkJoining(env));
    const rosterless = this.isRosterless(event);
    if (m.state !== undefined && (outputs.some((o) => o.store) || rosterless !== this.stored?.rosterless)) await this.store(m.state, rosterless);
    const effects = outputs.flatMap((o) => o.effects);
    for (const effect of effects) if (effect.type === 'departed') await this.around.onDeparture(this.name!, effect, m.state!);
    this.noteMembership(env);
    this.shown = { released: m.holding() ? undefined : env.login, synced: m.inSync() ? link : undefined, moved: moved(m) };
    await this.show(event);
    const { wake } = outputs.at(-1)!;
    this.wakeIn(wake === 0 ? undefined : Math.max(0, wake - env.now));
    // A roster that is not hosted needs no relay. It is made under the lock, so that another tab cannot come between.
    const local = effects.find((e) => e.type === 'sign' && e.draft.relay === undefined);
    for (const effect of effects) if (effect !== local) this.perform(effect, link!);
    if (local?.type === 'sign') await this.step(await this.around.rosters.sign(link, this.name!, local));
  }

  /** Applies the identity's record to a new membership before that is shown, since the record may end it again. */
  private checkJoining(env: Env): Output[] {
    const isJoining = isJoined(this.machine.state) && !isJoined(this.stored?.state);
    const membership = isJoining ? this.around.recorded(this.name!) : undefined;
    return membership === undefined ? [] : [this.machine.step(env, { type: 'recorded', membership })];
  }

  /** Returns the events that precede the next one. */
  private takeDue({ login }: Env): Event[] {
    const due: Event[] = this.notices.splice(0);
    // Otherwise a secondary client would not find out that it has been added again while it was offline.
    if (this.unlistedAt !== undefined && this.unlistedAt !== login) due.push({ type: 'late' });
    return due;
  }

  private noteMembership({ login }: Env): void {
    const m = this.machine;
    // The machine forgets the relay's word with the connection, but the application must not see the group return for that.
    const staysUnlisted = this.unlistedAt !== undefined && isJoined(m.state) && !m.inSync();
    this.unlistedAt = m.isUnlisted() || staysUnlisted ? login : undefined;
    if (this.cost === 0 || !isJoined(m.state)) return;
    this.around.invitations.charge(-this.cost);
    this.cost = 0;
  }

  /** Asks the application if the machine wants that, and returns the decision if it is known at once. */
  private decide(effects: Effect[]): boolean | undefined {
    const ask = effects.find((e) => e.type === 'decide');
    if (ask === undefined) return undefined;
    this.hasRefused = false;
    const decision = this.around.consent.decide(this.name!, ask.inviter, () => this.hasRefused);
    if (typeof decision !== 'object') return decision;
    this.decision = decision;
    void decision.then((accept) => this.inTurn(async () => {
      if (this.decision === decision) await this.step({ type: 'decided', accept });
    }));
    return undefined;
  }

  private isRosterless(event: Event): boolean {
    const { state } = this.machine;
    if (event.type === 'received' && event.letter.kind === 'keyLetter') this.keyLetter = event.letter;
    if (state?.roster !== undefined) this.keyLetter = undefined;
    if (state?.roster !== undefined || !isJoined(state)) return false;
    if (this.keyLetter?.key!.epoch === keyEpoch(state)) return !this.keyLetter.marked;
    return this.stored?.rosterless ?? false;
  }

  private perform(effect: Effect, link: LogLink): void {
    const { onError } = this.around;
    switch (effect.type) {
      case 'fetch':
        return effect.invitation ? this.fetchInvitation(link, effect) : this.answer(this.fetch(link, effect));
      case 'sign':
        return this.answer(this.sign(link, effect));
      case 'submit':
        return this.answer(this.submit(link, effect));
      case 'send':
        return this.answer(this.send(link, effect));
      case 'done':
        this.pending.get(effect.token)?.({ ...effect, failures: effect.failures.filter(({ err }) => !(err instanceof Untold)) });
        return void this.pending.delete(effect.token);
      case 'report':
        if (effect.err instanceof Untold) return;
        if (!isJoined(this.stored?.state)) this.around.onMissed(effect.err);
        return onError(effect.err);
    }
  }

  private async fetch(link: LogLink, f: Fetch, onCost?: (bytes: number) => void): Promise<Fetched> {
    const fetched = await this.around.rosters.fetch(link, this.address, f, onCost);
    this.name ??= fetched.roster && nameOf(fetched.roster);
    // A letter that has waited arrives before the record.
    if (fetched.roster !== undefined && f.invitation) await this.around.readRecord(link.signal);
    const recorded = fetched.roster !== undefined && !f.joined && this.around.consent.isRecorded(this.name!);
    return { ...fetched, recorded };
  }

  /** Answers the fetch of an invitation within the allowance for those. Its turn includes the step, which may bring a refund. */
  private fetchInvitation(link: LogLink, f: Fetch): void {
    const { machine } = this;
    const { consent, invitations } = this.around;
    const charge = (bytes: number) => {
      this.cost += bytes;
      invitations.charge(bytes);
    };
    void invitations.inTurn(async () => {
      const isExempt = link.signal.aborted || (this.name !== undefined && consent.isRequested(this.name));
      const isPostponed = !isExempt && invitations.postpone({ address: this.address, rank: this.rank });
      await this.feedTo(machine, isPostponed ? { type: 'fetched', logKeys: [] } : await this.fetch(link, f, charge));
    });
  }

  private async sign(link: LogLink, sign: Sign): Promise<Event> {
    const signed = await this.around.rosters.sign(link, this.name!, sign);
    return { ...signed, unsealed: markUntold(signed.unsealed, this.around.onError) };
  }

  /**
   * Submits a roster. If the call that made the roster fails later, its error has an unknown outcome, unless the relay has
   * refused the roster.
   */
  private async submit(link: LogLink, submit: Submit): Promise<Event> {
    const token = this.machine.changing();
    const finish = this.pending.get(token);
    if (finish !== undefined) this.pending.set(token, (done) => finish({ ...done, err: done.err && doubted(done.err) }));
    const submitted = await this.around.rosters.submit(link, submit);
    const { err } = submitted;
    const isRefused = err !== undefined && reasonOf(err) !== 'disconnected' && !mayPass(err);
    if (isRefused && this.pending.has(token)) this.pending.set(token, finish!);
    return submitted;
  }

  private async send(link: LogLink | undefined, { letters, left }: Send): Promise<Event> {
    const hosted = isHosted(this.machine.state);
    const failures = await this.around.send(this.name!, this.address, letters, hosted);
    if (left !== 0 && link !== undefined) await this.around.leave(link, this.address, left);
    return { type: 'sent', failures: hosted ? markUntold(failures, this.around.onError) : failures };
  }

  private answer(answer: Promise<Event>): void {
    const { machine } = this;
    void answer.then((event) => this.feedTo(machine, event));
  }

  /** Feeds the answer to an effect, unless the machine has been replaced by then. */
  private feedTo(machine: Machine, event: Event): Promise<void> {
    return this.inTurn(async () => (this.machine === machine ? this.step(event) : undefined));
  }

  private wakeIn(ms: number | undefined): void {
    clearTimeout(this.timer);
    this.timer = undefined;
    if (ms !== undefined && !this.closed) this.timer = setTimeout(() => void this.feed({ type: 'tick' }), ms);
  }

  /** Replaces a machine whose State could not be read or stored, as a crash would. */
  private restart(err: SottoError): void {
    if (this.closed) return;
    if (this.pending.size === 0) this.around.onError(err);
    if (!isJoined(this.stored?.state)) this.around.onMissed(err);
    this.failPending(err);
    this.decision = undefined;
    this.machine = new Machine(this.around.self);
    this.machine.state = this.stored?.state;
    if (this.stored !== undefined) this.wakeIn(storeRetry);
  }

  private failPending(err: SottoError): void {
    for (const [token, resolve] of this.pending) resolve({ type: 'done', token, err, failures: [] });
    this.pending.clear();
  }
}
