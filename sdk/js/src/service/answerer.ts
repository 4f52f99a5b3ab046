// Delivers answers in the background, so that a caller who is slow or absent holds up no handler.

import type { Bytes } from '../util/bytes.js';
import type { CallError } from '../channel/callerror.js';
import type { Channels } from '../channel/channels.js';
import { Restarted } from '../channel/connection.js';
import type { Client } from '../client.js';
import type { Key } from '../crypto/identity.js';
import { SottoError } from '../errors.js';
import { sleep } from '../util/timers.js';
import { serviceName } from './envelope.js';
import { type Destination, Room } from './room.js';

// The pauses between attempts, in ms.
const firstPause = 100;
const maxPause = 64 * firstPause;

/**
 * How long an answer may hold up a shutdown, or keep other requests from starting, in ms. There has to be a limit, because a
 * process that has ended looks like a process that is reconnecting.
 */
const patience = 120_000;

export class Answerer {
  readonly room = new Room();

  /** `ended` is aborted when the client ends. */
  constructor(private readonly client: Client, private readonly channels: Channels, private readonly ended: AbortSignal) {}

  /** Must be called in the listener of the request, so that a shutdown waits for the answer. */
  send(to: Destination, answer: Bytes): void {
    this.room.add(to, answer, 1);
    void this.client.channelPort.work.callers.run(async () => {
      const failure = await this.deliver(to, answer);
      this.room.add(to, answer, -1);
      if (failure !== undefined) this.reportLoss(to.key, failure);
    });
  }

  /** Delivers an answer. It returns an error if it gives up, and undefined if the answer has arrived or nobody waits for it. */
  private async deliver(to: Destination, answer: Bytes): Promise<CallError | undefined> {
    const { key, process, deadline } = to;
    const begun = performance.now();
    for (let pause = firstPause; !this.ended.aborted; pause = Math.min(2 * pause, maxPause)) {
      const timeout = deadline - Date.now();
      if (timeout <= 0) break;
      const call = this.channels.call(key, serviceName(process), answer, { timeout });
      const err = await call.then(() => undefined, (failure: CallError) => failure);
      // A refusal of the first attempt proves nothing, because that attempt may have shared a dial that is older than the
      // request.
      const hasStoppedWaiting = err?.code === 'refused' && pause > firstPause;
      if (err === undefined || Date.now() >= deadline || hasStoppedWaiting || hasEnded(err)) break;
      if (this.isHopeless(to, err, performance.now() - begun)) return err;
      // All answers wake at multiples of their pause, so that those for one process share a dial.
      await sleep(pause - (performance.now() % pause), this.ended).catch(() => undefined);
    }
    return undefined;
  }

  private isHopeless(to: Destination, { code }: CallError, tried: number): boolean {
    if (code === 'denied' || code === 'unsupported-version') return true;
    const isInTheWay = this.client.channelPort.work.handlers.closed.aborted || this.room.obstacle(to) !== undefined;
    return isInTheWay && tried >= patience;
  }

  /** Reports that an answer was dropped. Like a lost letter, this makes the next flush or shutdown fail. */
  private reportLoss(key: Key, cause: CallError): void {
    const err = new SottoError(cause.code, `an answer to ${key} is dropped, because it cannot be delivered (${cause.message})`);
    const { queue } = this.client.channelPort.work;
    const item = queue.add();
    item.unattended = true;
    queue.end(item, err);
    this.client.advise(err);
  }
}

/** Reports whether the asking process has closed the channel, which it does only when its client ends. */
function hasEnded({ code, cause }: CallError): boolean {
  return code === 'closed' || (code === 'aborted' && !(cause instanceof Restarted));
}
