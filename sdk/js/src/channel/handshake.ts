// The handshake of a channel (docs/spec/channel.md, "Handshake"), without I/O or timers. A message
// that fails a check yields undefined or false, and changes no state.

import { type Bytes, concat, equal, random, sha256, utf8, view } from '../util/bytes.js';
import { channelSuite } from '../channelport.js';
import { exportWith, kemXWing } from '../crypto/hpke.js';
import type { Identity } from '../crypto/identity.js';
import { isSigned } from '../crypto/verify.js';
import * as xwing from '../crypto/xwing.js';
import { type ChannelFrame, encodePayload, headerSize, Kind, replyRoute, type Route, signatureSize } from './wire.js';

const publicKeySize = 1216;
const encapsulationSize = 1120;
const nonceSize = 16;
const ageSize = 4;

/** The size of the payload of OPEN, the largest message of the handshake. */
export const openSize = headerSize + publicKeySize + signatureSize;

const label = (name: string) => utf8(`sotto channel ${name} v1\x00`);

/** What one party knows after the key exchange. */
export interface Agreement {
  /** The route of its records. */
  route: Route;
  sendSecret: Bytes;
  receiveSecret: Bytes;
  /** The dialer's signature, which its first records carry. */
  confirmation?: Bytes;
}

/** Returns the endpoint at which a key listens for a service. */
export async function serviceEndpoint(listener: Bytes, service: Bytes): Promise<Bytes> {
  return (await sha256(concat(label('service'), listener, service))).slice(0, 16);
}

/** The dialer's side. Calls of `receive` must not overlap. */
export class DialerHandshake {
  #key: xwing.PrivateKey | undefined; // until the handshake ends

  private constructor(
    private readonly identity: Identity, private readonly route: Route, private readonly context: Bytes,
    /** The payload of OPEN, to be sent unchanged until there is an answer. */
    readonly open: Bytes, key: xwing.PrivateKey,
  ) {
    this.#key = key;
  }

  /** Starts a handshake. `route.to` is the service endpoint. */
  static async start(identity: Identity, route: Route, service: Bytes, seed: Bytes = random(32)): Promise<DialerHandshake> {
    const context = contextOf(identity.public, route.recipient, service, route.id);
    const key = await xwing.PrivateKey.fromSeed(seed);
    seed.fill(0);
    const unsigned = encodePayload(route, Kind.open, key.public);
    return new DialerHandshake(identity, route, context, await sign(identity, concat(label('open'), context), unsigned), key);
  }

