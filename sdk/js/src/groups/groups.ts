// A client's groups. It passes calls, letters and logins to the driver of the group that they concern.

import { anySignal, untilAborted } from '../util/abort.js';
import { type Bytes, equal, hex, isBytes, random, u32 } from '../util/bytes.js';
import type { Content } from '../crypto/content.js';
import { checkedKeyBytes, type Key } from '../crypto/identity.js';
import { logKeyOf } from '../crypto/logkeys.js';
import { checkEpoch, groupAddress, type SignedRoster } from '../crypto/roster.js';
import { asError, SottoError } from '../errors.js';
import type { RecordTable } from '../identityrecords/table.js';
import type { Delivery } from '../inbound/inbox.js';
import type { LogLink, LogPort, RosterView } from '../logport.js';
import { sleep } from '../util/timers.js';
import type { Patience } from '../util/patience.js';
import type { Answer } from '../session/requests.js';
import { markRefused } from '../store/refused.js';
import { tabChannel } from '../session/tabs.js';
import { Turns } from '../util/turns.js';
import { Accepted } from './accepted.js';
import { CatchUp } from './catchup.js';
import { type AcceptGroup, Consent } from './consent.js';
import type { Driver } from './driver.js';
import { Drivers } from './drivers.js';
import type { Group } from './group.js';
import { type Invitation, Invitations } from './invitations.js';
import { LastingCards, type LastingCardsOptions } from './lasting.js';
import { recordLeaving, repeatEnds } from './leaving.js';
import { decodeLetter, departureKind, hostedID, isDispensable, linkContent } from './letters.js';
import type { LinkUser } from './linkuser.js';
import { byRank, pagesOfGroups, type Row } from './list.js';
import { Lister } from './lister.js';
import { LogAccess, requireLogs } from './logaccess.js';
import { Login } from './login.js';
import { doubted, reasonOf } from './machine/errors.js';
import type { Call, Departed, Done, Event, Letter, Op } from './machine/events.js';
import { admins, epoch, errorOf, isAdmin, isHosted, isJoined, type State } from './machine/state.js';
import { Mailer, type MailerOptions } from './mailer.js';
import { formatGroupName, type GroupName, parseGroupName } from './name.js';
import { decodeRosterNotice } from './notice.js';
import { hasLostWriting, readersMarker } from './readers.js';
import type { GroupRecord } from './record.js';
import { Resealer } from './reseal.js';
import { Rosters, type RostersOptions } from './rosters.js';
import { GroupTable, type GroupTableOptions } from './table.js';

/** The most names with retained values that are remembered for a group. */
const keptNames = 1024;

/** How long a login waits for the relay's answer about the lasting card. */
const cardPatience = 5000;

export interface GroupsOptions extends GroupTableOptions, LastingCardsOptions, MailerOptions,
  Omit<RostersOptions, 'latestTime' | 'cards' | 'needsFrame'> {
  prefix: string; // of names in the storage
  records: RecordTable;
  patience: Patience;
  hasStorage: boolean; // otherwise only the relay knows the client's groups
  /** Other devices of the identity are likely to be online. */
  isShared: boolean;
  /** The client is a worker of a pool, and so never has the inbox to itself. */
  isWorker?: boolean;
  /** Reports whether the client is connected, and its letters go to another session. */
  lacksInbox?(): boolean;
  accept: AcceptGroup | undefined;
  /** Clears the retained value of a topic, given by its name on the wire. */
  clear(name: string): Promise<void>;
  isSecondary(): boolean;
  /** See Connection.online. */
  online(): Promise<AbortSignal>;
  retry: LogPort['retry'];
  onError(err: SottoError): void;
}

export class Groups {
  links: LinkUser | undefined;
  /** A letter about links was left at the relay, because `links` was not set. */
  hasSkipped = false;
  readonly table: GroupTable;
  private readonly self: Key;
  readonly login = new Login();
  readonly consent: Consent;
  readonly accepted: Accepted;
  readonly catchUp: CatchUp;
  readonly rosters: Rosters;
  readonly logs: LogAccess;
  private readonly invitations = new Invitations((invitation) => this.resumeInvitation(invitation));
  private readonly cards: LastingCards;
  private readonly mailer: Mailer;
  private readonly resealer: Resealer;
  private readonly life = new AbortController();
  private readonly drivers: Drivers;
  private readonly turns = new Turns(); // keeps calls in order while their addresses are computed
  /** The keys that have caused an event since a group's epoch or login changed, because they or this client missed a key. */
  private readonly prompted = new WeakMap<Group, { period: string; keys: Set<Key> }>();
  private channel: BroadcastChannel | undefined; // names the groups that another tab has changed
  private lister: Lister | undefined; // of the latest session that lists groups
  private closed: SottoError | undefined;

