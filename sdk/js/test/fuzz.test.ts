// Every decoder with what is nearly right: it decodes, or says that it is malformed; and
// what decodes encodes to the same bytes, where there is an encoder.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createHash } from 'node:crypto';
import { base64url, type Bytes, concat, hex, u16, u32, u64, utf8 } from '../src/util/bytes.js';
import { ContentType, decodeContent, encodeContent } from '../src/crypto/content.js';
import { decodeDeadline, encodeDeadline } from '../src/crypto/deadline.js';
import { decodeControl, decodePart, encodeControl, encodePart } from '../src/crypto/filepart.js';
import { GroupKey } from '../src/crypto/group.js';
import { Identity } from '../src/crypto/identity.js';
import { decodeNotice, encodeNotice } from '../src/crypto/notice.js';
import { decodeLogKeys, encodeLogKeys } from '../src/crypto/logkeys.js';
import { decodeKeyBlock, decodeRoster, decodeRosterPart, encodeEvidence, encodeKeyBlock, signAdmins, signRoster } from '../src/crypto/roster.js';
import { unpad } from '../src/crypto/seal.js';
import { decodeDeadPage } from '../src/deadletters.js';
import { decodePart as decodeMapPart } from '../src/devices/mapformat.js';
import { SottoError } from '../src/errors.js';
import { decodeHasLeft } from '../src/groups/leaving.js';
import { decodeLetter, encodeLetter } from '../src/groups/letters.js';
import { decodeGroupList } from '../src/groups/list.js';
import { decodeFormerCards } from '../src/e2ee/formercards.js';
import { parseGroupName } from '../src/groups/name.js';
import { decodeRosterNotice } from '../src/groups/notice.js';
import { decodeLink, decodeLinkLetter, encodeLink, encodeLinkLetter } from '../src/links/format.js';
import { refusalIn } from '../src/links/refusals.js';
import type { Join } from '../src/links/rules.js';
import { decodeLogReply } from '../src/session/loglinks.js';
import { formatPairing, parseExact } from '../src/e2ee/pairing.js';
import { decodeContact, encodeContact } from '../src/pairing/contact.js';
import { parseCode } from '../src/pairing/index.js';
import { decodeAnswer, encodeAnswer } from '../src/service/answer.js';
import { decodeEnvelope, encodeEnvelope } from '../src/service/envelope.js';
import { decodeServers } from '../src/wire/nodeinfo.js';
import {
  decodeError, decodeGoAway, decodePublication, decodeReceipt, decodeSealed, encodePublication,
} from '../src/wire/payload.js';
import { decodeJob } from '../src/wire/work.js';
import { seeded } from './seeded.js';

const id = new Uint8Array(16).fill(7);
const key = 'd75038a7c34714c9a4aa615644ab10c9d0645186700a4f977760614114afdf59';
const header = { name: 'a.txt', size: 5, sha256: '0a'.repeat(32) };

const defaultTries = process.env.TEST_FULL_SIZE ? 20_000 : 5000;

interface Decoder {
  tries?: number; // instead of defaultTries
  seeds: Bytes[];
  decode(b: Bytes): unknown;
  /** Returns the bytes that must be the ones decoded, if there is one way to write it. */
  encode?(b: Bytes): Bytes | undefined;
}

const linkOf = (b: Bytes) => base64url(concat(Uint8Array.of(1), b, createHash('sha256').update(Uint8Array.of(1)).update(b).digest().subarray(0, 4)));
const keyBytes = Buffer.from(key, 'hex');

/** Makes the fields of a JSON object. Each byte chooses the value of one, and zero the valid one. */
function fieldsBy(b: Bytes, ...more: unknown[]): (i: number, valid: unknown) => unknown {
  return (i, valid) => [valid, undefined, null, 7, '', 'zz', [], {}, ...more][(b[i] ?? 0) % (8 + more.length)];
}

