// Sealing again what a relay refuses because the group has a later epoch (spec logs.md, "Entries").

import type { Bytes } from '../util/bytes.js';
import { SottoError } from '../errors.js';
import type { LogLink, LogReply, RosterView } from '../logport.js';
import type { Frame } from '../wire/frame.js';
import { type Source, verifyMove } from './source.js';

/** The header flag of a frame whose sender can seal it again. The relay does not store it. */
const flagCurrent = 1 << 3;

/** The refusal of a frame because of its epoch, or of a move that has yet to be verified. */
export interface Outdated {
  epoch: number;
  reply: LogReply;
}

/** Returns the frame with flagCurrent, which makes the relay refuse the frame if it is from an earlier epoch. */
export function markCurrent(f: Frame): Frame {
  return { ...f, flags: f.flags | flagCurrent };
}

/** Returns undefined unless a reply asks for a frame to be sealed again. */
export function outdatedBy(reply: LogReply, epoch: number): Outdated | undefined {
  if (reply.error !== undefined && reply.moved) return { epoch, reply };
  if (reply.error?.detail === 'read-only') return { epoch, reply }; // a demotion starts an epoch, and may have been undone since
  return reply.error?.code === 'expired' ? { epoch, reply } : undefined;
}

/** Returns the roster to seal with. After a refusal it insists on a later epoch, or a relay could keep a writer in a loop. */
export async function sealingView(source: Source, link: LogLink, seen?: Bytes, refused?: Outdated): Promise<RosterView> {
  if (refused?.reply.moved) throw (await verifyMove(source, link)) ?? refused.reply.error;
  const roster = await source.view(link, refused?.reply.roster ?? seen);
  if (refused !== undefined && roster.epoch <= refused.epoch) {
    if (refused.reply.error?.detail === 'read-only') throw refused.reply.error;
    throw new SottoError('expired', "the relay refuses the group's epoch, but has no roster with a later one");
  }
  return roster;
}