  constructor(readonly options: GroupsOptions) {
    const { storage, prefix } = options;
    this.self = options.identity.key;
    this.table = new GroupTable(options);
    this.catchUp = new CatchUp(this.table);
    this.accepted = new Accepted({
      self: this.self, table: this.table, records: options.records, life: this.life.signal, isSecondary: () => options.isSecondary(),
      feed: (group, membership) => this.withDriver(group, (driver) => driver.feed({ type: 'recorded', membership })),
      now: () => this.login.now(),
      onError: (err) => this.report(err),
    });
    const { accept } = options;
    this.consent = new Consent(
      accept && ((owner, id, inviter) => this.ask(accept, { owner, id }, inviter)),
      (err) => options.onError(asError(err)),
      (group) => this.links?.wants(group) || this.accepted.hasRequest(group),
      (group) => this.accepted.includes(group),
    );
    this.logs = new LogAccess(this.self, this.table, (group, op) => this.call(group, op));
    this.cards = new LastingCards(options);
    this.mailer = new Mailer(options, async (key) => (await this.cards.find(this.login.link, [key])).has(key));
    this.resealer = new Resealer({
      self: this.self, table: this.table, cards: this.cards, isSecondary: () => options.isSecondary(),
      reseal: (group, roster) => this.request(group, { op: 'reseal', keys: [], roster }),
      signal: (roster) => void this.askForFrame(roster).catch((err: unknown) => this.report(err)),
    });
    this.rosters = new Rosters({
      ...options, cards: this.cards, latestTime: () => this.login.latestTime(), needsFrame: (roster) => this.resealer.ask(roster),
    });
    this.drivers = new Drivers(this.table, {
      self: this.self, storage, prefix, consent: this.consent, invitations: this.invitations, rosters: this.rosters,
      current: () => ({ env: this.login.env(), link: this.login.link, secondary: options.isSecondary() }),
      send: (...args) => this.mailer.send(...args),
      leave: (...args) => recordLeaving(options.ask, ...args),
      recorded: (group) => this.accepted.recorded(group),
      readRecord: (signal) => this.accepted.refresh(signal).catch((err: unknown) => this.report(err)),
      hold: (group) => this.table.hold(group),
      show: async (group, snapshot, cause) => {
        const hasChanged = snapshot.state !== this.table.get(group)?.state;
        // Mark the unsent edits and entries as refused before the application hears of the change. This is repeated at each
        // start, in case of a crash.
        if (hasChanged && hasLostWriting(snapshot.state, group.id, this.self)) {
          await markRefused(storage, this.self, group).catch((err: unknown) => this.report(err));
        }
        await this.table.show(group, snapshot, cause).finally(() => this.accepted.wake());
        if (cause?.type === 'fetched' && cause.roster) this.links?.listed(formatGroupName(group), cause.roster.epoch);
        if (hasChanged && cause?.type === 'fetched') this.resealer.fetched(group);
      },
      onStored: (group) => this.channel?.postMessage(formatGroupName(group)),
      onDeparture: (...args) => this.announceDeparture(...args),
      onIdle: (driver) => this.drivers.drop(driver),
      onMissed: (err) => this.lister?.repeatAfter(err),
      onError: (err) => this.report(err),
    });
  }

