// The access tokens for private relays. Each is kept for the relay that it was entered for.

import { normalizeRelayURL, type Storage } from '../../sdk/js/src/index.js';

export class Tokens {
  constructor(private readonly storage: Storage) {}

  async get(url: string): Promise<string | undefined> {
    const token = await this.storage.get(nameOf(url));
    return typeof token === 'string' ? token : undefined;
  }

  async set(url: string, token: string): Promise<void> {
    if (isLikeRecoveryKey(token)) {
      throw new Error('that is a recovery key, which no relay may get; enter it under “Link this device”');
    }
    await this.storage.set(nameOf(url), tokenInNote(token));
  }
}

function nameOf(url: string): string {
  return `demo/token-v1/${normalizeRelayURL(url)}`;
}

/** Reports whether a text has the prefix of a recovery key, or its nine groups of digits. */
export function isLikeRecoveryKey(text: string): boolean {
  return /s[o0]tt[o0]\W*rec[o0]very\W*v|\b([0-9a-foil]{8}\W+){8}[0-9a-foil]/i.test(text);
}

/** A token's label, or a URL with its own. */
const aroundToken = / (?:(?:[a-z]{1,10} ){0,3}(?:[a-z]+_)?token ?[:=]|(?:[a-z]+: )?<?[a-z]+:\/\/\S+)/gi;

/** Returns the token in a text whose other words are labels, URLs and comments, and otherwise the whole text. */
function tokenInNote(text: string): string {
  const value = text.trim().replace(/^(authorization:\s+)?bearer\s+/i, '');
  if (!/\s/.test(value)) return value;
  const line = ` ${text}`.replace(/\p{Cf}/gu, '').replace(/\s#.*/g, '').replace(/\s+/g, ' ');
  const [word = '', ...others] = new Set(line.replace(aroundToken, ' ').trim().split(/ +/));
  return others.length === 0 && word.length >= 16 ? word : text;
}
