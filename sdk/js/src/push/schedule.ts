// Decides whether the service worker may connect, and remembers what it has put off (spec push.md, "The service worker").
// It is stored, since a browser ends the worker between pushes.

import { day, minute } from '../groups/machine/state.js';
import type { Storage } from '../store/storage.js';

/** How many connections each kind of cause gets in a period: in all, and for one subject. No kind can use up another's. */
type Allowances<Kind extends string> = Record<Kind, { all: number; each: number }>;

const period = 10 * minute;

/** A subscription lasts for 90 days after a login. */
const renewAfter = 30 * day;

/** Why the worker would connect. */
export interface Cause<Kind extends string = string> {
  kind: Kind;
  subject: string;
}

interface ScheduleRecord {
  version: 1;
  /** When a connection has last done all its work, or else when the first push came. */
  completed: number;
  /** A connection has failed, or was not allowed. */
  overdue: boolean;
  recent: (Cause & { at: number })[];
}

/** The caller must keep other workers from using it at the same time. */
export class Schedule<Kind extends string> {
  private constructor(
    private readonly storage: Storage, private readonly name: string, private readonly record: ScheduleRecord,
    private readonly allowances: Allowances<Kind>,
  ) {}

  /** The id begins with the user's key. */
  static async load<Kind extends string>(storage: Storage, id: string, allowances: Allowances<Kind>): Promise<Schedule<Kind>> {
    const name = `pushschedule/${id}`;
    const stored = (await storage.get(name)) as ScheduleRecord | undefined;
    const record = stored ?? { version: 1, completed: Date.now(), overdue: false, recent: [] };
    const schedule = new Schedule(storage, name, record, allowances);
    if (stored === undefined) await schedule.save();
    return schedule;
  }

  /** Whether any push is a reason to connect. */
  get isDue(): boolean {
    return this.record.overdue || Date.now() - this.record.completed > renewAfter;
  }

  /** Whether the worker has not connected for a period. */
  get isIdle(): boolean {
    return this.recent().length === 0;
  }

  /** Reports whether a connection is allowed, and counts it. In either case, one is due until `complete` is called. */
  async begin(cause: Cause<Kind>): Promise<boolean> {
    const recent = this.recent();
    const ofKind = recent.filter(({ kind }) => kind === cause.kind);
    const ofSubject = ofKind.filter(({ subject }) => subject === cause.subject);
    const { all, each } = this.allowances[cause.kind];
    const isAllowed = ofKind.length < all && ofSubject.length < each;
    this.record.recent = isAllowed ? [...recent, { ...cause, at: Date.now() }] : recent;
    this.record.overdue = true;
    await this.save();
    return isAllowed;
  }

  async complete(): Promise<void> {
    this.record.completed = Date.now();
    this.record.overdue = false;
    await this.save();
  }

  /** Returns the causes of the connections in the last period. */
  recent(): ScheduleRecord['recent'] {
    return this.record.recent.filter(({ at }) => Math.abs(Date.now() - at) < period); // the clock may have been put back
  }

  private save(): Promise<void> {
    return this.storage.set(this.name, this.record);
  }
}
