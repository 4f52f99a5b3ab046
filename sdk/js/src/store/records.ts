// The formats of stored records, and the protection of records in other formats.

import { isBytes } from '../util/bytes.js';
import { SottoError } from '../errors.js';
import type { Storage } from './storage.js';

type Check = (value: unknown) => boolean;

const isNumber: Check = (v) => typeof v === 'number';
const isString: Check = (v) => typeof v === 'string';
const isBoolean: Check = (v) => typeof v === 'boolean';
const isCard: Check = (v) => isBytes(v) && v[0] === 1;
const bytes = (size?: number): Check => (v) => isBytes(v) && (size === undefined || v.length === size);
const optional = (check: Check): Check => (v) => v === undefined || check(v);
const listOf = (check: Check): Check => (v) => Array.isArray(v) && v.every(check);

/** Matches an object with no fields but these. Any other field, such as an unexpected `version`, marks another format. */
const object = (fields: Record<string, Check>): Check => (v) =>
  typeof v === 'object' && v !== null && Object.keys(v).every((name) => Object.hasOwn(fields, name)) &&
  Object.entries(fields).every(([name, check]) => check((v as Record<string, unknown>)[name]));

const groupFields = {
  members: listOf(isString),
  retained: optional(listOf(isString)),
  keys: listOf(object({ encoded: bytes(52), replaced: optional(isNumber) })),
  roster: optional(bytes()),
  logKeys: optional(bytes()),
  rosterless: optional(isBoolean),
  ended: optional(isNumber),
};

const isEarlierGroup = object({
  ...groupFields,
  version: optional((v) => v === 2),
  informed: optional(listOf(isString)),
  removed: optional(listOf(isString)),
  untold: optional(listOf(object({ to: isString, key: isBoolean, mark: isNumber }))),
});

const additions = listOf(object({ key: isString, since: isNumber, serial: isNumber, by: isString }));

const isGroup = object({
  ...groupFields,
  version: (v) => v === 3,
  revision: isNumber,
  unconfirmed: isBoolean,
  lacksLogKeys: isBoolean,
  blockDue: isNumber,
  ledger: object({
    removed: listOf(object({ key: isString, epoch: isNumber })), missed: isNumber, witnesses: listOf(bytes()), joined: additions, overtaken: additions,
  }),
  signedAdmins: isNumber,
  signedEpoch: isNumber,
  signedSerial: optional(isNumber),
  untold: listOf(object({ peer: isString, withKey: isBoolean })),
  asked: listOf(isString),
  invited: listOf(object({ peer: isString, again: isBoolean })),
  retryAt: isNumber,
  retryPause: isNumber,
  endedAdmins: isNumber,
});

const linkTerms = object({
  name: isString, group: isString, relay: isString, relayKey: isString, maker: isString, expires: isNumber, approval: isBoolean, secret: bytes(16),
});

const isLink = object({
  version: (v) => v === 1, terms: linkTerms, page: optional(isString), uses: isNumber, epoch: isNumber, admins: isNumber, revoked: isBoolean,
  copied: optional(isBoolean),
  applicants: listOf(object({
    key: isString, name: isString, nonce: bytes(8), asked: isNumber, waiting: isBoolean, counted: isBoolean, declined: isBoolean,
    rested: isNumber, revision: optional(isNumber),
  })),
});

const pushLogs = listOf(object({ id: bytes(32), group: isString, name: isString, document: isBoolean }));

const pushLists = object({ logs: listOf(isString), muted: listOf(isString) });

const outboxFields = { frame: bytes(), made: isNumber, reported: optional(isBoolean), resealedTo: optional(isString) };

const isOutboxMessage = object(outboxFields);

const isOutboxBatch = object({
  version: (v) => v === 2, messages: listOf(object({ ...outboxFields, number: isNumber, deadline: optional(isNumber) })),
});

interface Format {
  check: Check;
  /** For a pinned key, the method that removes it. An unreadable pin must not look like a first contact. */
  unpin?: string;
  /** Whether the client can work without saving the record. */
  dispensable?: boolean;
}

