// Where the user is in a list of messages, and which of them that makes read.

import { button, h } from '../util/dom.js';

export interface Unread {
  /** Returns the unread messages in order. One that is not drawn yet has no element. */
  list(): { element: Element | undefined; at: number }[];
  /** The user has seen all but the last few. */
  seen(left: number): void;
}

/** Keeps a list at its first unread message, or else at its end, while pictures load and messages arrive, until the user scrolls. */
export class Position {
  atEnd = true;
  private readonly jumper = button('', () => {
    this.toEnd();
    this.scroll.focus();
  }, { class: 'primary', hidden: true });
  /** The button that leads to the end. Its place is after the list. */
  readonly element = h('div', { class: 'jump' }, this.jumper);
  private readonly divider = h('li', { class: 'note divider small' }, 'Unread messages');
  private first: Element | undefined; // the row after the divider
  private pinned = false; // the list follows its end only while the divider stays in sight
  private since: number | undefined; // when the list came into sight; undefined while it is not
  private top = 0;

  constructor(private readonly scroll: HTMLElement, private readonly unread: Unread, signal: AbortSignal) {
    scroll.addEventListener('scroll', () => {
      this.look();
      this.count();
    });
    document.addEventListener('visibilitychange', () => this.keep(), { signal });
    const observer = new ResizeObserver(() => this.keep());
    for (const e of [scroll, scroll.firstElementChild!]) observer.observe(e);
  }

  /** Starts over, as the list is opened. */
  open(): void {
    this.divider.remove();
    [this.first, this.since, this.pinned, this.atEnd, this.top] = [undefined, undefined, false, true, this.scroll.scrollTop];
  }

  toEnd(): void {
    [this.pinned, this.atEnd, this.top] = [false, true, this.scroll.scrollTop];
    this.keep();
  }

  /** Puts the rows after the list's head, and moves none that is in its place. */
  arrange(head: Element, rows: Element[]): void {
    if (this.first?.parentNode === null) { // it was deleted
      this.divider.remove();
      [this.first, this.pinned] = [undefined, false];
    }
    let previous = head;
    for (const row of rows.flatMap((e) => (e === this.first ? [this.divider, e] : e))) {
      if (previous.nextElementSibling !== row) previous.after(row);
      previous = row;
    }
    // The browser scrolls up when earlier rows are removed, and this must not count as scrolling by the user.
    if (this.atEnd) this.top = this.scroll.scrollTop;
  }

  /** Moves the divider up to a new row that has arrived after later ones. */
  include(row: Element): void {
    if (this.first === undefined || !(row.compareDocumentPosition(this.first) & Node.DOCUMENT_POSITION_FOLLOWING)) return;
    this.first = row;
    row.before(this.divider);
  }

  keep(): void {
    const { scroll, divider } = this;
    if (!this.inSight) return void (this.since = undefined);
    this.look();
    const [next] = this.unread.list();
    const isBack = this.since === undefined;
    this.since ??= Date.now();
    // What was written before the user came may arrive from the relay only now.
    if (this.atEnd && next?.element !== undefined && (isBack || (this.first === undefined && next.at < this.since))) {
      [this.first, this.pinned] = [next.element, true];
      next.element.before(divider);
    } else if (this.atEnd && next !== undefined && next.at >= this.since) {
      this.pinned = false;
    }
    if (this.pinned) scroll.scrollTop += divider.getBoundingClientRect().top - scroll.getBoundingClientRect().top;
    else if (this.atEnd) scroll.scrollTop = scroll.scrollHeight;
    if (this.pinned) this.atEnd = this.distance < 2;
    this.top = scroll.scrollTop;
    this.count();
  }

  /** Notes the user's scrolling. The distance from the end also grows by itself, so only a move upwards counts as leaving it. */
  look(): void {
    const { scrollTop } = this.scroll;
    if (scrollTop === this.top) return;
    this.atEnd = scrollTop > this.top ? this.atEnd || this.distance < 60 : this.distance < 2;
    [this.top, this.pinned] = [scrollTop, false];
  }

  private count(): void {
    if (!this.inSight || this.since === undefined) return;
    const { bottom } = this.scroll.getBoundingClientRect();
    const list = this.unread.list();
    const left = list.length - 1 - list.findLastIndex(({ element }) => element !== undefined && element.getBoundingClientRect().top < bottom - 24);
    this.unread.seen(left);
    this.jumper.hidden = this.atEnd;
    this.jumper.textContent = `Jump to the end${left > 0 ? ` (${left} unread)` : ''}`;
  }

  private get inSight(): boolean {
    return this.scroll.isConnected && document.visibilityState === 'visible';
  }

  private get distance(): number {
    return this.scroll.scrollHeight - this.scroll.scrollTop - this.scroll.clientHeight;
  }
}

/** Returns the last n elements of a list. */
export function lastOf<T>(list: T[], n: number): T[] {
  return n > 0 ? list.slice(-n) : [];
}
