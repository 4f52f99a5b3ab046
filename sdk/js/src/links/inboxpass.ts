// Waits for the letters that are in the relay's inbox (spec invitations.md, "Withdrawn requests").

import { anySignal } from '../util/abort.js';
import { hex, random, u32 } from '../util/bytes.js';
import type { Client } from '../client.js';
import type { Key } from '../crypto/identity.js';
import { SottoError } from '../errors.js';
import { departureKind, hostedID, linkContent } from '../groups/letters.js';
import { formatGroupName } from '../groups/name.js';
import type { LogLink } from '../logport.js';
import { sleep } from '../util/timers.js';
import type { Frame } from '../wire/frame.js';
import type { LinkLetter } from './format.js';

/** The pause before the marker is sent again, in ms. The earlier marker may have gone to another device. */
const markerPause = 5000;

export class NotPrimary extends SottoError {
  constructor() {
    super('not-here', "another session reads the identity's letters");
  }
}

export class InboxPass {
  private arrivals = 0;
  /**
   * The latest completed pass. On the connection `link`, all letters have arrived that were in the inbox behind the first
   * `arrivals` requests.
   */
  private passed: { link: LogLink | undefined; arrivals: number } | undefined;
  private readonly markers = new Map<string, AbortController>(); // the markers that are on their way, by the name of their group

  constructor(private readonly client: Client, private readonly stopped: AbortSignal) {}

  /**
   * Notes the arrival of a request. The returned function reports whether letters that were behind the request in the inbox may
   * still have to arrive.
   */
  note({ waited }: Frame): () => boolean {
    const number = ++this.arrivals;
    const cameOn = this.client.links.link;
    return () => {
      const { link } = this.client.links;
      const isLive = !waited && link === cameOn;
      const isPassed = this.passed !== undefined && this.passed.link === link && this.passed.arrivals >= number;
      return !this.client.groupKeys.options.isWorker && (link === undefined || !(isLive || isPassed));
    };
  }

  /**
   * Resolves when the letters that wait at the relay have arrived. To find that point, it sends a marker to this identity and
   * waits for it. Every device acknowledges the marker, which is a departure from a group that does not exist.
   */
  async pass(): Promise<void> {
    const { key, links: { link }, groupKeys: { options } } = this.client;
    const group = { owner: key, id: hex(random(16)) };
    const marker = linkContent(departureKind, group, u32(0), u32(0));
    const arrived = new AbortController();
    const watch = ({ error }: { error?: SottoError | undefined }): void => {
      if (error?.code === 'denied') arrived.abort(); // a policy may forbid the marker
    };
    const how = { id: hostedID(), toIdentity: true, quiet: true, isMemoryOnly: true, watch };
    this.markers.set(formatGroupName(group), arrived);
    try {
      while (!arrived.signal.aborted) {
        this.stopped.throwIfAborted();
        if (options.lacksInbox?.()) throw new NotPrimary();
        await options.send(key, marker, how);
        await sleep(markerPause, anySignal([arrived.signal, this.stopped])).catch(() => undefined);
      }
      this.passed = { link, arrivals: this.arrivals };
    } finally {
      this.markers.delete(formatGroupName(group));
    }
  }

  /** Reports whether a letter is a marker that the client waits for. */
  takeMarker(from: Key, { group }: LinkLetter): boolean {
    const arrived = from === this.client.key ? this.markers.get(group) : undefined;
    arrived?.abort();
    return arrived !== undefined;
  }
}