  /** Reads the stored groups. One that is damaged is reported, and the others serve. */
  async load(): Promise<void> {
    const { storage, prefix } = this.options;
    const use = async (name: string, f: (driver: Driver) => Promise<void>) => this.withDriver(parseGroupName(name), f);
    const report = (err: unknown) => this.report(err);
    if (this.channel === undefined && !this.closed) {
      this.channel = tabChannel(prefix);
      this.channel?.addEventListener('message', ({ data }) => void use(String(data), (driver) => driver.reload()).catch(report));
    }
    const records = (await storage.list(prefix)) as [string, GroupRecord][];
    this.table.quiet = true;
    for (const [name, { version }] of records) {
      await use(name.slice(prefix.length), async (driver) => {
        if (version !== undefined || this.options.isSecondary()) return driver.feed({ type: 'tick' });
        await driver.feed({ type: 'late' }); // a record without a version has no roster, even if the owner has offered one
        await driver.editRetained((names) => names);
      }).catch(report);
    }
    this.table.quiet = false;
    await this.options.records.load();
    if (this.options.isShared) this.options.records.use();
    this.accepted.start();
    await this.links?.loaded;
  }

  close(err: SottoError): void {
    this.closed = err;
    this.life.abort(err);
    this.invitations.clear();
    this.channel?.close();
    this.channel = undefined;
    for (const driver of this.drivers.all()) driver.close(err);
  }

  /** A session has begun, and lasts until the signal is aborted. */
  connecting(signal: AbortSignal): void {
    this.login.begin(signal);
    signal.addEventListener('abort', () => {
      this.invitations.clear();
      this.tick();
    });
  }

  /** Gives the relay the client's lasting card, and waits briefly for the answer. It never rejects. */
  async publishCard(relay: Key | undefined, signal: AbortSignal): Promise<void> {
    const answered = new AbortController();
    void this.options.patience.repeat(() => this.cards.publish(signal), signal)
      .then((isNew) => isNew && this.resealer.askAll(relay))
      .catch((err: unknown) => this.report(err)).finally(() => answered.abort());
    await sleep(cardPatience, answered.signal).catch(() => undefined);
  }

  private async askForFrame({ owner, group: id, admins: { keys }, epoch: current }: SignedRoster): Promise<void> {
    const letters = [owner, ...keys].map((peer): Letter => ({ kind: 'needFrameSignal', peer, epoch: current }));
    const [failure] = await this.mailer.send({ owner, id }, await groupAddress(owner, id), letters, true);
    if (failure !== undefined) throw failure.err;
  }

  /** The relay has said what it can do. */
  connected(link: LogLink, capabilities: Answer): void {
    const lists = this.login.complete(link, capabilities, this.options.isSecondary());
    this.tick();
    if (!lists) return;
    this.catchUp.expectList();
    this.lister = new Lister(() => this.list(link), link.signal, this.options);
    void this.lister.run().then(() => {
      if (link.signal.aborted) return;
      this.catchUp.listed([]); // in case the list has failed
      this.login.listing = false;
      this.tick();
      this.resealer.run(link).catch((err: unknown) => this.report(err));
    });
  }

  /** A standby session has got the primary role. The device that had it may have left invitations unanswered. */
  promoted(): void {
    if (this.login.link !== undefined) void this.lister?.run(); // otherwise the login's own list is still to come
  }

  /** Passes the rows of the relay's list to their groups. Invitations come last, unless none can be accepted. */
  private async list(link: LogLink): Promise<void> {
    const pass = ({ owner, id, rank, ...row }: Row) =>
      this.withDriver({ owner, id }, (driver) => driver.feedListed({ type: 'listed', ...row }, rank, link));
    const invitations: Row[] = [];
    const accepted: Row[] = [];
    const ended: Row[] = [];
    let isFirstPage = true;
    for await (const rows of pagesOfGroups((after) => this.options.ask('list_groups', { after }, link.signal))) {
      if (isFirstPage && (rows.length > 0 || !this.table.isEmpty)) await this.accepted.refresh(link.signal);
      isFirstPage = false;
      const isKnown = (row: Row) => this.table.get(row) !== undefined || row.owner === this.self || this.accepted.includes(row);
      const wanted = rows.filter((row) => (isKnown(row) || this.consent.isPossible) && !this.accepted.hasEnded(row));
      ended.push(...rows.filter((row) => this.accepted.hasEnded(row)));
      // What another device has accepted is no invitation.
      for (const row of wanted) row.used ||= !row.left && this.accepted.includes(row) && !isJoined(this.table.get(row)?.stored);
      accepted.push(...wanted.filter((row) => !row.left && this.accepted.includes(row)));
      invitations.push(...wanted.filter((row) => !row.used && !row.left));
      await Promise.all(wanted.filter((row) => row.used || row.left).map(pass));
    }
    this.catchUp.listed(accepted);
    void repeatEnds(this.options.ask, link, ended);
    await Promise.all(byRank(invitations).map(pass));
  }

