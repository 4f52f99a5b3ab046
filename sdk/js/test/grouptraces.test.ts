// Replays the traces of the Go simulator, so that the two state machines of groups cannot drift apart. The format is
// described in relay/client/internal/groups/trace_test.go.

/* oxlint-disable typescript/no-explicit-any */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { type Bytes, concat, hex, isZero, u16, u32, view } from '../src/util/bytes.js';
import { GroupKey } from '../src/crypto/group.js';
import type { SignedRoster } from '../src/crypto/roster.js';
import { SottoError } from '../src/errors.js';
import { groupError, reasonOf } from '../src/groups/machine/errors.js';
import type { Event } from '../src/groups/machine/events.js';
import { Machine } from '../src/groups/machine/machine.js';
import type { State } from '../src/groups/machine/state.js';
import { scratch } from './relay.js';
import { bytes, root } from './vectors.js';

/** The names of Go's constants, by value. */
const constants: Record<string, string[]> = {
  status: ['offline', 'connecting', 'online'],
  op: ['', 'create', 'add', 'remove', 'setAdmins', 'share', 'host', 'move', 'leave', 'compare', 'reseal'],
  kind: ['', 'askSignal', 'changedSignal', 'removedSignal', 'leaveSignal', 'hostSignal', 'needKeySignal', 'keyLetter', 'rosterLetter', 'supply', 'evidence'],
};

const lower = (s: string) => s[0]!.toLowerCase() + s.slice(1);
const upper = (s: string) => s[0]!.toUpperCase() + s.slice(1);
const idOf = (text = '') => bytes(text.padEnd(32, '0'));
const secretOf = (n = 0) => concat(new Uint8Array(30).fill(1), u16(n));
const numberOf = (secret: Bytes) => view(secret).getUint16(secret.length - 2);

/** Turns a trace's values into the machine's. */
class Decoder {
  private readonly rosters = new Map<string, SignedRoster>();

  define({ admins, members = [], ...r }: any): void {
    this.rosters.set(r.id, {
      ...r, owner: admins.owner, group: admins.group, admins: { keys: [], ...admins }, id: idOf(r.id), previous: idOf(r.previous),
      members: new Map(members.map((m: any) => [m.key, m.since ?? 0])), encoded: new Uint8Array(0),
    });
  }

  event(e: any): Event {
    const letter = e.letter && {
      epoch: 0, removals: [], ...e.letter, kind: constants.kind![e.letter.kind], key: this.key(e.letter.key), roster: this.roster(e.letter.roster),
    };
    const failures = (list: any[] = []) => list.map((f) => ({ ...f, err: this.error(f.err) }));
    if (e.type === 'Noticed') return { ...e, type: 'noticed', roster: e.roster && idOf(e.roster) };
    if (e.type === 'Recorded') return { type: 'recorded', membership: { since: 0, admins: 0, ended: 0, endedAdmins: 0, ...e.membership } };
    return {
      keys: [], token: 0, accept: false, ...e, type: lower(e.type), op: constants.op![e.op], letter, key: this.key(e.key), logKeys: this.logKeys(e.logKeys),
      roster: e.type === 'Listed' || e.type === 'Call' ? idOf(e.roster) : this.roster(e.roster), err: this.error(e.err), failures: failures(e.failures), unsealed: failures(e.unsealed),
    };
  }

  state(s: any): State | undefined {
    if (!s) return undefined;
    const { witnesses = [], joined = [], overtaken = [], ...ledger } = s.ledger ?? {};
    const [additions, zeros] = [(list: any[]) => list.map((a) => ({ since: 0, serial: 0, ...a })), { ended: 0, endedAdmins: 0, retryAt: 0, retryPause: 0 }];
    return {
      members: [], untold: [], asked: [], invited: [], retained: [], blockDue: 0, signedAdmins: 0, signedEpoch: 0, signedSerial: 0,
      lacksLogKeys: false, ...zeros, ...s,
      roster: this.roster(s.roster), logKeys: this.logKeys(s.logKeys), keys: (s.keys ?? []).map((k: any) => ({ key: this.key(k.key), replaced: k.replaced ?? 0 })),
      ledger: { removed: [], missed: 0, ...ledger, witnesses: witnesses.map((w: string) => this.roster(w)), joined: additions(joined), overtaken: additions(overtaken) },
    };
  }

