// The platform's Ed25519, for which Node.js gets node/signatures.ts instead. Import it as '#signatures'; see primitives.ts.
// Only crypto/verify.ts may verify with it, since it does not refuse weak keys.

type Bytes = Uint8Array<ArrayBuffer>;

export type Verifier = (msg: Bytes, sig: Bytes) => Promise<boolean>;

/** Tells the platform the seed from which a private key was imported, in case that lets it sign faster. */
export function prepareToSign(_key: CryptoKey, _seed: Bytes): void {}

export async function sign(key: CryptoKey, msg: Bytes): Promise<Bytes> {
  return new Uint8Array(await crypto.subtle.sign('Ed25519', key, msg));
}

export async function importVerifier(pub: Bytes): Promise<Verifier> {
  const key = await crypto.subtle.importKey('raw', pub, 'Ed25519', false, ['verify']);
  return (msg, sig) => crypto.subtle.verify('Ed25519', key, sig, msg);
}
