import type { Login } from './channelport.js';
import type { Identity } from './crypto/identity.js';
import { asError, malformed } from './errors.js';
import type { Parts } from './parts.js';
import { keepAttached } from './session/attach.js';
import type { Mode } from './session/mode.js';
import type { Answer } from './session/requests.js';
import type { Session } from './session/session.js';
import { anySignal } from './util/abort.js';
import { newFrame, Type } from './wire/frame.js';
import { requestServers } from './wire/nodeinfo.js';

/** For so many ms, a client that has lost its connection takes the primary role back when it has a new one. */
const reclaimTime = 120_000;

export interface LoginOptions {
  identity: Identity;
  mode: Mode;
  /** Whether the application expects a durable relay. */
  durable: boolean;
}

/**
 * Takes a client through each session that its `Connection` begins. It restores the client's state at the relay, publishes the
 * card, and follows the changes of the session's role.
 */
export class Logins {
  /** The present session, if there is one. */
  session: Session | undefined;
  /** This signal is aborted when the latest session ends. */
  sessionSignal: AbortSignal | undefined;
  /** The login that is in progress. It resolves after the session's card has been published. */
  pending: Promise<void> | undefined;
  /** Whether the relay has left this standby client without the primary role in its latest session. */
  private lacksRole = false;
  /** When the latest session ended, if it had the primary role. */
  private heldRoleAt = -Infinity;
  /** Aborting this ends what the client does for its present role. */
  private duties = new AbortController();

  constructor(private readonly options: LoginOptions, private readonly parts: Parts) {}

  get isConnected(): boolean {
    return this.session !== undefined && this.pending === undefined;
  }

  get isSecondary(): boolean {
    return this.parts.role.secondary || this.lacksRole;
  }

  /** Starts a session, which ends when the signal is aborted. */
  begin(session: Session, signal: AbortSignal): void {
    const { events, filesIn, groups, lateReceipts, relay, reporter, servers, transmitter, worker } = this.parts;
    this.session = session;
    this.sessionSignal = signal;
    reporter.up();
    worker?.connect(session, signal);
    groups.connecting(signal);
    signal.addEventListener('abort', () => this.end(session));
    reporter.checkPrivacy(servers.selected.url);
    if (this.options.durable && !session.relay.durable) reporter.relayIsNotDurable();
    this.restore(session, signal);
    filesIn.rewind();
    lateReceipts?.rewind();
    transmitter.write(session, signal).catch((err: unknown) => {
      if (!signal.aborted) events.emit('error', asError(err));
    });
    session.send(newFrame(Type.nodeInfo, { payload: requestServers }));
    if (session.legacy) relay.giveUp();
    this.reclaimRole(session);
    this.assumeRole(session, [
      // The answer about the card follows the capabilities, which say whether the relay lists groups.
      session.legacy ? undefined : groups.publishCard(session.relay.key, signal).then(() => groups.catchUp.wait(signal)),
    ]);
  }

  private end(session: Session): void {
    const { inbox, receiver, requests } = this.parts;
    this.session = undefined;
    requests.disconnect();
    receiver.leftUnread.clear(); // the next session gets them again
    if (this.options.mode.isStandby) inbox.surrender();
    this.heldRoleAt = session.secondary ? -Infinity : performance.now();
  }

  /** Asks for the relay's capabilities, and repeats the requests whose effects have ended with the previous session. */
  private restore(session: Session, signal: AbortSignal): void {
    const { matches, publications, relay, requests, visibility, watches } = this.parts;
    requests.connect(session, [
      relay.request(), ...visibility.restore(), ...publications.rejoin(), ...watches.restore(), ...matches.again(),
    ]);
    if (!session.legacy) return;
    // A legacy relay has no presence, so it would never correct the presence that an earlier relay has reported.
    publications.forgetPresent();
    watches.forget();
    this.loggedIn({ session, signal, capabilities: {} });
  }

  /** Takes the relay's answer to `capabilities`. */
  adopt(answer: Answer): void {
    const { listeners, pacer, relay, reporter, transmitter, worker } = this.parts;
    pacer.adopt(answer);
    transmitter.adopt(answer);
    listeners.wake();
    worker?.update();
    if (this.session !== undefined) this.loggedIn({ session: this.session, signal: this.sessionSignal!, capabilities: answer });
    if (typeof answer.keepalive_ms === 'number') this.session?.expectKeepalive(answer.keepalive_ms);
    const clock = relay.wrongClock;
    if (clock !== undefined) reporter.wrongClock(clock);
  }

  /** Starts the parts that need to know the session's capabilities. */
  private loggedIn(login: Login): void {
    const { channelPort, groups, links, recordTable } = this.parts;
    channelPort.loggedIn(login);
    groups.connected(links.loggedIn(login), login.capabilities);
    recordTable.notice();
  }

  /** See `Client.claimPrimary`. */
  async claimPrimary(): Promise<void> {
    const { connection, requests, role } = this.parts;
    if (this.options.mode.secondary) {
      throw malformed('a client with the option secondary cannot become primary; set standby instead');
    }
    await connection.online(); // by then the tabs have settled their roles
    if (role.secondary) return role.claimThroughPrimaryTab();
    try {
      await requests.ask('claim_primary');
    } catch (err) {
      if (asError(err).code !== 'legacy-session') throw err; // such a session is always the primary one
    }
  }

  /** Takes the role from a dead session of this client or of another tab, which the relay may not have noticed yet. */
  private reclaimRole(session: Session): void {
    const { requests, role } = this.parts;
    const reclaims = role.hasStolenLock || (!role.secondary && performance.now() - this.heldRoleAt < reclaimTime);
    if (this.options.mode.isStandby && !session.worker && reclaims && session.secondary) requests.tell('claim_primary', {});
    role.hasStolenLock = false;
  }

  /** Is called when a standby session has got or lost the primary role. */
  changeRole(session: Session): void {
    const { filesIn, groups, inbox, receiver } = this.parts;
    if (session.secondary) {
      inbox.surrender();
      receiver.leftUnread.clear();
    } else {
      filesIn.rewind();
      groups.promoted();
    }
    if (session === this.session) this.assumeRole(session); // otherwise `begin` is yet to come, or the session is ending
  }

  /** Does what the session's role calls for, and emits `connected` after the card and any steps of a login. */
  private assumeRole(session: Session, loginSteps?: unknown[]): void {
    const { events, keyring, relay, requests, role, servers } = this.parts;
    const { identity, mode } = this.options;
    this.duties.abort();
    this.duties = new AbortController();
    const signal = anySignal([this.duties.signal, this.sessionSignal!]);
    const { url } = servers.selected;
    this.lacksRole = mode.isStandby && !role.secondary && session.secondary;
    if (session.relay.key !== undefined && !session.secondary) {
      void keepAttached(identity, session.relay.key, requests, (err) => events.emit('error', err), signal, relay);
    }
    // Until the relay has the card, messages to this client would not be post-quantum.
    const announced = session.legacy ? undefined : keyring.announce(signal);
    const ready = Promise.all([announced, ...loginSteps ?? []]).then(() => this.complete(session, url, signal));
    if (loginSteps !== undefined || this.pending !== undefined) this.pending = ready;
  }

  private complete(session: Session, url: string, signal: AbortSignal): void {
    if (signal.aborted) return;
    this.pending = undefined;
    this.parts.events.emit('connected', { ...session.relay, url });
    this.parts.worker?.update();
  }
}