  private roster(name?: string): SignedRoster | undefined {
    return name === undefined ? undefined : { ...this.rosters.get(name.slice(0, 4))!, keyBlock: new Uint8Array(name.length - 4) };
  }

  private key(text?: string): GroupKey | undefined {
    const [epoch, n] = text?.split(':').map(Number) ?? [];
    return epoch === undefined ? undefined : new GroupKey(concat(new Uint8Array(16), u32(epoch), secretOf(n)));
  }

  private logKeys(list: any[] = []) {
    return list.map(({ epoch, key }) => ({ epoch, key: secretOf(key) }));
  }

  private error(name?: string): SottoError | undefined {
    if (name === undefined) return undefined;
    return name === 'other' ? new SottoError('internal', name) : groupError(lower(name.slice(3)) as 'outrun');
  }
}

function errorName(err: Error): string {
  const reason = reasonOf(err);
  if (reason === undefined) return 'other';
  return reason === 'conflict' || reason === 'epoch' ? `${upper(reason)}Error` : `Err${upper(reason)}`;
}

/** Returns one of the machine's values as a trace has it, or undefined if it is zero. */
function encode(v: any, field = ''): unknown {
  if (!v) return undefined;
  if (typeof v !== 'object') return field === 'type' ? upper(v) : (constants[field]?.indexOf(v) ?? v);
  if (v instanceof Error) return errorName(v);
  if (v instanceof GroupKey) return `${v.epoch}:${numberOf(v.encode())}`;
  if (v instanceof Uint8Array) return v.length === 32 ? numberOf(v as Bytes) || undefined : isZero(v) ? undefined : hex(v.subarray(0, 2));
  if (v instanceof Map) return encode([...v].map(([key, since]) => ({ key, since })));
  if (Array.isArray(v)) return v.length === 0 ? undefined : v.map((item) => encode(item));
  if ('signer' in v) return hex(v.id.subarray(0, 2)) + '+'.repeat(v.keyBlock.length);
  const fields = Object.entries(v).map(([name, value]) => [name, encode(value, name)]).filter(([, value]) => value !== undefined);
  return fields.length === 0 ? undefined : Object.fromEntries(fields);
}

/** Returns a step's output without the group's name in drafts, which the SDK's driver adds. */
function withoutNames(output: any): unknown {
  for (const { draft } of output.effects ?? []) for (const field of ['owner', 'group']) delete draft?.admins[field];
  return output;
}

test('the machine does what that of Go does', (t) => {
  const file = process.env.GROUP_TRACES ?? join(scratch(), 'traces');
  const simulations = process.env.TEST_FULL_SIZE ? '200' : '60';
  t.diagnostic(`TEST_SEED=${process.env.TEST_SEED ?? 1}`); // which the simulator inherits
  const record = ['test', '-vet=off', './relay/client/internal/groups', '-run', 'TestTraces', '-traces', file, '-simulations', simulations];
  if (!process.env.GROUP_TRACES) execFileSync('go', record, { cwd: fileURLToPath(root) });
  const [decoder, machines] = [new Decoder(), new Map<string, Machine>()];
  let [steps, owner] = [0, ''];
  for (const [i, text] of readFileSync(file, 'utf8').trimEnd().split('\n').entries()) {
    const [number, line] = [i + 1, JSON.parse(text)];
    if (line.roster) decoder.define(line.roster);
    if (line.start) {
      const fields = { state: decoder.state(line.state), secondary: line.secondary === true };
      machines.set(line.session, Object.assign(new Machine(line.start), fields));
    }
    owner ||= line.start ?? ''; // the owner starts first
    if (!line.step) continue;
    const m = machines.get(line.session)!;
    if (line.named) m.owner = owner;
    const output = m.step({ now: 0, relayNow: 0, login: 0, ...line.env, status: constants.status![line.env.status ?? 0] }, decoder.event(line.event));
    const got = [encode(output) ?? {}, output.store ? encode(m.state) : undefined, m.holding(), m.inSync(), encode(m.error()) ?? null];
    const wanted = [withoutNames(line.output), line.state, line.holding, line.inSync, line.err];
    assert.deepEqual([`line ${number}`, line.event, ...got], [`line ${number}`, line.event, ...wanted]);
    steps++;
  }
  t.diagnostic(`${steps} steps`);
  assert.ok(steps > 10_000, `only ${steps} steps`);
});
