// The requests of spec files.md, "Frames", on one connection.

import { type Bytes, concat, hex, random, u32, u64, view } from '../util/bytes.js';
import { malformed, relayCode, SottoError } from '../errors.js';
import type { LogLink } from '../logport.js';
import { untilAborted } from '../util/abort.js';
import { newFrame, Type } from '../wire/frame.js';
import { childOf, Gate, over } from './waiting.js';
import { Window } from './window.js';

export const Op = { create: 1, segment: 2, data: 3, finish: 4, read: 5, erase: 6, finishLink: 7 } as const;

export const encodeRequest = (op: number, ...fields: Bytes[]): Bytes => concat(Uint8Array.of(op), ...fields);

export const invalidReply = (): SottoError => malformed("the relay's reply about a file is malformed");

/** Decodes the payload of a FILE_REPLY. It throws if that is a refusal. */
export function decodeReply(b: Bytes): { last: boolean; result: Bytes } {
  if (b.length < 3 || b[0]! > 1) throw invalidReply();
  const [code, result] = [view(b).getUint16(1), b.subarray(3)];
  if (code !== 0) throw new SottoError(relayCode(code), new TextDecoder().decode(result) || relayCode(code), true);
  return { last: b[0] === 1, result };
}

/** A request in progress. */
interface Call {
  /** Aborted by a refusal, and when the caller gives up. */
  signal: AbortSignal;
  /** Set while the relay lacks DATA, and so cannot have succeeded. */
  incomplete?: boolean;
  send(payload: Bytes): Promise<void>;
  /** Gets the replies other than the last. */
  onReply?(): void;
}

const conns = new WeakMap<LogLink, Conn>();

/** Paces the transfers that share a connection. The signals that its methods are given must end with the connection. */
export class Conn {
  readonly up = new Window();
  readonly down = new Window();
  private readonly handlers = new Map<string, (payload: Bytes) => void>();
  private readonly reads = new Gate((inside) => inside < 16 && this.down.hasRoom);
  private readonly segments = new Gate((inside) => inside < this.up.segments);
  private readonly dataTurn = new Gate((inside) => inside === 0);
  private readonly dataRoom = new Gate(() => this.up.hasRoom);
  private readonly others = new Gate((inside) => inside < 8);

  private constructor(private readonly link: LogLink) {
    link.onFileReply = (f) => this.handlers.get(hex(f.id))?.(f.payload);
  }

  static of(link: LogLink): Conn {
    if (!conns.has(link)) conns.set(link, new Conn(link));
    return conns.get(link)!;
  }

  /** Whether the relay accepts FINISH_LINK. */
  get hasPublicLinks(): boolean {
    return this.link.offers('public-file-links');
  }

  /** Lets `send` send the frames of a request, and returns the result in the last reply. */
  private async call(signal: AbortSignal, send: (call: Call) => Promise<void>): Promise<Bytes> {
    signal.throwIfAborted();
    const [id, life] = [random(16), childOf(signal)];
    const call: Call = { signal: life.signal, send: (payload) => this.link.write(newFrame(Type.file, { id, payload })) };
    const result = new Promise<Bytes>((resolve) => this.handlers.set(hex(id), (payload) => {
      try {
        const reply = decodeReply(payload);
        if (!reply.last) call.onReply?.();
        else if (call.incomplete) throw invalidReply();
        else resolve(reply.result);
      } catch (err) {
        life.abort(err);
      }
    }));
    try {
      return await untilAborted(send(call).then(() => result), life.signal);
    } finally {
      this.handlers.delete(hex(id));
      life.abort(over);
    }
  }

  /** Makes a CREATE, FINISH or ERASE. */
  ask(request: Bytes, signal: AbortSignal): Promise<Bytes> {
    return this.others.run(signal, () => this.call(signal, (call) => call.send(request)));
  }

  /** Makes a READ when the window allows. */
  read(id: Bytes, offset: number, length: number, signal: AbortSignal): Promise<Bytes> {
    return this.reads.run(signal, async () => {
      this.down.inFlight += length;
      try {
        let sent = 0;
        const result = await this.call(signal, async (call) => {
          await call.send(encodeRequest(Op.read, id, u64(BigInt(offset)), u32(length)));
          sent = performance.now();
        });
        this.down.answered(length, performance.now() - sent);
        return result;
      } catch (err) {
        this.down.inFlight -= length;
        throw err;
      }
    });
  }

  /** Makes a SEGMENT, and sends its data as the window allows. onProgress gets the number of bytes that have arrived. */
  store(token: Bytes, index: number, data: Bytes, signal: AbortSignal, onProgress: (bytes: number) => void): Promise<unknown> {
    const pieces: Piece[] = [];
    let arrived = 0;
    const send = async (call: Call): Promise<void> => {
      call.incomplete = true;
      const admitted = new Promise<void>((resolve) => (call.onReply = resolve));
      await call.send(encodeRequest(Op.segment, token, u32(index), u32(data.length)));
      try {
        await untilAborted(admitted, call.signal);
        call.onReply = () => {
          const piece = pieces.shift();
          if (piece === undefined) return;
          this.up.answered(piece.size, performance.now() - piece.sent);
          this.dataRoom.admit();
          this.segments.admit();
          onProgress((arrived += piece.size));
        };
        await this.dataTurn.run(call.signal, () => this.sendData(call, data, pieces));
        call.incomplete = false;
      } catch (err) {
        call.send(encodeRequest(Op.data)).catch(() => undefined); // or the relay would keep the segment's memory for a minute
        throw err;
      }
    };
    return this.segments.run(signal, () => this.call(signal, send).finally(() => {
      for (const piece of pieces.splice(0)) this.up.unanswered(piece.size);
      this.dataRoom.admit();
    }));
  }

  private async sendData(call: Call, data: Bytes, pieces: Piece[]): Promise<void> {
    for (let at = 0; at < data.length;) {
      at += await this.dataRoom.run(call.signal, async () => {
        const piece = { size: Math.max(Math.min(data.length - at, this.up.dataBytes, this.link.maxPayload - 1), 1), sent: performance.now() };
        this.up.inFlight += piece.size;
        pieces.push(piece);
        await call.send(encodeRequest(Op.data, data.subarray(at, at + piece.size)));
        piece.sent = performance.now(); // a wait for the relay's rate limit says nothing about the path
        return piece.size;
      });
    }
  }
}

/** A DATA frame that has no reply yet. */
interface Piece {
  size: number;
  sent: number;
}
