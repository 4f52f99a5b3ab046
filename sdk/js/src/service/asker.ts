// Sends the requests of a Service, and listens for their answers.

import { onAbort, untilAborted } from '../util/abort.js';
import { type Bytes, hex, random } from '../util/bytes.js';
import { givenUp, timedOut } from '../channel/caller.js';
import { CallError } from '../channel/callerror.js';
import type { Channels } from '../channel/channels.js';
import type { Client } from '../client.js';
import { ContentType } from '../crypto/content.js';
import type { Key } from '../crypto/identity.js';
import { atDeadline } from '../util/deadline.js';
import { asError, SottoError } from '../errors.js';
import type { Pending } from '../outbox/message.js';
import { decodeAnswer, type Result } from './answer.js';
import { type Address, Payload, serviceName } from './envelope.js';

/** A request that has no result yet. */
interface Question {
  to: Key;
  id: string;
  envelope: Bytes;
  deadline: number;
  /** Aborted when its caller stops waiting. */
  stop: AbortController;
  /** Set once it is in the outbox. */
  letter?: Pending;
}

export class Asker {
  private readonly process = hex(random(16));
  /** By the key that was asked, and the id of the request. */
  private readonly awaited = new Map<Key, Map<string, (result: Result) => void>>();
  /** The start of the listener. It outlasts the request that began it, because that request's timeout may be too short. */
  private listening: Promise<void> | undefined;

  /** `ended` is aborted when the client ends. */
  constructor(private readonly client: Client, private readonly channels: Channels, private readonly ended: AbortSignal) {}

  newAddress(): Address {
    return { process: this.process, request: hex(random(16)) };
  }

  /** Starts the listener again, if the relay has refused it at an earlier login. */
  reconnected(): void {
    if (this.awaited.size > 0) this.listen().catch((err: unknown) => this.client.advise(asError(err)));
  }

  async ask(to: Key, id: string, envelope: Bytes, deadline: number, signal: AbortSignal | undefined): Promise<Payload> {
    if (signal?.aborted) throw givenUp('not-delivered', signal.reason);
    const question: Question = { to, id, envelope, deadline, stop: new AbortController() };
    const cleanUps = [
      atDeadline(deadline, () => question.stop.abort(timedOut())),
      onAbort(signal, () => question.stop.abort(signal!.reason)),
      onAbort(this.ended, () => question.stop.abort(this.ended.reason)),
    ];
    let result: Result;
    try {
      await untilAborted(this.listen(), question.stop.signal);
      result = await untilAborted(this.send(question), question.stop.signal);
    } catch (err) {
      throw this.failureOf(question, err);
    } finally {
      this.forget(question);
      for (const cleanUp of cleanUps) cleanUp();
    }
    if (typeof result === 'string') throw new CallError('remote-error', new SottoError('internal', result));
    return new Payload(result);
  }

  /** Sends a request. Its letter stays in the outbox until it is read, so that the client learns if the recipient discards it. */
  private send(question: Question): Promise<Result> {
    const { to, id, envelope, deadline, stop } = question;
    return new Promise((resolve, reject) => {
      this.awaited.set(to, (this.awaited.get(to) ?? new Map()).set(id, resolve));
      const options = { until: 'read', deadline: new Date(deadline), signal: stop.signal } as const;
      const how = { isMemoryOnly: true, onAdded: (letter: Pending) => (question.letter = letter) };
      this.client.sender.send(to, { type: ContentType.raw, data: envelope }, options, how).catch(reject);
    });
  }

  private forget({ to, id }: Question): void {
    const ids = this.awaited.get(to);
    ids?.delete(id);
    if (ids?.size === 0) this.awaited.delete(to);
  }

  private failureOf({ letter, deadline, stop }: Question, err: unknown): CallError {
    if (letter !== undefined) this.client.sender.giveUp(letter); // so that it is not sent after all
    const outcome = letter !== undefined && mayHaveArrived(letter, asError(err)) ? 'unknown' : 'not-delivered';
    const { code, detail } = asError(err);
    if (stop.signal.aborted ? !this.ended.aborted : detail === 'deadline' && Date.now() >= deadline) {
      const error = givenUp(outcome, stop.signal.aborted ? stop.signal.reason : timedOut());
      if (letter?.status !== 'read') return error;
      return new CallError(outcome, new SottoError(error.code, 'its recipient has handled the request, but no answer has come'));
    }
    if (code !== 'cancelled') return new CallError(outcome, asError(err));
    const reason = "its recipient does not allow this key, or has discarded the request or given it up; see the recipient's log";
    return new CallError(outcome, new SottoError(code, reason));
  }

  /** Resolves once answers can arrive. */
  private listen(): Promise<void> {
    this.listening ??= this.channels.listen(serviceName(this.process), (key) => this.awaited.has(key)).then((listener) => {
      listener.serve((answer, { peer }) => this.receive(peer, answer)).catch((err: unknown) => {
        this.listening = undefined;
        if (!this.ended.aborted) this.client.advise(asError(err));
      });
    }, (err: unknown) => {
      this.listening = undefined;
      throw err;
    });
    return this.listening;
  }

  /** Handles an answer. Even an invalid or unexpected answer is confirmed, since sending it again would not help. */
  private receive(from: Key, bytes: Bytes): void {
    const answer = decodeAnswer(bytes);
    if (answer !== undefined) this.awaited.get(from)?.get(answer.request)?.(answer.result);
  }
}

function mayHaveArrived({ transmissions, status }: Pending, { code }: SottoError): boolean {
  return status !== 'queued' || transmissions > (code === 'denied' ? 1 : 0);
}
