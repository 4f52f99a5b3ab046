import { hold, tabsAt } from './tabs.js';

/**
 * Decides whether a client is primary or secondary. Unless the application has chosen, the first
 * tab is primary, and the others are promoted in turn when it closes.
 */
export class Role {
  secondary: boolean;
  /** Set if the client is secondary only because of another tab. It resolves when that is over. */
  promotion: Promise<void> | undefined;
  private readonly life = new AbortController();
  private knownTabs: (string | undefined)[] = [];

  constructor(private readonly lock: string, private readonly chosen: boolean | undefined) {
    this.secondary = chosen ?? false;
  }

  /** Determines the role. Around a later promotion, prepare is called first and onPromoted last. */
  async start(prepare: () => Promise<void>, onPromoted: () => void): Promise<void> {
    const { signal } = this.life;
    if (this.chosen !== undefined || (await hold(this.lock, { ifAvailable: true }, signal))) return;
    this.secondary = true;
    this.promotion = (async () => {
      if (!(await hold(this.lock, {}, signal))) return;
      await prepare();
      this.secondary = false;
      this.promotion = undefined;
      onPromoted();
    })();
  }

  /**
   * Reports whether a tab has opened since the last call. A relay without secondary sessions
   * lets each new tab replace this one once. Other takeovers are final, or two devices would
   * replace each other forever.
   */
  async hasNewTab(): Promise<boolean> {
    const before = this.knownTabs;
    this.knownTabs = await tabsAt(this.lock, 'pending');
    return this.knownTabs.some((id) => !before.includes(id));
  }

  close(): void {
    this.life.abort();
  }
}
