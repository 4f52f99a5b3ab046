import { isChannelFrame } from './channelport.js';
import { asError } from './errors.js';
import { isKept } from './inbound/acks.js';
import type { Parts } from './parts.js';
import type { Answer } from './session/requests.js';
import type { Session } from './session/session.js';
import { hex } from './util/bytes.js';
import { type Frame, isLetter, Type } from './wire/frame.js';
import { decodeServers } from './wire/nodeinfo.js';

/** Passes each frame and notice from the relay to the part of the client that handles it. */
export class Dispatcher {
  constructor(private readonly parts: Parts) {}

  /** Handles a frame. A malformed frame is reported, but does not end the session, since another client may have sent it. */
  async receive(f: Frame, session: Session): Promise<void> {
    const { channelPort, contacts, events, inbox, links, publications, requests, servers, transmitter, worker } = this.parts;
    try {
      if (isChannelFrame(f)) return await channelPort.user?.receive(f);
      if (isLetter(f.type)) {
        contacts.heardFrom(hex(f.sender));
        if (worker !== undefined && isKept(f)) return worker.receive(f, session);
        return await inbox.receive(f, session);
      }
      switch (f.type) {
        case Type.receipt:
          return await transmitter.receipt(f, session);
        case Type.job:
          return worker?.announce(f);
        case Type.error:
          return transmitter.error(f);
        case Type.response:
          return requests.receive(f.payload);
        case Type.message:
        case Type.roomMessage:
          return await publications.receive(f);
        case Type.logReply:
        case Type.fileReply:
          return links.receive(f);
        case Type.nodeInfo:
          return await servers.discover(decodeServers(f.payload) ?? []);
      }
    } catch (err) {
      events.emit('error', asError(err));
    }
  }

  notice(notice: Answer): void {
    const { groups, matches, publications, recordTable, reporter, watches } = this.parts;
    if (notice.t === 'gap') publications.gap(notice.topic);
    else if (notice.t === 'room_gap') publications.roomGap(notice.room);
    else if (notice.t === 'roster') publications.roster(notice);
    else if (notice.t === 'roster_changed') groups.notice(notice);
    else if (notice.t === 'records_changed') recordTable.notice();
    else if (notice.t === 'presence') watches.apply(notice);
    else if (notice.t === 'pool_waits') reporter.poolWaits();
    else matches.take(notice);
  }
}
