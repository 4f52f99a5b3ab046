import type { Key } from '../crypto/identity.js';
import { asError } from '../errors.js';
import type { Failure } from './machine/events.js';

/** Enough that a member whose card is slow to arrive does not delay the others. */
const maxAtOnce = 64;

/** Calls f for several members at a time, and returns those for which it has failed. */
export async function forEachMember(members: Key[], f: (member: Key) => Promise<void>): Promise<Failure[]> {
  const [rest, failures] = [members.values(), [] as Failure[]];
  await Promise.all(members.slice(0, maxAtOnce).map(async () => {
    for (const peer of rest) await f(peer).catch((err: unknown) => failures.push({ peer, err: asError(err) }));
  }));
  return failures;
}
