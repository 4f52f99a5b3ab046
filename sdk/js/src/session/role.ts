import { anySignal } from '../util/abort.js';
import { hex, random } from '../util/bytes.js';
import { asError, SottoError } from '../errors.js';
import { sleep } from '../util/timers.js';
import { heldLocks, hold, isFrozen, onFreeze, tabChannel, tabID, tabsAt, untilFree } from './tabs.js';

/** The primary tab loses its role if it leaves this many questions in a row unanswered, each for askTime ms. */
const maxUnanswered = 5;
const askTime = 1000;

/** The primary tab also loses its role if another tab has a higher Ability at this many questions in a row, which span 2 s. */
const maxOutdone = 3;

/**
 * What a client could do with the primary role, in ascending order. Even without a listener, a client receives the letters that
 * groups need.
 */
export const Ability = { offline: 0, online: 1, listening: 2 } as const;

/** For so many ms the browser's word holds that this tab is primary. It takes far longer to lose the role unawares. */
const confirmTime = 50;

/** How long a tab waits for the primary tab to claim the role at the relay, in ms. */
const claimTime = 10_000;

/** What tabs tell one another about such a claim. The answer has an error unless it has succeeded. */
interface ClaimMessage {
  claim?: string;
  claimed?: string;
  error?: Pick<SottoError, 'code' | 'message' | 'byRelay'>;
}

/**
 * Decides whether a client is primary or secondary. Unless the application has chosen, the tab
 * that holds a lock is primary, and the others wait for it in turn.
 *
 * A frozen tab keeps its locks. So a tab gives the lock up when it is told that it will be frozen,
 * and the others take it from one that has stopped answering. A tab that can receive also takes the lock from a tab that cannot.
 *
 * With the option standby, the primary tab is only the one that asks the relay for the role.
 */
export class Role {
  secondary: boolean;
  /** Set if the client is secondary only because of another tab. It resolves when that is over. */
  promotion: Promise<void> | undefined;
  /** Whether another tab may have noted messages in the storage since `start`. */
  hadRival = false;
  /** Set when this tab takes the lock from a frozen one, whose session may still have the role at the relay. */
  hasStolenLock = false;
  /** Claims the role at the relay on behalf of another tab. */
  onClaim: (() => Promise<void>) | undefined;
  private readonly life = new AbortController();
  private turn = new AbortController(); // ends holding the lock, or waiting for it
  private tab: string | undefined; // this one's id, if the lock decides the role
  private confirmedAt = 0; // when the browser last said that this tab is primary
  private promoted: () => void = () => undefined;
  private prepare!: () => Promise<void>;
  private onChange!: () => void;

  constructor(
    private readonly lock: string, private readonly chosen: boolean | undefined, private readonly sharesStorage: boolean,
    private readonly ability: () => number,
  ) {
    this.secondary = chosen ?? false;
  }

  /** Determines the role. Later, prepare is called before each promotion, and onChange after each change. */
  async start(prepare: () => Promise<void>, onChange: () => void): Promise<void> {
    if (this.chosen !== undefined || (this.tab = await tabID()) === undefined) return;
    this.prepare = prepare;
    this.onChange = () => undefined; // there is no session yet
    this.answerOthers();
    if (!(await this.take({ ifAvailable: true }))) this.stepDown();
    // A former primary tab may have yet to finish a message.
    if ((await heldLocks(`${this.lock}/message/`)).length > 0) this.hadRival = true;
    this.onChange = onChange;
    onFreeze(() => this.freeze(), () => this.turn.signal.aborted && this.stepDown(), this.life.signal);
  }

  /** Whether another tab may take over, and be given the same messages. */
  get contested(): boolean {
    return this.tab !== undefined;
  }

  /** Reports whether this tab is primary. It asks the browser, since a tab that has just woken may not know yet. */
  async isPrimary(): Promise<boolean> {
    if (this.contested && !this.secondary && !(await tabsAt(this.lock)).includes(this.tab) && !this.secondary) this.stepDown();
    return !this.secondary;
  }

  /** Like isPrimary, but asks only once for a run of messages. */
  async isStillPrimary(): Promise<boolean> {
    const now = Date.now();
    if (Math.abs(now - this.confirmedAt) < confirmTime && !this.life.signal.aborted) return !this.secondary; // the clock may be put back
    const primary = await this.isPrimary();
    if (primary) this.confirmedAt = now;
    return primary;
  }

  /**
   * Runs f and returns true, unless another tab is handling the message with this key. Waiting for
   * that tab is of use only if the storage then tells what it has done. A message that may repeat needs no lock.
   */
  async alone(key: string, mayRepeat: boolean, f: () => Promise<void>): Promise<boolean> {
    const done = new AbortController();
    try {
      const needsLock = this.sharesStorage && !mayRepeat;
      if (needsLock && !(await hold(`${this.lock}/message/${key}`, { ifAvailable: true }, done.signal))) return false;
      await f();
      return true;
    } finally {
      done.abort(null); // the default reason, an exception, is costly to make
    }
  }

