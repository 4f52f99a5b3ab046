// The messages of a chat or group as a list. It draws the latest and the unread ones, and earlier ones as the user scrolls up.

import { h } from '../util/dom.js';
import { day } from '../util/text.js';
import { Position } from './position.js';

/** So many rows are made at a time, so that a long chat does not freeze the page. */
const batch = 100;

/** A list opens with so many of its latest rows. More follow at once if they do not fill it twice. */
const firstRows = 50;

/** Messages of one author form a run while they are less than so many ms apart. */
const runGap = 5 * 60_000;

interface Item {
  id: string;
  at: number;
}

/** A row stays the same element, so that screen readers read it once. */
export interface Row<T> {
  readonly element: HTMLElement;
  draw(item: T): void;
  close(): void;
}

interface Source<T> {
  label: string;
  /** What is said above the first message. */
  head: HTMLElement;
  drawHead(): void;
  items(): T[];
  /** Returns the unread items in order. */
  unread(): T[];
  /** Returns who wrote an item, or nothing if it is no message. */
  authorOf(item: T): string;
  newRow(item: T): Row<T>;
  /** The user has seen all but the last few. */
  seen(left: number): void;
  /** The user is close to the first item. */
  nearStart?(): void;
}

export class Timeline<T extends Item> {
  readonly scroll: HTMLElement;
  readonly position: Position;
  private rows = new Map<string, Row<T>>();
  /** The headings of days, by the id of the item that follows. */
  private days = new Map<string, HTMLElement>();
  /** The number of items before the first row. */
  private skipped = 0;
  private readonly closed = new AbortController();
  private timer: number | undefined;

  constructor(private readonly source: Source<T>) {
    this.scroll = h('div', { class: 'messages', role: 'log', 'aria-label': source.label, tabindex: 0 }, h('ol', {}, source.head));
    this.position = new Position(this.scroll, {
      list: () => source.unread().map(({ id, at }) => ({ element: this.rows.get(id)?.element, at })),
      seen: (left) => source.seen(left),
    }, this.closed.signal);
    this.scroll.addEventListener('scroll', () => this.extendNearTop());
  }

  close(): void {
    this.closed.abort();
    clearTimeout(this.timer);
    for (const row of this.rows.values()) row.close();
  }

  /** Brings the rows up to date, and adds so many earlier ones. The row at the top of the view keeps its place. */
  draw(earlier = 0): void {
    const { position, scroll, source } = this;
    clearTimeout(this.timer);
    this.timer = undefined;
    position.look();
    const items = source.items();
    // Browsers do not keep their place at the very top, and some never do.
    const anchor = this.firstInSight(items);
    const bottom = anchor?.getBoundingClientRect().bottom ?? 0; // its top moves if it loses its author's name
    this.skipped = Math.max(0, this.firstWanted(items) - earlier);
    source.drawHead();
    source.head.hidden = this.skipped > 0;
    const wanted = items.slice(this.skipped);
    this.drawRows(wanted);
    position.arrange(source.head, this.withDays(wanted.filter(({ id }) => this.rows.has(id))));
    const moved = (anchor?.getBoundingClientRect().bottom ?? 0) - bottom;
    if (!position.atEnd && Math.abs(moved) >= 1) scroll.scrollTop += moved;
    position.keep();
    if (this.rows.size < wanted.length) this.timer = setTimeout(() => this.draw());
    this.extendNearTop();
  }

  /** Moves the divider up to an unread item that has arrived after later ones. */
  include(item: T): void {
    const row = this.rows.get(item.id);
    if (row !== undefined) this.position.include(row.element);
  }

  private firstInSight(items: T[]): HTMLElement | undefined {
    const edge = this.scroll.getBoundingClientRect().top;
    const first = items.find(({ id }) => (this.rows.get(id)?.element.getBoundingClientRect().bottom ?? edge) > edge);
    return first && this.rows.get(first.id)!.element;
  }

  /** Returns the index of the first item that has a row, is unread, or is among the latest. */
  private firstWanted(items: T[]): number {
    const [unread] = this.source.unread();
    return items.findIndex((item, i) => i >= items.length - firstRows || item === unread || this.rows.has(item.id));
  }

  /** Updates the rows of the items and drops all others. It makes up to a batch of new ones. */
  private drawRows(items: T[]): void {
    const rows = new Map<string, Row<T>>();
    let added = 0;
    for (const item of items) {
      let row = this.rows.get(item.id);
      if (row === undefined) {
        if (added === batch) continue;
        row = this.source.newRow(item);
        added++;
      }
      row.draw(item);
      rows.set(item.id, row);
    }
    for (const [id, row] of this.rows) {
      if (rows.has(id)) continue;
      if (row.element.contains(document.activeElement)) this.scroll.focus({ preventScroll: true });
      row.element.remove();
      row.close();
    }
    this.rows = rows;
  }

  /** Returns the elements of the items with a heading for each day, and marks those that continue a run. */
  private withDays(items: T[]): HTMLElement[] {
    const { authorOf } = this.source;
    const elements: HTMLElement[] = [];
    const days = new Map<string, HTMLElement>();
    let date = '';
    for (const [i, item] of items.entries()) {
      const { element } = this.rows.get(item.id)!;
      const previous = items[i - 1];
      const itsDate = authorOf(item) === '' ? date : new Date(item.at).toDateString();
      const isNewDay = itsDate !== date;
      date = itsDate;
      if (isNewDay) {
        const heading = this.days.get(item.id) ?? h('li', { class: 'note day small muted' });
        const text = day(item.at);
        if (heading.textContent !== text) heading.textContent = text;
        days.set(item.id, heading);
        elements.push(heading);
      }
      const isInRun = previous !== undefined && authorOf(previous) === authorOf(item) && item.at - previous.at < runGap;
      element.classList.toggle('follows', isInRun && !isNewDay);
      elements.push(element);
    }
    for (const [id, heading] of this.days) if (!days.has(id)) heading.remove();
    this.days = days;
    return elements;
  }

  private extendNearTop(): void {
    const { scrollTop, clientHeight } = this.scroll;
    if (scrollTop >= clientHeight) return; // also if the list is not shown
    if (this.skipped === 0) this.source.nearStart?.();
    else this.timer ??= setTimeout(() => this.draw(batch));
  }
}
