import type { Key } from '../crypto/identity.js';
import { SottoError } from '../errors.js';
import type { Group } from '../groups/group.js';
import { removedAt } from '../groups/machine/ledger.js';
import { hour, minute, type State } from '../groups/machine/state.js';
import { isWriter } from '../groups/readers.js';
import type { Entry } from '../history/index.js';
import { epochOf } from '../history/reader.js';

/**
 * Recognizes what a former member has written after its removal. A relay accepts that if it has lost the newer roster.
 * What the member wrote before remains part of the document. In a group with readers, a demotion counts as a removal.
 */
export class Removals {
  private readonly known = new Set<Key>(); // members and authors
  private excluded = new Set<Key>();
  private epoch = 0; // whose key they lack

  constructor(private readonly group: () => Group) {}

  /** Notes that the whole log has been read, and so all that the present former members could write. */
  caughtUp(): void {
    const group = this.group();
    for (const key of group.members) this.known.add(key);
    this.epoch = group.epoch;
    this.excluded = new Set([...this.known].filter((key) => !isWriter(group.state, group.id, key)));
  }

  /** Returns the error that reports the late edits of an author. */
  errorFor(author: Key): SottoError {
    const group = this.group();
    const when = group.readOnly && group.has(author) ? 'as a reader of the group' : 'after its removal from the group';
    return new SottoError('denied', `dropped edits that ${author} made ${when}`);
  }

  isLate(entry: Entry): boolean {
    const [{ former, from, time }, epoch] = [entry, epochOf(entry)];
    if (!former) return false;
    this.known.add(from);
    const { state, id, readOnly } = this.group();
    // A demotion starts an epoch, so a reader has never been a writer in the present one.
    if (readOnly && epoch === state?.roster?.epoch) return !isWriter(state, id, from);
    return (this.excluded.has(from) && epoch < this.epoch) || (state?.roster !== undefined && time.getTime() > removalTime(state, from, epoch));
  }
}

/** Returns a time by which a key had been removed that was a member in an epoch. An epoch is a time in seconds, by the clock of the admin. */
function removalTime(s: State, key: Key, memberIn: number): number {
  const epoch = removedAt(s.ledger, key) > memberIn ? removedAt(s.ledger, key) : s.roster!.epoch;
  const learned = s.keys.filter((k) => k.key.epoch < epoch).at(-1)?.replaced;
  return Math.max(learned || epoch * 1000 + hour, epoch * 1000 - minute);
}
