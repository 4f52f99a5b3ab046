// REQUESTs and their answers (spec native.md, "Frame types"): the verbs of json.md.

import { fromUTF8, utf8 } from '../util/bytes.js';
import { malformed, SottoError } from '../errors.js';
import { untilAborted } from '../util/abort.js';
import { type Backoff, mayPass, Patience } from '../util/patience.js';
import { tokenRule } from './credentials.js';
import { refusalIn } from './refusal.js';
import type { Session } from './session.js';
import { UrgentRequest } from './urgent.js';
import { newFrame, Type } from '../wire/frame.js';

/** The fields of an answer. */
export type Answer = Record<string, unknown>;

const maxRequest = 64 << 10;
const maxOpen = 1000;

/** A request that is asked for by itself after a login. */
export interface Ask {
  verb: string;
  fields: Answer;
  settle(answer: Answer | undefined, err?: SottoError): void;
  /** If set, the request is repeated after a refusal that may pass, for as long as this holds. */
  isWanted?(): boolean;
  /** Called when such a repeat has succeeded. */
  onRecovered?(): void;
}

interface OpenRequest {
  body: Answer;
  standing: boolean; // asked by itself, and anew after each login
  settle: Ask['settle'];
}

/**
 * Requests of a client. One whose connection ends before the answer is sent again after
 * the next login: doing any of the verbs twice is as good as once.
 */
export class Requests {
  private readonly open = new Map<number, OpenRequest>();
  private last = 0;
  private asking = 0; // calls of ask that wait
  private session: Session | undefined;
  private error: SottoError | undefined;

  /** What the relay says unasked goes to onNotice. */
  constructor(private readonly onNotice: (notice: Answer) => void, readonly patience = new Patience()) {}

  /**
   * Sends a request, and waits for its answer, and for a connection before if there is none.
   * onAnswer gets the answer before any later notice is handled.
   */
  async ask(verb: string, fields: Answer = {}, signal?: AbortSignal, onAnswer?: (answer: Answer) => void): Promise<Answer> {
    signal?.throwIfAborted();
    if (this.error !== undefined) throw this.error;
    if (this.session?.legacy) throw new SottoError('legacy-session', 'the relay supports only handshake v1, which has no requests; use a sotto relay');
    if (this.asking >= maxOpen) throw new SottoError('quota', 'too many open requests; wait for some to finish');
    const number = ++this.last;
    const body = { t: verb, ...fields, req: number };
    if (utf8(JSON.stringify(body)).length > maxRequest) throw new SottoError('too-large', 'the request exceeds 64 KiB; shorten its arguments');
    const answer = new Promise<Answer>((resolve, reject) => {
      const settle: Ask['settle'] = (a, err) => {
        if (a === undefined) return reject(err!);
        onAnswer?.(a);
        resolve(a);
      };
      this.open.set(number, { body, standing: false, settle });
    });
    if (this.session !== undefined) sendOpen(this.session, this.open.get(number)!);
    this.asking++;
    try {
      return await untilAborted(answer, signal);
    } finally {
      this.asking--;
      this.open.delete(number);
    }
  }

  /** Sends a request whose answer overtakes the session's unread frames. It rejects if the session ends first. */
  askUrgently(session: Session, verb: string, fields: Answer): Promise<Answer> {
    const request = new UrgentRequest({ t: verb, ...fields, req: ++this.last });
    session.sendUrgent(request);
    return request.answer;
  }

  /** Sends a request that concerns only the current session, if there is one, and ignores the answer. */
  tell(verb: string, fields: Answer): void {
    if (this.session?.legacy === false) send(this.session, { t: verb, ...fields, req: ++this.last });
  }

  /** Uses a session from now on: first for what opens it, then for what waits. */
  connect(session: Session, first: Ask[]): void {
    this.session = session;
    const waiting = [...this.open.values()];
    if (session.legacy) {
      for (const r of waiting) r.settle(undefined, new SottoError('legacy-session', 'the relay supports only handshake v1, which has no requests; use a sotto relay'));
      return;
    }
    for (const ask of first) this.restore(session, ask);
    for (const r of waiting) sendOpen(session, r);
  }

  private restore(session: Session, ask: Ask, backoff?: Backoff): void {
    const number = ++this.last;
    const body = { t: ask.verb, ...ask.fields, req: number };
    const settle: Ask['settle'] = (answer, err) => {
      this.open.delete(number);
      if (err !== undefined) return this.repeat(ask, err, backoff);
      ask.settle(answer);
      if (backoff !== undefined) ask.onRecovered?.();
    };
    this.open.set(number, { body, standing: true, settle });
    send(session, body);
  }

  /** Makes a request again in this session if its refusal may pass, and otherwise settles it. */
  repeat(ask: Ask, err: SottoError, backoff = this.patience.backoff()): void {
    const { session } = this;
    if (ask.isWanted === undefined || !mayPass(err) || backoff.isOver) return ask.settle(undefined, err);
    void backoff.pause().then(() => {
      if (session !== undefined && session === this.session && ask.isWanted!()) this.restore(session, ask, backoff);
    });
  }

  /** The session has ended. */
  disconnect(): void {
    this.session = undefined;
    for (const [number, r] of this.open) if (r.standing) this.open.delete(number);
  }

  /** Takes the payload of a RESPONSE. */
  receive(payload: Uint8Array): void {
    let answer: unknown;
    try {
      answer = JSON.parse(fromUTF8(payload) ?? '');
    } catch {
      answer = undefined;
    }
    if (typeof answer !== 'object' || answer === null || Array.isArray(answer)) throw malformed('RESPONSE is not a JSON object');
    const { req, ok } = answer as Answer;
    if (req === undefined) return this.onNotice(answer as Answer);
    const request = typeof req === 'number' ? this.open.get(req) : undefined;
    if (ok === true) request?.settle(answer as Answer);
    else request?.settle(undefined, refusalIn(answer as Answer));
  }

  /** Ends all that wait. */
  close(err: SottoError): void {
    this.error = err;
    for (const r of [...this.open.values()]) r.settle(undefined, err);
  }
}

/**
 * Sends a request. Whether a token may be sent is checked here, for each session, since a request that has waited for a
 * connection may end up at another relay.
 */
function sendOpen(session: Session, { body, settle }: OpenRequest): void {
  if (body.t === 'auth' && !session.getsTokens) settle(undefined, new SottoError('denied', tokenRule));
  else send(session, body);
}

function send(session: Session, body: Answer): void {
  session.send(newFrame(Type.request, { payload: utf8(JSON.stringify(body)) }));
}

/** Returns a field of an answer that has to be a string. */
export function textField(answer: Answer, name: string): string {
  const v = answer[name];
  if (typeof v !== 'string') throw malformed(`the answer of the relay has no field ${name}`);
  return v;
}
