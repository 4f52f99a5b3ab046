// Decides what a client does about one group (spec groups.md). A Machine takes events and returns effects. It has no I/O,
// cryptography, clock or randomness: its driver verifies what comes in, and performs what goes out. It is the same as the
// Go package relay/client/internal/groups, whose traces test/grouptraces.test.ts replays. Change both together.
//
// Each step first records its event, and then starts whatever the result calls for. Nothing is remembered as "the next
// thing to do", so a machine that is rebuilt from its stored State after a crash carries on.

import type { SottoError } from '../../errors.js';
import { call, finish, repair, serveCall, signed, submitted } from './change.js';
import { fetch, fetched, late, listed, serveCompare } from './compare.js';
import { Comparison } from './comparison.js';
import { Core, isLetter, type Job } from './core.js';
import { groupError, reasonOf } from './errors.js';
import type { Env, Event, Output } from './events.js';
import { keyDeadline } from './keywait.js';
import { serveLeave } from './leave.js';
import { decided, receive, serveLetter } from './letters.js';
import { earliest } from './lists.js';
import { post, sent, tell } from './mail.js';
import { recorded } from './membership.js';
import { noticed, recheck } from './notice.js';
import { remind } from './remind.js';
import { errorOf, has, isAdmin, isJoined } from './state.js';

/** One client's side of one group. */
export class Machine extends Core {
  step(env: Env, event: Event): Output {
    this.effects = [];
    this.edited = false;
    this.enter(env);
    this.record(event);
    while (this.job === undefined && this.advance());
    const wake = earliest(recheck(this), remind(this), keyDeadline(this));
    post(this);
    return { store: this.edited, effects: this.effects, wake };
  }

  /**
   * Reports whether publications must wait, because the client may have missed a removal while it was offline, or the relay
   * has given notice of one.
   */
  holding(): boolean {
    return isJoined(this.state) && this.state!.roster !== undefined && (!this.sync.checked || this.sync.isStale());
  }

  /**
   * Like errorOf, but also returns `removed` while the relay says that the client has been taken off the roster. That is no
   * proof, so the keys are kept.
   */
  error(): SottoError | undefined {
    return this.isUnlisted() ? groupError('removed') : errorOf(this.state);
  }

  /** Reports whether the client is removed only by the relay's word. */
  isUnlisted(): boolean {
    return this.sync.isUnlisted && isJoined(this.state);
  }

  /** Reports whether the relay had the client's roster when they were last compared on this connection. */
  inSync(): boolean {
    return this.sync.verdict === 'same' && !this.sync.isStale();
  }

  /** Reports whether the machine waits for nothing. One without a State can then be discarded. */
  isIdle(): boolean {
    return this.job === undefined && this.calls.length + this.waiting.length === 0 && !this.invite.deciding && !this.mail.busy;
  }

  /** Returns the token of the application's change that is being signed or submitted, or zero. */
  changing(): number {
    const current = this.job?.call;
    return current !== undefined && ['add', 'remove', 'setAdmins', 'move'].includes(current.op) ? current.token : 0;
  }

  private record(e: Event): void {
    switch (e.type) {
      case 'call':
        return call(this, e);
      case 'cancel':
        this.calls = this.calls.filter((c) => c.token !== e.token);
        this.waiting = this.waiting.filter((w) => w.token !== e.token);
        return;
      case 'received':
        return receive(this, e);
      case 'listed':
        return listed(this, e);
      case 'noticed':
        return noticed(this, e);
      case 'recorded':
        return recorded(this, e.membership);
      case 'late':
        return late(this);
      case 'outdated':
        if (isJoined(this.state) && isAdmin(this.state, this.self) && has(this.state, e.member)) tell(this, [e.member], true);
        return;
      case 'decided':
        return decided(this, e.accept);
      case 'fetched':
        return fetched(this, this.takeJob(e.err), e);
      case 'signed':
        return signed(this, this.takeJob(e.err), e);
      case 'submitted':
        return submitted(this, this.takeJob(e.err), e.err);
      case 'sent':
        return sent(this, e.failures);
    }
  }

  /**
   * Takes the most urgent step that needs no answer first, and reports whether there was one. Calls come before comparisons,
   * or an admin could delay its own removal with a stream of changes.
   */
  private advance(): boolean {
    if (serveLetter(this) || serveLeave(this) || serveCall(this) || repair(this)) return true;
    return (!this.invite.deciding && serveCompare(this)) || fetch(this);
  }

  /** Notes a change of the connection. Letters that are not done are delivered again on the next one. */
  private enter(env: Env): void {
    const isNew = env.login !== this.sync.login;
    if (isNew) this.sync = new Comparison(env.login, this.sync.started);
    this.env = this.sync.lost ? { ...env, status: 'offline' } : env;
    if (!isNew && this.env.status !== 'offline') return;
    for (const w of this.waiting) this.done(w.token, groupError('disconnected'));
    this.waiting = [];
    for (const c of this.calls) {
      c.round = 0;
      if (isLetter(c)) finish(this, c, groupError('disconnected'));
    }
  }

  /** Ends the job that has been answered with err. */
  private takeJob(err: SottoError | undefined): Job {
    const job = this.job!;
    this.job = undefined;
    if (reasonOf(err) === 'disconnected' && job.login === this.sync.login) {
      this.sync.lost = true;
      this.enter(this.env);
    }
    return job;
  }
}
