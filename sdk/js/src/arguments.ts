// The checks for the arguments of a Client's methods.

import { utf8 } from './util/bytes.js';
import {
  aBoolean, aFlag, aFunction, aGroup, anAmount, aSignal, aString, check, checkClientOptions, checkOptions, oneOf, orFalsy,
  type Rule,
} from './util/check.js';
import { isWellFormed } from './crypto/content.js';
import { isDeadline } from './crypto/deadline.js';
import { malformed } from './errors.js';
import type { ChangeOptions, Group } from './groups/group.js';
import type { ClientOptions } from './options.js';
import { statuses } from './outbox/message.js';
import type { GroupOption } from './subscription/publications.js';
import type { SendOptions } from './outbox/sender.js';
import type { SendFileOptions } from './transfer/sending.js';

const aStatus = oneOf(...statuses);

const aProtection: Rule = {
  wanted: oneOf('sealed', 'signed', 'clear').wanted,
  test: oneOf('sealed', 'signed', 'clear', 'encrypted').test, // a reply may copy the last from a Letter
};

const aServerList: Rule = {
  wanted: 'a string, or a list of { url, key }',
  test: (value) => typeof value === 'string' || (Array.isArray(value) && value.every((server) => server?.url !== undefined)),
};

const aBlob: Rule = {
  wanted: 'a File or Blob; wrap bytes in new Blob([bytes])',
  test: (value) => typeof (value as Blob | undefined)?.size === 'number' && typeof (value as Blob).slice === 'function',
};

export const aSerial: Rule = {
  wanted: 'the bigint from cardSerial or parsePairing',
  test: (value) => /^\d{1,20}$/.test(String(value)) && BigInt(String(value)) < 2n ** 64n,
};

const aDeadline: Rule = {
  wanted: 'a valid Date between 1970 and the year 9999',
  test: (value) => typeof (value as Date).getTime === 'function' && isDeadline((value as Date).getTime()),
};

const anIdempotencyKey: Rule = {
  wanted: 'a well-formed string of 1 to 1,024 bytes in UTF-8',
  test: (value) => typeof value === 'string' && value !== '' && isWellFormed(value) && utf8(value).length <= 1024,
};

function aCountUpTo(max: number, text = String(max)): Rule {
  return {
    wanted: `a whole number from 1 to ${text}`,
    test: (value) => typeof value === 'number' && Number.isInteger(value) && value >= 1 && value <= max,
  };
}

export const aDelay: Rule = {
  wanted: 'a number of milliseconds from 0 to 7 days',
  test: (value) => typeof value === 'number' && value >= 0 && value <= 7 * 24 * 3600 * 1000,
};

export function checkConfiguration(options: ClientOptions): void {
  checkClientOptions(options);
  check('the option url', options.url, aServerList);
  checkOptions(options, {
    secondary: aFlag, standby: aFlag, sharedIdentity: aFlag, visible: aFlag, allowLegacy: aFlag, lateReceipts: aFlag,
    fetchesFiles: aFlag, acceptUnsealed: aFlag, discardUnreadable: aFlag, shareToken: aFlag,
    x25519: aFunction, acceptFile: orFalsy(aFunction), acceptGroup: orFalsy(aFunction), retryTimeout: anAmount,
    sealedOnly: aFlag, durable: aFlag, mayRepeat: aCountUpTo(10_000, '10,000'),
    pool: aFlag, concurrency: aCountUpTo(256), maxAttempts: aCountUpTo(1_000_000, '1,000,000'),
  });
  checkOptions(options.pending || {}, { messages: anAmount, bytes: anAmount }, 'pending');
  if (options.secondary && options.standby) throw malformed('set either the option secondary or standby, not both');
  checkPool(options);
  if (options.durable && !options.storage) {
    throw malformed('the option durable requires the option storage, which keeps messages until the relay has them');
  }
}

function checkPool(options: ClientOptions): void {
  const excluded = (['secondary', 'acceptFile', 'allowLegacy'] as const).find((name) => options[name]);
  if (options.pool && excluded) throw malformed(`set either the option pool or ${excluded}, not both`);
  const dependent = (['concurrency', 'maxAttempts'] as const).find((name) => options[name]);
  if (!options.pool && dependent) throw malformed(`the option ${dependent} requires the option pool`);
}

export function checkSend(options: SendOptions): void {
  checkOptions(options, {
    protection: orFalsy(aProtection), until: aStatus, ephemeral: aFlag, quiet: aFlag, signal: aSignal,
    deadline: aDeadline, idempotencyKey: anIdempotencyKey,
  });
}

export function checkSendFile(file: Blob, options: SendFileOptions): void {
  check('the file', file, aBlob);
  // A transfer passes the other statuses of a message on its way to `read`.
  const until = { ...aStatus, wanted: oneOf('stored', 'read').wanted };
  checkOptions(options, {
    until, onStart: aFunction, onProgress: aFunction, onOffered: aFunction, onStored: aFunction, signal: aSignal,
  });
  check('the option name', options.name ?? (file as File).name, { ...aString, wanted: 'a string, unless the file is a File' });
}

/** Checks the arguments that all changes of a group have, and returns whether the caller accepts a loss of history. */
export function checkChange(group: Group, options: ChangeOptions): boolean {
  check('the group', group, aGroup);
  checkOptions(options, { acceptLoss: aBoolean });
  return options.acceptLoss === true;
}

export function checkGroupOption(how: GroupOption): void {
  if (how?.group === undefined && !how?.clear) throw malformed('pass { group } to encrypt, or { clear: true } not to');
  if (how.group !== undefined) check('the option group', how.group, aGroup);
  checkOptions(how, { names: oneOf('clear', 'blinded', 'flat'), clear: aFlag, retain: aFlag, signal: aSignal });
}