/** The formats, by the first level of a record's name. */
const formats: Record<string, Format> = {
  append: {
    check: object({
      version: (v) => v === 1 || v === 2 || v === 3, body: bytes(), deletion: optional(bytes()), quiet: optional(isBoolean),
    }),
  },
  card: { check: object({ card: isCard, secret: bytes(64) }) },
  contact: { check: object({ floor: bytes(8), card: optional(isCard) }), unpin: 'forgetCard' },
  departures: { check: object({ version: (v) => v === 1, departures: listOf(object({ from: isNumber, to: isNumber })) }) },
  devicecursor: { check: object({ version: (v) => v === 1, cursor: isString }) },
  edits: {
    check: object({
      version: (v) => v === 1 || v === 2, update: bytes(), authors: listOf(isNumber), refused: optional(isBoolean),
    }),
  },
  group: { check: (v) => isGroup(v) || isEarlierGroup(v) },
  join: {
    check: object({
      version: (v) => v === 1, terms: linkTerms, name: isString, nonce: bytes(8), made: isNumber, refusal: optional(isString),
      left: optional(isNumber),
    }),
  },
  lasting: { check: object({ version: (v) => v === 1, card: bytes(1313) }), dispensable: true },
  json: { check: bytes(32), unpin: 'forget' },
  link: { check: isLink },
  mapchange: { check: object({ version: (v) => v === 1, time: isNumber, text: isString }) },
  move: { check: object({ version: (v) => v === 1, serial: isNumber, members: listOf(isString) }) },
  outbox: { check: (v) => isOutboxMessage(v) || isOutboxBatch(v) },
  push: { check: object({ version: (v) => v === 1, title: isString, url: isString, muted: listOf(isString), logs: pushLogs }) },
  pushdevice: { check: object({ version: (v) => v === 1, id: bytes(16) }) },
  pushgroup: {
    check: object({
      version: (v) => v === 1, epoch: isNumber, logs: pushLogs, roster: optional(bytes()), logKeys: optional(bytes()),
      noticed: optional(isNumber),
    }),
  },
  pushlists: { check: object({ version: (v) => v === 1, wanted: pushLists, told: pushLists }) },
  pushschedule: {
    check: object({
      version: (v) => v === 1, completed: isNumber, overdue: isBoolean,
      recent: listOf(object({ kind: isString, subject: isString, at: isNumber })),
    }),
  },
  record: { check: object({ version: (v) => v === 1, recordVersion: isString, sealed: bytes() }) },
  refused: { check: object({ version: (v) => v === 1, names: listOf(isString) }) },
  relay: { check: (v) => typeof v === 'string' && /^[0-9a-f]{64}$/.test(v), unpin: 'forgetRelay' },
  seen: { check: isNumber, dispensable: true },
  seenbatch: { check: object({ version: (v) => v === 1, at: isNumber, keys: listOf(isString) }), dispensable: true },
  servers: {
    check: object({
      selected: isString,
      others: listOf(object({ url: isString, key: optional(isString), discovered: isBoolean })),
    }),
    dispensable: true,
  },
  written: { check: object({ version: (v) => v === 1, link: bytes(20) }), dispensable: true },
};

const formatOf = (name: string): Format => formats[name.split('/', 1)[0]!]!;

/**
 * A client's view of its Storage. It returns only records in a known format. Others may belong
 * to a newer version, so they are reported, and neither overwritten nor deleted.
 */
export class Records implements Storage {
  readonly holdsKeys: boolean;
  readonly persistent: boolean;
  private readonly unknown = new Set<string>();

  constructor(private readonly storage: Storage, private readonly onError: (err: SottoError) => void) {
    this.holdsKeys = storage.holdsKeys;
    this.persistent = storage.persistent;
  }

  async get(name: string): Promise<unknown> {
    const value = await this.storage.get(name).catch((err: unknown) => {
      if (err instanceof SyntaxError) return null; // WebStorage found text that is not JSON
      throw err;
    });
    return value !== undefined && this.isKnown(name, value) ? value : undefined;
  }

  /** It leaves out an unreadable pin, for which `get` fails. */
  async list(prefix: string): Promise<[string, unknown][]> {
    return (await this.storage.list(prefix)).filter(([name, value]) => {
      const { check, unpin } = formatOf(name);
      return unpin === undefined ? this.isKnown(name, value) : check(value);
    });
  }

  async set(name: string, value: unknown): Promise<void> {
    if (!this.unknown.has(name)) await this.storage.set(name, value);
    else if (!formatOf(name).dispensable) throw unknownFormat(name);
  }

  add(name: string, value: unknown): Promise<boolean> {
    return this.storage.add(name, value);
  }

  async delete(name: string): Promise<void> {
    if (!this.unknown.has(name)) await this.storage.delete(name);
  }

  private isKnown(name: string, value: unknown): boolean {
    const { check, unpin } = formatOf(name);
    if (check(value)) return true;
    if (unpin !== undefined) throw unknownFormat(name);
    if (!this.unknown.has(name)) this.onError(unknownFormat(name));
    this.unknown.add(name);
    return false;
  }
}

function unknownFormat(name: string): SottoError {
  const { unpin } = formatOf(name);
  return new SottoError(
    'unsupported-version',
    `the stored record ${JSON.stringify(name)} is damaged or from a newer version, and was left unchanged; ` +
      `upgrade the client, or ${unpin === undefined ? 'delete the record' : `call ${unpin}`}`,
  );
}
