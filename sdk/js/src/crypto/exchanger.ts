// The X25519 half of X-Wing. In Node, a call to WebCrypto costs three times as much as the same call to its own module.

import { builtinModule } from '../util/builtin.js';
import { base64url, type Bytes, fromBase64url, isZero, own, random } from '../util/bytes.js';
import { encodePKCS8, exchangeUnreduced, generateX25519, importPair } from './x25519.js';

/** A private key. */
export interface Exchanger {
  public: Bytes;
  /** Returns the shared secret. It rejects if the peer's key has a low order, or does not have 32 bytes. */
  exchange(peer: Bytes): Promise<Bytes>;
}

/** Imports a private key, or generates one. */
export type NewExchanger = (secret?: Bytes) => Promise<Exchanger>;

export const inWebCrypto: NewExchanger = async (secret) => {
  const pair = await (secret === undefined ? generateX25519() : importPair('X25519', secret, false));
  return { public: pair.public, exchange: (peer) => exchangeUnreduced(pair.private, peer) };
};

interface NodeKey {
  export(options: { format: 'jwk' }): JsonWebKey;
}

interface NodeCrypto {
  generateKeyPairSync(type: string, options: object): { publicKey: JsonWebKey; privateKey: NodeKey };
  createPrivateKey(source: object): NodeKey;
  createPublicKey(source: object): NodeKey;
  diffieHellman(keys: { privateKey: NodeKey; publicKey: NodeKey }): Bytes;
}

export const inNode: NewExchanger = async (secret) => {
  const node = builtinModule<NodeCrypto>('node:crypto')!;
  const { publicKey, privateKey } = secret === undefined
    ? node.generateKeyPairSync('x25519', { publicKeyEncoding: { format: 'jwk' } })
    : importInNode(node, secret);
  return {
    public: fromBase64url(publicKey.x!)!,
    async exchange(peer) {
      const key = { kty: 'OKP', crv: 'X25519', x: base64url(peer) };
      const shared = node.diffieHellman({ privateKey, publicKey: node.createPublicKey({ format: 'jwk', key }) });
      if (isZero(shared)) throw new Error('the key has a low order'); // OpenSSL checks that too, but other runtimes may not
      return own(shared);
    },
  };
};

function importInNode(node: NodeCrypto, secret: Bytes): { publicKey: JsonWebKey; privateKey: NodeKey } {
  const key = encodePKCS8('X25519', secret);
  const privateKey = node.createPrivateKey({ key, format: 'der', type: 'pkcs8' });
  key.fill(0);
  return { privateKey, publicKey: node.createPublicKey(privateKey).export({ format: 'jwk' }) };
}

let chosen: Promise<NewExchanger> | undefined;

/** Uses Node's module where it works. Other runtimes have only parts of it. */
export const newExchanger: NewExchanger = async (secret) => (await (chosen ??= choose()))(secret);

async function choose(): Promise<NewExchanger> {
  try {
    await (await inNode(random(32))).exchange((await inNode()).public);
    return inNode;
  } catch {
    return inWebCrypto;
  }
}