  /** Has an invitation fetched after it was postponed. */
  private resumeInvitation({ address, rank }: Invitation): void {
    const { link } = this.login;
    if (link === undefined || !this.consent.isPossible) return;
    this.withDriver(address, (driver) => driver.feedListed({ type: 'listed' }, rank, link)).catch((err: unknown) => this.report(err));
  }

  /** Takes the event `roster_changed`, and throws if it is invalid. The publications that follow it are held back. */
  notice(notice: Answer): void {
    const { address, event } = decodeRosterNotice(notice);
    if (address === undefined) {
      this.lister?.repeat(); // the relay may have left a group out of its list
      return this.drivers.all().forEach((driver) => driver.notice(event));
    }
    this.drivers.find(address)?.notice(event);
    if (!event.removed) this.noticeAdmission(address).catch((err: unknown) => this.report(err));
  }

  /** Fetches a group that the client has asked to join and that now lists it. The invitation may go to another device. */
  private async noticeAdmission(address: Bytes): Promise<void> {
    for (const group of (this.links?.wanted() ?? []).map(parseGroupName)) {
      const isAdmitted = equal(await groupAddress(group.owner, group.id), address) && !isJoined(this.table.get(group)?.stored);
      if (isAdmitted) await this.withDriver(group, (driver) => driver.feed({ type: 'listed' }));
    }
  }

  private tick(): void {
    for (const driver of this.drivers.all()) void driver.feed({ type: 'tick' });
  }

  /** Makes a group that this client owns. */
  async create(id = hex(random(16))): Promise<Group> {
    const name = { owner: this.self, id };
    await this.call(name, 'create');
    return this.table.handle(name);
  }

  async createReadOnly(): Promise<Group> {
    await this.options.retry(async (link) => requireLogs(link));
    return this.create(hex(random(8)) + readersMarker);
  }

  /** Runs an operation on one of this client's handles. */
  async change(group: Group, op: Op, keys: Key[] = [], acceptsLoss = false): Promise<void> {
    if (!this.table.isCurrent(group)) throw new SottoError('denied', "the group is not among this client's groups");
    if (op === 'add') for (const key of keys) checkedKeyBytes(key);
    if (this.table.get(group) === undefined) {
      const session = await this.options.online(); // the machine looks for an unknown group only if there is one
      const needsGroup = op === 'add' || op === 'remove' || group.owner === this.self;
      if (needsGroup && (!session.aborted || !this.options.hasStorage)) await this.options.patience.repeat(() => this.find(group));
    }
    if (op === 'remove') await this.clearRetained(group, keys[0]!);
    return this.call(group, op, [...new Set(keys)], acceptsLoss);
  }

  /** Clears the values that this client has retained under blinded names, unless it may not remove the member. */
  private async clearRetained(group: Group, member: Key): Promise<void> {
    const { state } = group;
    if (!state?.retained.length || !isAdmin(state, this.self) || (this.self !== group.owner && isAdmin(state, member))) return;
    const cleared = new Set<string>();
    // The others are left for the next epoch: a refusal must not keep a member in the group.
    await Promise.all(state.retained.map((name) =>
      this.options.clear(name).then(() => cleared.add(name), (err: unknown) => this.options.onError(asError(err)))));
    if (cleared.size > 0) await this.withDriver(group, (driver) => driver.editRetained((names) => names.filter((name) => !cleared.has(name))));
  }

  /** Records a blinded name under which a value is about to be retained, so that a removal can clear it. */
  async retains(group: Group, name: string): Promise<void> {
    if (!isAdmin(group.state, this.self) || group.state!.retained.includes(name)) return;
    await this.withDriver(group, (driver) => driver.editRetained((names) => [...names, name].slice(-keptNames)));
  }

  /** Reports whether a group's publications must wait, because this client may have missed a removal. */
  isHolding(group: Group): boolean {
    const holding = group.state?.roster !== undefined && this.table.get(group)!.released !== this.login.count;
    // A secondary client compares rosters only when it must.
    if (holding && isHosted(group.state) && this.options.isSecondary()) this.prompt(group, 'holding', { type: 'late' });
    return holding;
  }

