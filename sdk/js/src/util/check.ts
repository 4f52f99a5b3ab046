// Checks of what callers pass, for programs that no compiler has checked. They accept whatever
// has a clear meaning, even if the types do not allow it. Errors never quote a value, since it may be secret.

import { type Bytes, isBytes } from './bytes.js';
import { malformed } from '../errors.js';

/** A test for a value, and the words for what passes it. */
export interface Rule {
  wanted: string;
  test(value: unknown): boolean;
}

const isObject = (value: unknown): value is Record<string, unknown> => typeof value === 'object' && value !== null;
const isAbsent = (value: unknown): boolean => value === undefined || value === null;

/** Matches by methods instead of by class, so that polyfills and values from other frames pass. */
export function withMethod(method: string, wanted: string): Rule {
  return { wanted, test: (value) => isObject(value) && typeof value[method] === 'function' };
}

export function oneOf(...values: string[]): Rule {
  return { wanted: `one of '${values.join("', '")}'`, test: (value) => values.includes(value as string) };
}

export function optional(rule: Rule): Rule {
  return { ...rule, test: (value) => isAbsent(value) || rule.test(value) };
}

/** For options that are left out with `condition && value`. */
export function orFalsy(rule: Rule): Rule {
  return { ...rule, test: (value) => !value || rule.test(value) };
}

export const aString: Rule = { wanted: 'a string', test: (value) => typeof value === 'string' };
export const aFunction: Rule = { wanted: 'a function', test: (value) => typeof value === 'function' };
export const aBoolean: Rule = { wanted: 'true or false', test: (value) => typeof value === 'boolean' };
/** Any value counts by its truth, except for a string that would mean its opposite. */
export const aFlag: Rule = { wanted: 'true or false', test: (value) => value !== 'false' };
export const anAmount: Rule = { wanted: 'a number that is not negative', test: (value) => !isObject(value) && Number(value) >= 0 };
export const anObject: Rule = { wanted: 'an object', test: (value) => isObject(value) && !(value instanceof Promise) };
export const aList: Rule = { wanted: 'an array', test: Array.isArray };
export const aSignal: Rule = /* @__PURE__ */ withMethod('addEventListener', 'an AbortSignal');
export const aStorage: Rule = withMethod('get', 'a Storage, such as IndexedDBStorage or FileStorage');
export const anIdentity: Rule = /* @__PURE__ */ withMethod('sign', 'an Identity');
export const aGroup: Rule = /* @__PURE__ */ withMethod('blind', 'a Group from createGroup or groups');

/** Throws `malformed` unless the value passes the rule. */
export function check(name: string, value: unknown, rule: Rule): void {
  if (rule.test(value)) return;
  throw malformed(`${name} must be ${rule.wanted}${value instanceof Promise ? ', not a promise; await it first' : ''}`);
}

export function checkSignal(signal: unknown): void {
  check('the signal', signal, optional(aSignal));
}

/** Checks an object of options, and each option that is set and has a rule. */
export function checkOptions(options: unknown, rules: Record<string, Rule>, parent?: string): void {
  check(parent === undefined ? 'the options' : `the option ${parent}`, options, anObject);
  for (const [name, rule] of Object.entries(rules)) {
    check(`the option ${parent === undefined ? name : `${parent}.${name}`}`, (options as Record<string, unknown>)[name], optional(rule));
  }
}

/** Checks the options that both clients have. */
export function checkClientOptions(options: { identity: unknown; backoff?: unknown }): void {
  checkOptions(options, { storage: aStorage, WebSocket: aFunction });
  check('the option identity', options.identity, anIdentity);
  checkOptions(options.backoff || {}, { min: anAmount, max: anAmount }, 'backoff');
}

export const aRawKey: Rule = { wanted: '32 bytes in a Uint8Array', test: (value) => holdsBytes(value) && new Uint8Array(value as Bytes).length === 32 };

const isByte = (value: unknown): boolean => Number.isInteger(value) && (value as number) >= -128 && (value as number) <= 255;

/** Reports whether the constructor of Uint8Array copies a value without loss. */
function holdsBytes(value: unknown): boolean {
  if (!isObject(value)) return false;
  if (isBytes(value) || String(Reflect.get(value, Symbol.toStringTag)).endsWith('ArrayBuffer')) return true;
  return typeof value.length === 'number' && Array.from(value as unknown as ArrayLike<unknown>).every(isByte);
}

/** Returns a copy of a Uint8Array, an ArrayBuffer or a list of bytes. */
export function copyBytes(name: string, value: Uint8Array, wanted = 'a Uint8Array'): Bytes {
  const listed = isObject(value) && !('length' in value) && Symbol.iterator in value ? Array.from<number>(value) : value;
  check(name, listed, { wanted, test: holdsBytes });
  return new Uint8Array(listed);
}

/** Returns the bytes of a body that is text or bytes, or none for null. The caller may change its own afterwards. */
export function bytesOf(body: string | Uint8Array | null): Bytes {
  if (typeof body === 'string' || body === null) return new TextEncoder().encode(body ?? '');
  return copyBytes('the body', body, 'a string or a Uint8Array (use JSON.stringify for other values)');
}
