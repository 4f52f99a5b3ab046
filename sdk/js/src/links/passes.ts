// Keeps the passes at a private relay in step with this identity's links (spec guests.md, "The maker").

import { sha256Sync } from '#primitives';
import { base64url, concat, hex, utf8 } from '../util/bytes.js';
import { aString, check } from '../util/check.js';
import type { Client } from '../client.js';
import { type Key, keyBytes } from '../crypto/identity.js';
import type { State } from '../groups/machine/state.js';
import { parseGroupName } from '../groups/name.js';
import type { LogLink } from '../logport.js';
import { Turns } from '../util/turns.js';
import type { Book } from './book.js';
import { decodeLink, type Link, type Terms } from './format.js';
import { type Applicant, applicantOf, isKnownToHaveEnded, type Offer, used } from './rules.js';

/** The most passes in one request. */
const maxPasses = 256;

type PassState = 'open' | 'ended' | 'used-up' | 'revoked';

function passFor({ relayKey, secret }: Pick<Terms, 'relayKey' | 'secret'>): string {
  return `sotto-pass.${base64url(sha256Sync(concat(utf8('sotto pass v1\x00'), keyBytes(relayKey), secret)))}`;
}

/** Returns the name under which a link's pass is registered. */
export function passID(terms: Pick<Terms, 'relayKey' | 'secret'>): string {
  return hex(sha256Sync(utf8(`sotto pass id v1\x00${passFor(terms)}`)).subarray(0, 16));
}

/**
 * Returns an access token for a newcomer who has no other. A private relay that admits guests then lets it call `links.join`.
 * Once the maker has added it, the identity is a guest there, and needs no token on any device. A public relay ignores a pass.
 * It does not reveal the link, but give it only to the link's relay.
 */
export function passOf(link: Link | string): string {
  const text = typeof link === 'string' ? link : link?.url;
  check('the link', text, { ...aString, wanted: 'a string, or a Link from parseLink' });
  return passFor(decodeLink(text));
}

/** A link is not used up while a key that has a use has yet to be added, because that key still needs the pass. */
function passState(offer: Offer, group: State | undefined): PassState {
  if (offer.revoked) return 'revoked';
  if (isKnownToHaveEnded(offer, group)) return 'ended';
  const isAdding = offer.applicants.some((a) => a.counted && a.rested === 0);
  return used(offer) >= offer.uses && !isAdding ? 'used-up' : 'open';
}

/** Reports whether a link to the same group has admitted an applicant for a request that is not older than this one. */
export function isAdmittedSince(offers: Offer[], { terms }: Offer, { key, asked }: Applicant): boolean {
  return offers.some((offer) => {
    const other = applicantOf(offer, key);
    return offer.terms.group === terms.group && other?.counted === true && other.asked >= asked;
  });
}

export class Passes {
  private readonly turns = new Turns();

  /** The states of the passes by their ids, as the relay was told on each connection. */
  private readonly told = new WeakMap<LogLink, Map<string, PassState>>();

  constructor(private readonly client: Client, private readonly book: Pick<Book, 'offers'>) {}

  /** Tells the relay what has changed. Without a connection it does nothing, since each login tells everything. */
  sync(signal?: AbortSignal): Promise<void> {
    return this.turns.run('', async () => {
      const { link } = this.client.links;
      if (link === undefined || link.signal.aborted || !link.offers('guests')) return;
      const told = this.told.get(link) ?? new Map<string, PassState>();
      this.told.set(link, told);
      const changed = (await this.passesAt(link.relay)).filter(({ id, state }) => told.get(id) !== state);
      while (changed.length > 0) {
        const passes = changed.splice(0, maxPasses);
        await this.client.requests.ask('put_passes', { passes }, signal);
        for (const { id, state } of passes) told.set(id, state);
      }
    });
  }

  /** Tells the relay that a link admits a key. That does nothing unless the key has logged in with a pass. */
  async addGuest(offer: Offer, key: Key): Promise<void> {
    const admitsGuests = await this.client.logPort.retry(async (link) => link.offers('guests'));
    if (admitsGuests) await this.client.requests.ask('add_guest', { pass: passID(offer.terms), key });
  }

  private async passesAt(relay: Key | undefined): Promise<{ id: string; expires: number; state: PassState }[]> {
    const offers = (await this.book.offers()).filter((offer) => offer.terms.relayKey === relay);
    return offers.map((offer) => ({
      id: passID(offer.terms),
      expires: offer.terms.expires / 1000,
      state: passState(offer, this.client.groupKeys.table.get(parseGroupName(offer.terms.group))?.state),
    }));
  }
}