  /**
   * Waits while the client is finding out whether it has missed a removal, so that the next publication is not sealed under a
   * key that a removed member has. For a hosted group, that takes a connection.
   */
  async awaitKey(group: Group): Promise<void> {
    if (group.state === undefined) await this.options.patience.repeat(() => this.find(group));
    return this.table.until(() => {
      if (this.login.env().status === 'online') return !this.isHolding(group);
      return !isHosted(group.state) || errorOf(group.state) !== undefined;
    }, this.life.signal);
  }

  /**
   * Fetches a group that the application uses and this device does not know, as after a start without storage. It is no error if
   * the identity has no such group at the relay.
   */
  async find(group: GroupName, signal?: AbortSignal): Promise<void> {
    const isKnown = () => this.table.get(group) !== undefined;
    const fetch = async (link: LogLink) => {
      await this.accepted.refresh(link.signal);
      // The relay's roster may still list an identity that has left.
      if (!isKnown() && !this.accepted.hasLeft(group)) await this.call(group, 'compare');
    };
    try {
      if (!isKnown()) await untilAborted(this.options.retry(fetch, signal), signal);
    } catch (err) {
      const reason = reasonOf(asError(err));
      if (!isKnown() && reason !== 'notHosted' && reason !== 'unsupported') throw err;
    }
  }

  /** Tries to get the key of a later epoch, under which somebody has published. */
  askForKey(group: Group): void {
    this.prompt(group, this.self, { type: 'late' });
  }

  /** Shares the key again with a member that has published under an older one. */
  tellAgain(group: Group, member: Key): void {
    if (member !== this.self && isAdmin(group.state, this.self) && group.has(member)) this.prompt(group, member, { type: 'outdated', member });
  }

  private prompt(group: Group, who: string, event: Event): void {
    const period = `${epoch(group.state)} ${this.login.count}`;
    if (this.prompted.get(group)?.period !== period) this.prompted.set(group, { period, keys: new Set() });
    const { keys } = this.prompted.get(group)!;
    if (keys.size < keys.add(who).size) this.withDriver(group, (driver) => driver.feed(event)).catch((err: unknown) => this.report(err));
  }

  /** See LogPort. */
  host(link: LogLink, group: GroupName, signal?: AbortSignal): Promise<void> {
    return this.consent.grant(group, () => this.logs.host(link, group, signal));
  }

  /** See LogPort. */
  view(link: LogLink, group: GroupName, seen?: Bytes): Promise<RosterView> {
    return this.logs.view(link, group, seen);
  }

  /** Takes a message for which isAboutGroup holds. It rejects with `denied` if that is invalid. After onQueued, no other can overtake it. */
  async receive(from: Key, id: Bytes, content: Content, onQueued?: () => void): Promise<void> {
    const { letter, group } = await decodeLetter(from, id, content).then((decoded) => {
      if (decoded.letter.roster?.relay) checkEpoch(decoded.letter.roster, this.login.latestTime()); // only the owner signs any other
      return decoded;
    }).catch((err: unknown) => {
      throw new SottoError('denied', `ignored a letter about a group from ${from}: ${asError(err).message}`);
    });
    if (letter.kind === 'needFrameSignal') return this.requestFrame(group as Bytes, from);
    const logKeys = letter.kind === 'rosterLetter' ? await logKeyOf(letter.key!) : [];
    const withdrawn = letter.kind === 'leaveSignal' ? this.links?.left(from, group as Bytes, letter.epoch!, id) : undefined;
    const handled = this.withDriver(group, (driver) => {
      onQueued?.();
      return driver.request({ type: 'received', letter, logKeys });
    });
    const [{ err, failures }] = await Promise.all([handled, withdrawn]);
    for (const failure of failures) this.report(failure.err);
    if (letter.kind === 'needKeySignal') this.requestFrame(group as Bytes, from); // its other devices would need the key too
    if (err === undefined || reasonOf(err) === 'removed') return; // a removed client has nothing left to do
    // A hosted group's keys can come out of order after an absence.
    const isOvertaken = reasonOf(err) === 'invalidLetter' && letter.kind === 'keyLetter' && isDispensable(id);
    if (!isOvertaken) throw err;
  }