const decoders: Record<string, Decoder> = {
  receipt: {
    seeds: [concat(id, Uint8Array.of(1)), concat(id, Uint8Array.of(3), new Uint8Array(96)), concat(id, Uint8Array.of(4), u16(7), utf8('é'))],
    decode: decodeReceipt,
  },
  error: { seeds: [concat(u16(7), utf8('é'), id)], decode: (b) => [decodeError(0, b), decodeError(1, b)] },
  envelope: {
    seeds: [hex(id), 'AB'.repeat(16)].map((part) => {
      return encodeEnvelope({ subject: 'é', headers: { a: 'b' }, answerTo: { process: part, request: part }, body: id });
    }),
    decode: (b) => {
      const envelope = decodeEnvelope(b);
      if (typeof envelope === 'string') throw new SottoError('malformed', envelope);
      assert.deepEqual(decodeEnvelope(encodeEnvelope(envelope)), envelope);
      const request = envelope.answerTo?.request;
      if (request !== undefined) assert.equal(decodeAnswer(encodeAnswer(request, id))?.request, request, 'it can be answered');
    },
  },
  answer: {
    seeds: [encodeAnswer(hex(id), id), encodeAnswer(hex(id), 'é')],
    decode: (b) => {
      if (decodeAnswer(b) === undefined) throw new SottoError('malformed', 'not an answer');
    },
    encode: (b) => {
      const { request, result } = decodeAnswer(b)!;
      return typeof result === 'string' ? undefined : encodeAnswer(request, result); // invalid UTF-8 in a text is replaced
    },
  },
  sharedMap: {
    seeds: [utf8('[1,["a",7,{"b":[1,"é"]}],["gone",9]]')],
    decode: (b) => {
      try {
        return decodeMapPart(b);
      } catch (err) {
        return assert.equal((err as SottoError).code, 'unsupported-version');
      }
    },
  },
  goAway: { seeds: [concat(u32(7), utf8('wss://é'))], decode: decodeGoAway },
  publication: {
    seeds: [encodePublication('tö', utf8('x'))],
    decode: decodePublication,
    encode: (b) => {
      const { name, content } = decodePublication(b);
      return encodePublication(name, content);
    },
  },
  sealed: { seeds: [concat(new Uint8Array(32), Uint8Array.of(2), new Uint8Array(60))], decode: decodeSealed },
  servers: {
    seeds: [concat(Uint8Array.of(3), u16(1), new Uint8Array(32), Uint8Array.of(2), utf8('é')), Uint8Array.of(4, 1, 97)],
    decode: decodeServers,
  },
  content: {
    seeds: [concat(Uint8Array.of(3, 1), utf8('ab')), concat(Uint8Array.of(1), utf8('é'))],
    decode: decodeContent,
    encode: (b) => encodeContent(decodeContent(b)),
  },
  padded: { seeds: [concat(u32(2), Uint8Array.of(1, 97), new Uint8Array(2))], decode: unpad },
  part: {
    seeds: [encodePart({ transfer: id, index: 0, last: true, header, data: utf8('hello') }).data, encodePart({ transfer: id, index: 1, last: false, data: utf8('x') }).data],
    decode: decodePart,
    encode: (b) => {
      const p = decodePart(b);
      return p.header === undefined ? encodePart(p).data : undefined; // JSON is written in many ways
    },
  },
  control: {
    seeds: [encodeControl({ transfer: id, op: 'have', have: 9 }).data, encodeControl({ transfer: id, op: 'cancel' }).data],
    decode: decodeControl,
    encode: (b) => encodeControl(decodeControl(b)).data,
  },
  notice: {
    seeds: [concat(Uint8Array.of(1), id, utf8('card')), concat(Uint8Array.of(2), id), concat(Uint8Array.of(3), id)],
    decode: decodeNotice,
    encode: (b) => encodeNotice(decodeNotice(b)).data,
  },
  deadline: {
    seeds: [encodeDeadline(2e12, { type: ContentType.file, name: 'a', data: id }).data],
    decode: decodeDeadline,
    encode: (b) => {
      const decoded = decodeDeadline(b);
      return decoded && encodeDeadline(decoded.deadline, decoded.content).data;
    },
  },
  job: { seeds: [concat(keyBytes, u32(7), Uint8Array.of(1))], decode: decodeJob },
  deadPage: {
    seeds: [new Uint8Array(10)],
    decode: (b) => {
      const field = fieldsBy(b, -1, 1.5);
      const names = { seq: field(0, 1), from: field(1, key), id: field(2, hex(id)) };
      const row = { ...names, time: field(3, 2e12), reason: field(4, 1), size: field(5, 3), data: field(6, 'YWJj') };
      for (const { dead } of decodeDeadPage({ total: field(7, 1), jobs: field(8, [field(9, row)]) }).jobs) {
        assert.ok(dead.from === key && dead.id === hex(id) && dead.cause && dead.seq >= 0 && dead.time.getTime() >= 0);
      }
    },
  },
  formerCards: { seeds: [utf8('[1,["0a","0b",5]]')], decode: decodeFormerCards },
  groupKey: { seeds: [new Uint8Array(52).fill(3)], decode: (b) => new GroupKey(b), encode: (b) => new GroupKey(b).encode() },
  keyBlock: {
    seeds: [encodeKeyBlock({ earlier: id, frames: [utf8('one'), utf8('two')] })],
    decode: decodeKeyBlock,
    encode: (b) => encodeKeyBlock(decodeKeyBlock(b)),
  },
  logKeys: { seeds: [encodeLogKeys([1, 7].map((epoch) => ({ epoch, key: concat(id, id) })))], decode: (b) => decodeLogKeys(b) },
  groupName: { seeds: [utf8(`${key}/${'0f'.repeat(16)}`)], decode: (b) => parseGroupName(new TextDecoder().decode(b)) },
  groupList: {
    seeds: [new Uint8Array(9)],
    decode: (b) => {
      const field = fieldsBy(b);
      const row = { owner: field(0, key), id: field(1, '0f'.repeat(16)), roster: field(2, '1e'.repeat(16)), used: field(3, true) };
      const second = field(6, { ...row, left: field(7, true), rank: field(8, 1) });
      const { rows } = decodeGroupList({ groups: field(4, [row, second]), next: field(5, 'x') });
      for (const { left, rank } of rows) assert.ok(typeof left === 'boolean' && Number.isInteger(rank));
    },
  },
  rosterNotice: {
    seeds: [Uint8Array.of(0, 0, 0), Uint8Array.of(0, 1, 1), Uint8Array.of(1, 1, 1)],
    decode: (b) => {
      const field = fieldsBy(b, '00'.repeat(16), 0, -1, 1.5, 2 ** 32);
      const notice = { group: field(0, '0f'.repeat(16)), roster: field(1, '1e'.repeat(16)), epoch: field(2, 7) };
      const { address, event } = decodeRosterNotice(notice);
      assert.deepEqual({ group: address && hex(address), roster: event.roster && hex(event.roster), epoch: event.epoch }, notice);
      assert.ok(event.roster === undefined ? event.epoch === undefined : event.epoch === 7 && address?.[0] === 0x0f);
      assert.equal(event.removed === true, address !== undefined && event.roster === undefined);
    },
  },
  hasLeft: {
    seeds: [new Uint8Array(2)],
    decode: (b) => assert.equal(decodeHasLeft({ t: fieldsBy(b)(0, 'has_left'), left: fieldsBy(b)(1, true) }), true),
  },
  logReply: {
    seeds: [concat(Uint8Array.of(3), id, u16(0), u64(1n), u32(2), utf8('é'), u64(2n), u32(0)), concat(Uint8Array.of(1), id, u16(7), utf8('é'))],
    decode: decodeLogReply,
  },
  pairing: {
    tries: 2000, // keys are checked
    seeds: ['ws://a', 'wss://[::1]:8/x'].map((url) => utf8(formatPairing({ key, url, card: 7n }))),
    decode: (b) => parseExact(new TextDecoder().decode(b)),
    encode: (b) => {
      const text = new TextDecoder().decode(b);
      const respelled = /[\s\p{Cf}\ufffd]|^[a-z]*[A-Z]|@[^/?]*[A-Z]/u.test(text); // white space and case are not kept
      return respelled ? undefined : utf8(formatPairing(parseExact(text)));
    },
  },
  code: {
    tries: 500, // the nearest word is searched for
    seeds: ['4821-harbor-corn', '7 Act acti@ws://%5B::1%5D:8/~x', '1-zoo-zoo@tls://a:7'].map(utf8),
    decode: (b) => {
      const printed = String(parseCode(new TextDecoder().decode(b)));
      assert.match(printed, /^[\w@.:/%-]+$/);
    },
  },
  link: { // without the version and the checksum
    tries: 2000,
    seeds: [concat(keyBytes, keyBytes, id, keyBytes, id, u32(7), utf8('\x01\x06ws://a\x02é'))],
    decode: (b) => decodeLink(linkOf(b)),
    encode: (b) => void assert.ok(b[132]! > 1 || encodeLink(decodeLink(linkOf(b)), '') === linkOf(b)), // other flags are ignored
  },
  linkLetter: {
    seeds: [concat(id, id, utf8('é')), new Uint8Array(9), new Uint8Array(8)].map((rest, i) => concat(Uint8Array.of(i + 1), keyBytes, id, rest)),
    decode: decodeLinkLetter,
    encode: (b) => {
      const letter = decodeLinkLetter(b);
      return letter.kind === 'request' ? encodeLinkLetter(letter).data : undefined;
    },
  },
  refusals: {
    seeds: [concat(Uint8Array.of(1), keyBytes, Uint8Array.of(2), keyBytes, id, new Uint8Array(9))],
    decode: (b) => refusalIn(b, { terms: { maker: key, group: '' }, nonce: new Uint8Array(8) } as Join),
  },
  contact: {
    tries: 2000,
    seeds: ['', 'Zoë'].map((name) => encodeContact({ pairing: { key, url: 'wss://a' }, name }).slice(1)), // without the version
    decode: (b) => decodeContact(concat(Uint8Array.of(1), b), key),
    encode: (b) => encodeContact(decodeContact(concat(Uint8Array.of(1), b), key)).slice(1),
  },
};

