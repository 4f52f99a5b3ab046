// Codes, the exchange and contacts, without a relay.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { inspect } from 'node:util';
import { type Bytes, concat, hex, own, utf8 } from '../src/util/bytes.js';
import { newCode } from '../src/pairing/code.js';
import { decodeContact, encodeContact } from '../src/pairing/contact.js';
import { Exchange, Role } from '../src/pairing/exchange.js';
import { parseCode } from '../src/pairing/index.js';
import { bytes, type Case, cases } from './vectors.js';

const testdata = 'relay/client/pairing/testdata';
const vectors = cases(`${testdata}/exchanges.json`);
const first = vectors[0]!;

function sideOf(v: Case, role: 'inviter' | 'joiner'): Exchange {
  const party = { role: Role[role], code: parseCode(v.code), purpose: utf8(v.purpose), key: bytes(v[`${role}_key`]) };
  const peer = bytes(role === 'inviter' ? v.joiner_key : v.inviter_key);
  return new Exchange(party, peer, bytes(v[`${role}_hello`]).slice(2, 18), bytes(v[`${role}_scalar`]));
}

const inputsOf = (v: Case, role: 'inviter' | 'joiner'): Bytes[] => (role === 'inviter' ? [v.joiner_hello, v.answer] : [v.inviter_hello, v.share, v.confirm]).map(bytes);

test('codes are read and written as in Go', () => {
  for (const { typed, printed, relay, suggestion } of cases(`${testdata}/codes.json`)) {
    if (printed === undefined) {
      assert.throws(() => parseCode(typed), { code: 'malformed', message: new RegExp(suggestion ? `did you mean "${suggestion}"` : '') }, typed);
      continue;
    }
    const code = parseCode(typed);
    assert.deepEqual([String(code), code.relay ?? ''], [printed, relay]);
    assert.equal(String(parseCode(printed)), printed);
  }
  assert.equal(String(parseCode('1-zoo-zoo@TLS://Relay.example:7000')), '1-zoo-zoo@tls://relay.example:7000');
  assert.throws(() => parseCode('1-zoo-hrabor'), /did you mean "harbor"/);
});

test('a new code has four digits, and shows neither a token nor, when inspected, its words', () => {
  const code = newCode('https://relay.example/brep?access_token=s3cret');
  assert.match(String(code), /^[1-9]\d{3}-[a-z]+-[a-z]+@relay\.example\/brep$/);
  assert.doesNotMatch(inspect(code, { showHidden: true }) + JSON.stringify(code), /s3cret|[a-z]-[a-z]/);
});

test('the exchange has the messages of the Go package', () => {
  for (const v of vectors) {
    for (const [role, replies, spent] of [['inviter', [v.share, v.confirm], 0], ['joiner', ['', v.answer, ''], 1]] as const) {
      const side = sideOf(v, role);
      assert.equal(hex(side.hello), v[`${role}_hello`]);
      inputsOf(v, role).forEach((message, i) => {
        assert.equal(hex(side.receive(message) ?? new Uint8Array()), replies[i]);
        assert.deepEqual([side.spent, side.done], [i >= spent, i === replies.length - 1]);
      });
    }
  }
});

test('a changed, shorter or longer message fails the exchange for good', () => {
  for (const role of ['inviter', 'joiner'] as const) {
    const inputs = inputsOf(first, role);
    inputs.forEach((message, i) => {
      const flipped = [0, 1, 2, message.length - 1].map((at) => message.map((b, j) => (j === at ? b ^ 2 : b)));
      for (const changed of [...flipped, message.slice(0, -1), concat(message, Uint8Array.of(0)), new Uint8Array()]) {
        const side = sideOf(first, role);
        assert.throws(() => inputs.with(i, own(changed)).forEach((m) => side.receive(m)), { name: 'SottoError' });
        for (const m of inputs) assert.throws(() => side.receive(m), /has ended/);
        assert.equal(side.done, false);
      }
    });
  }
});

test('the identity element and invalid encodings get no answer', () => {
  for (const share of ['00'.repeat(32), 'ff'.repeat(32), `01${'00'.repeat(31)}`]) {
    const joiner = sideOf(first, 'joiner');
    joiner.receive(bytes(first.inviter_hello));
    assert.throws(() => joiner.receive(bytes(share)), { code: 'refused' });
  }
});

test("a contact must have the peer's key, a known version and a name of UTF-8", () => {
  const contact = { pairing: { key: first.inviter_key, url: 'wss://relay.example', card: 7n }, name: 'é'.repeat(128) };
  const message = encodeContact(contact);
  assert.deepEqual(decodeContact(message, first.inviter_key), contact);
  assert.throws(() => decodeContact(message, first.joiner_key), /other than its own/);
  assert.throws(() => decodeContact(message.with(0, 2), first.inviter_key), { code: 'unsupported-version' });
  for (const bad of [message.slice(0, -1), message.slice(0, 2), message.slice(0, 20), concat(message, utf8('x'))]) {
    assert.throws(() => decodeContact(bad, first.inviter_key), { code: 'malformed' });
  }
  assert.throws(() => encodeContact({ ...contact, name: `${contact.name}x` }), /at most 256 bytes/);
});