  /**
   * Puts an invitation to the application. Any device of a shared identity can open the owner's letters, which at a login arrive
   * before the record of what the other devices have accepted.
   */
  private ask(accept: AcceptGroup, group: GroupName, inviter: Key): boolean | Promise<boolean> {
    const isLoggingIn = this.login.link === undefined || this.login.listing;
    if (!this.options.isShared || !isLoggingIn) return accept(group.owner, group.id, inviter);
    return this.accepted.refresh(this.life.signal).then(() => {
      if (this.closed) return false;
      return this.accepted.includes(group) || accept(group.owner, group.id, inviter);
    });
  }

  private requestFrame(address: Bytes, member: Key): void {
    const name = this.drivers.find(address)?.name;
    if (name !== undefined) this.resealer.requested(name, member);
  }

  /** Takes a letter about invitation links. A client that does not use them leaves it at the relay, unless it is a departure. */
  async receiveForLinks(delivery: Delivery, data: Bytes): Promise<void> {
    if (this.links !== undefined || data[0] === departureKind) return this.links?.receive(delivery, data);
    this.hasSkipped = true;
    return delivery.settle('skip');
  }

  /** Lets the links of this client and of the other admins outlast an epoch (spec invitations.md, "When links end"). */
  private async announceDeparture(group: GroupName, { from, to }: Departed, state: State): Promise<void> {
    const report = (err: unknown) => this.report(err);
    await this.links?.departed(formatGroupName(group), from, to).catch(report);
    const departure = linkContent(departureKind, group, u32(from), u32(to));
    for (const admin of [...admins(state), group.owner]) {
      if (admin === this.self) continue;
      this.options.send(admin, departure, { id: hostedID(), toIdentity: true, quiet: true }).catch(report);
    }
  }

  /** Runs an operation without consenting to join the group. */
  request(group: GroupName, call: Omit<Call, 'type' | 'token'>): Promise<Done> {
    return this.withDriver(group, (driver) => driver.request({ type: 'call', ...call }));
  }

  /** Shows what another tab has stored of a group. */
  reload(group: GroupName): Promise<void> {
    return this.withDriver(group, (driver) => driver.reload());
  }

  /** Runs an operation to its end. Without a host, members that could not be told are reported, unless they are being added. */
  private async call(group: GroupName, op: Op, keys: Key[] = [], acceptsLoss = false): Promise<void> {
    // The end of a group can be recorded only if its beginning has been.
    if (op === 'leave' && group.owner === this.self) await this.settleRecord();
    const request = () => this.request(group, { op, keys, acceptsLoss });
    const { err, failures } = await (op === 'leave' ? request() : this.consent.grant(group, request));
    const fatal = err ?? failures.find((f) => (op === 'add' && keys.includes(f.peer)) || op === 'leave' || f.err.code === 'closed')?.err;
    for (const failure of failures) if (failure.err !== fatal) this.report(failure.err);
    if (fatal !== undefined) throw err ?? doubted(fatal); // without `err`, the change was made and only a letter failed
    // The page may be closed next. After a failure, this is repeated in the background.
    if (op === 'leave') await this.settleRecord();
  }

  /** Waits until what this device has joined or left is recorded, unless there is no connection. It never rejects. */
  async settleRecord(...limits: AbortSignal[]): Promise<void> {
    const { link } = this.login;
    if (link?.signal.aborted !== false) return;
    await this.accepted.flush(anySignal([link.signal, ...limits])).catch(() => undefined);
  }

  /** Calls f with the driver for a name or an address. An idle driver may be dropped, so f must use it at once. */
  private async withDriver<T>(group: GroupName | Bytes, f: (driver: Driver) => Promise<T>): Promise<T> {
    const name = isBytes(group) ? undefined : { owner: group.owner, id: group.id };
    const address = name === undefined ? (group as Bytes) : await this.turns.run('', () => groupAddress(name.owner, name.id));
    if (this.closed) throw this.closed;
    return f(this.drivers.open(address, name));
  }

  /** Reports an error of work that nobody waits for, unless the next call that needs the roster will report it. */
  report(err: unknown): void {
    const error = asError(err);
    if (!['closed', 'disconnected', 'not-here', 'not-in-room', 'unsupported-version'].includes(error.code)) this.options.onError(error);
  }
}