for (const [name, d] of Object.entries(decoders)) {
  test(name, (t) => {
    const random = seeded(t);
    let good = 0;
    for (let i = 0; i < (d.tries ?? defaultTries); i++) {
      const seed = d.seeds[i % d.seeds.length]!;
      let b = seed.slice();
      if (i >= d.seeds.length) {
        if (i % 5 === 0) b = b.slice(0, random(b.length + 1));
        if (i % 7 === 0) b = concat(b, new Uint8Array(random(9)));
        for (let n = random(3); n > 0 && b.length > 0; n--) b[random(b.length)] = random(4) === 0 ? random(256) : random(8);
      }
      try {
        d.decode(b);
      } catch (err) {
        assert.ok(err instanceof SottoError && ['malformed', 'weak-key'].includes(err.code), `${name} ${Buffer.from(b).toString('hex')}: ${err}`);
        continue;
      }
      good++;
      const encoded = d.encode?.(b);
      if (encoded !== undefined) assert.deepEqual(encoded, b, name);
    }
    assert.ok(good > d.seeds.length, 'some decode');
  });
}

test('roster: no changed one is accepted', async (t) => {
  const random = seeded(t);
  const [owner, admin, member] = await Promise.all([1, 2, 3].map((n) => Identity.fromSeed(new Uint8Array(32).fill(n)))) as [Identity, Identity, Identity];
  const draft = {
    admins: await signAdmins(owner, '07'.repeat(16), 1, [admin.key]), serial: 5, epoch: 7, previous: id, relay: owner.key,
    members: new Map([[admin.key, 1], [member.key, 7]]), keyBlock: utf8('keys'),
  };
  await assert.rejects(signRoster(member, draft), { code: 'bad-signature' });
  await assert.rejects(signRoster(admin, { ...draft, members: new Map([[member.key, 7]]) }), { code: 'malformed' });
  const { encoded, keyBlock } = await signRoster(admin, draft);
  const whole = concat(encoded, keyBlock);
  assert.deepEqual((await decodeRoster(whole)).members, draft.members);
  for (let i = 0; i < whole.length; i++) {
    await assert.rejects(decodeRoster(whole.with(i, whole[i]! ^ (1 + random(255)))), SottoError, `byte ${i}`);
    if (i !== encoded.length) await assert.rejects(decodeRoster(whole.slice(0, i)), SottoError, `${i} bytes`);
  }
});