  /** Takes an ACCEPT or a REJECT. At most one call has a result. */
  async receive(f: ChannelFrame): Promise<Agreement | { rejected: number } | undefined> {
    const accepted = f.kind === Kind.accept;
    if (this.#key === undefined || (!accepted && f.kind !== Kind.reject)) return undefined;
    if (f.body.length !== (accepted ? encapsulationSize : 1) + signatureSize) return undefined;
    const openHash = await sha256(this.open);
    const prefix = concat(label(accepted ? 'accept' : 'reject'), this.context, openHash);
    if (!(await verify(this.route.recipient, prefix, f.payload))) return undefined;
    if (!accepted) {
      this.erase();
      return { rejected: f.body[0]! };
    }
    const shared = await this.#key?.decapsulate(f.body.subarray(0, encapsulationSize)).catch(() => undefined);
    if (shared === undefined || this.#key === undefined) return undefined;
    this.erase();
    const { dialer, listener } = exportSecrets(shared, openHash);
    const confirmation = await this.identity.sign(concat(label('confirm'), this.context, openHash, await sha256(f.payload)));
    return { route: { ...this.route, to: f.from.slice() }, sendSecret: dialer, receiveSecret: listener, confirmation };
  }

  /** Erases the private key, which ends the handshake. */
  erase(): void {
    this.#key?.erase();
    this.#key = undefined;
  }
}

/** The listener's side, for an OPEN whose signature is valid. */
export class ListenerHandshake {
  private toConfirm: Bytes | undefined; // what the dialer must sign, once there is an ACCEPT

  private constructor(
    private readonly identity: Identity, private readonly route: Route, private readonly context: Bytes,
    readonly open: Bytes, private readonly openHash: Bytes,
  ) {}

  /** Verifies an OPEN for a service. Answers will come from the given random endpoint. */
  static async start(identity: Identity, f: ChannelFrame, service: Bytes, endpoint: Bytes): Promise<ListenerHandshake | undefined> {
    if (f.kind !== Kind.open || f.payload.length !== openSize || !equal(f.recipient, identity.public)) return undefined;
    const context = contextOf(f.sender, identity.public, service, f.id);
    if (!(await verify(f.sender, concat(label('open'), context), f.payload))) return undefined;
    return new ListenerHandshake(identity, replyRoute(f, endpoint), context, f.payload.slice(), await sha256(f.payload));
  }

  /** Returns the payload of a REJECT. */
  reject(reason: number): Promise<Bytes> {
    return this.answer('reject', Uint8Array.of(reason));
  }

  /** Encapsulates, and returns the payload of ACCEPT. It returns undefined if the dialer's X-Wing key is invalid. */
  async accept(): Promise<{ payload: Bytes; agreement: Agreement } | undefined> {
    const encapsulated = await xwing.encapsulate(this.open.subarray(headerSize, headerSize + publicKeySize)).catch(() => undefined);
    if (encapsulated === undefined) return undefined;
    const payload = await this.answer('accept', encapsulated.enc);
    const { dialer, listener } = exportSecrets(encapsulated.secret, this.openHash);
    this.toConfirm = concat(label('confirm'), this.context, this.openHash, await sha256(payload));
    return { payload, agreement: { route: this.route, sendSecret: listener, receiveSecret: dialer } };
  }

  /** Reports whether a confirmation is the dialer's signature of this OPEN and ACCEPT. */
  async isConfirmedBy(confirmation: Bytes): Promise<boolean> {
    return this.toConfirm !== undefined && isSigned(this.route.recipient, this.toConfirm, confirmation);
  }

  private answer(kind: 'accept' | 'reject', body: Bytes): Promise<Bytes> {
    return sign(this.identity, concat(label(kind), this.context, this.openHash), encodePayload(this.route, Kind[kind], body));
  }
}

/** Asks whoever listens for a service now whether a channel is unknown there. */
export class Query {
  readonly payload: Bytes;
  private readonly context: Bytes;

  /** `route.to` is the service endpoint. */
  constructor(dialer: Bytes, private readonly route: Route, service: Bytes, nonce: Bytes = random(nonceSize)) {
    this.payload = encodePayload(route, Kind.query, nonce);
    this.context = contextOf(dialer, route.recipient, service, route.id);
  }

  /** If f is an authentic GONE for this query, returns for how many ms its sender has been listening. */
  async gone(f: ChannelFrame): Promise<number | undefined> {
    if (f.body.length !== ageSize + signatureSize) return undefined;
    const prefix = concat(label('gone'), this.context, await sha256(this.payload));
    return (await verify(this.route.recipient, prefix, f.payload)) ? view(f.body).getUint32(0) : undefined;
  }
}

/** Returns the payload of the GONE that answers a QUERY. `age` is for how many ms the service has been listened for. */
export async function answerQuery(identity: Identity, f: ChannelFrame, service: Bytes, endpoint: Bytes, age: number): Promise<Bytes | undefined> {
  if (f.body.length !== nonceSize) return undefined;
  const body = new Uint8Array(ageSize);
  view(body).setUint32(0, Math.min(age, 2 ** 32 - 1));
  const prefix = concat(label('gone'), contextOf(f.sender, identity.public, service, f.id), await sha256(f.payload));
  return sign(identity, prefix, encodePayload(replyRoute(f, endpoint), Kind.gone, body));
}

function contextOf(dialer: Bytes, listener: Bytes, service: Bytes, id: Bytes): Bytes {
  return concat(Uint8Array.of(channelSuite), dialer, listener, Uint8Array.of(service.length), service, id);
}

/** Appends the signature of prefix ‖ unsigned to unsigned. */
async function sign(identity: Identity, prefix: Bytes, unsigned: Bytes): Promise<Bytes> {
  return concat(unsigned, await identity.sign(concat(prefix, unsigned)));
}

function verify(signer: Bytes, prefix: Bytes, payload: Bytes): Promise<boolean> {
  return isSigned(signer, concat(prefix, payload.subarray(0, -signatureSize)), payload.subarray(-signatureSize));
}

/** Returns the secrets of both directions, and erases the shared one. */
function exportSecrets(shared: Bytes, openHash: Bytes): { dialer: Bytes; listener: Bytes } {
  const [dialer, listener] = exportWith(kemXWing, shared, concat(utf8('sotto channel v1\x00'), openHash), ['dialer', 'listener']);
  shared.fill(0);
  return { dialer: dialer!, listener: listener! };
}