  /** Waits until no tab is handling the message with this key. */
  untilFree(key: string): Promise<void> {
    return untilFree(`${this.lock}/message/${key}`, this.life.signal);
  }

  /** Has the primary tab claim the role at the relay. */
  async claimThroughPrimaryTab(): Promise<void> {
    const [holder] = await tabsAt(this.lock);
    const channel = tabChannel(`${this.lock}/tab/${holder}`)!;
    const claim = hex(random(16));
    const done = new AbortController();
    try {
      const answer = await new Promise<ClaimMessage>((resolve, reject) => {
        channel.addEventListener('message', ({ data }: MessageEvent<ClaimMessage>) => data.claimed === claim && resolve(data));
        channel.postMessage({ claim });
        const silent = new SottoError('timeout', 'the tab that receives messages has not answered; try again, or close that tab');
        const signal = anySignal([done.signal, this.life.signal]);
        sleep(claimTime, signal).then(() => reject(silent), () => reject(new SottoError('closed', 'closed')));
      });
      if (answer.error !== undefined) throw new SottoError(answer.error.code, answer.error.message, answer.error.byRelay);
    } finally {
      done.abort();
      channel.close();
    }
  }

  private async answerClaim({ claim }: ClaimMessage, channel: BroadcastChannel): Promise<void> {
    if (claim === undefined || this.secondary || isFrozen()) return;
    const answer: ClaimMessage = { claimed: claim };
    try {
      await this.onClaim?.();
    } catch (err) {
      const { code, message, byRelay } = asError(err);
      answer.error = { code, message, byRelay };
    }
    if (!this.life.signal.aborted) channel.postMessage(answer);
  }

  close(): void {
    this.life.abort();
  }

  /** Lets other tabs ask whether this one is running. The answer is this client's Ability. */
  private answerOthers(): void {
    const channel = tabChannel(`${this.lock}/tab/${this.tab}`)!;
    channel.addEventListener('message', ({ data }) => {
      if (data !== 'ask' || isFrozen()) return;
      // A secondary client may share its page with the primary one, or be preparing for the role. It cannot be outdone.
      channel.postMessage(this.secondary ? Infinity : this.ability());
    });
    channel.addEventListener('message', ({ data }) => void this.answerClaim(data as ClaimMessage, channel));
    if (this.life.signal.aborted) channel.close();
    this.life.signal.addEventListener('abort', () => channel.close());
  }

  /** Begins a new turn with a request for the lock. */
  private take(options: LockOptions): Promise<boolean> {
    this.turn.abort();
    this.turn = new AbortController();
    const until = AbortSignal.any([this.turn.signal, this.life.signal]); // oxlint-disable-line no-restricted-properties
    return hold(this.lock, options, until, () => this.stepDown());
  }

  private stepDown(): void {
    this.becomeSecondary();
    void this.wait({});
  }

  private becomeSecondary(): void {
    if (this.secondary) return;
    this.secondary = this.hadRival = true;
    this.promotion = new Promise((resolve) => (this.promoted = resolve));
    this.onChange();
  }

  private freeze(): void {
    this.turn.abort();
    this.becomeSecondary();
  }

  /** Waits for the lock, and then promotes the client. */
  private async wait(options: LockOptions, isHolderSilent = false): Promise<void> {
    const taken = this.take(options);
    const signal = anySignal([this.turn.signal, this.life.signal]);
    void this.watch(signal).catch(() => undefined); // it ends with the turn
    if (!(await taken)) return;
    await this.prepare();
    if (signal.aborted) return;
    this.secondary = false;
    this.hasStolenLock = isHolderSilent;
    this.promotion = undefined;
    this.promoted();
    this.onChange();
  }

  /** Takes the lock from a tab that has stopped answering, or that has a lower Ability than this tab. */
  private async watch(signal: AbortSignal): Promise<void> {
    let asked: string | undefined;
    let unanswered = 0;
    let outdone = 0;
    while (this.secondary) {
      const [holder] = await tabsAt(this.lock);
      signal.throwIfAborted();
      if (holder !== asked) unanswered = outdone = 0;
      if (unanswered === maxUnanswered || outdone === maxOutdone) return this.wait({ steal: true }, unanswered > 0);
      asked = holder;
      const ability = await this.ask(holder, signal);
      unanswered = ability === undefined ? unanswered + 1 : 0;
      outdone = ability !== undefined && ability < this.ability() ? outdone + 1 : 0;
    }
  }

  /** Asks a tab whether it is running, and waits for askTime. It returns the lowest answer, or undefined if there was none. */
  private async ask(tab: string | undefined, signal: AbortSignal): Promise<number | undefined> {
    const channel = tabChannel(`${this.lock}/tab/${tab}`)!;
    let lowest: number | undefined;
    channel.addEventListener('message', ({ data }) => {
      if (typeof data === 'number') lowest = Math.min(data, lowest ?? data);
    });
    channel.postMessage('ask');
    await sleep(askTime, signal).finally(() => channel.close());
    return lowest;
  }
}