test('letters about groups and parts of rosters: what decodes is signed, and encodes to the same bytes', async (t) => {
  const random = seeded(t);
  const [owner, groupKey, type] = [await Identity.fromSeed(new Uint8Array(32).fill(1)), GroupKey.generate('07'.repeat(16), 7), ContentType.roster];
  const draft = { admins: await signAdmins(owner, groupKey.id, 1, []), serial: 5, epoch: 7, previous: id, relay: owner.key, members: new Map([[key, 1]]) };
  const roster = await signRoster(owner, { ...draft, keyBlock: utf8('keys') });
  const letter = async (data: Bytes) => {
    const decoded = await decodeLetter(key, id, { type, data });
    assert.deepEqual(encodeLetter(decoded.letter, 'owner' in decoded.group ? decoded.group.owner : '', id).content.data, data);
    return decoded.letter.roster ?? roster;
  };
  for (const [seed, decode] of [
    [concat(groupKey.encode(), roster.encoded), letter],
    [concat(groupKey.encode(), owner.public), letter],
    [encodeEvidence(roster, [{ key: owner.key, epoch: 3 }]), letter],
    [concat(roster.encoded, encodeKeyBlock({ earlier: id, frames: [utf8('one')] })), async (b: Bytes) => (await decodeRosterPart(b)).roster],
  ] as const) {
    await decode(seed);
    for (let i = 0; i < seed.length; i++) {
      for (const changed of [seed.with(i, seed[i]! ^ (1 + random(255))), seed.slice(0, i)]) {
        await decode(changed).then((r) => assert.deepEqual(r.id, roster.id), (err: unknown) => assert.ok(err instanceof SottoError, `byte ${i}: ${err}`));
      }
    }
  }
});
