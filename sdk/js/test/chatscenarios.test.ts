// The scenarios that the Go package is tested with too. relay/client/chat/scenario_test.go describes their steps.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { after, afterEach, before, test } from 'node:test';
import { type Chat, chatLog, type ChatPage, encodeMessage, type Message, openChat } from '../src/chat/index.js';
import { openFile } from '../src/files/index.js';
import { type Log, openLog } from '../src/history/index.js';
import { type Client, type Group, SottoError } from '../src/index.js';
import { closeClients, newClient, type Relay, scratch, startRelay } from './relay.js';
import { root } from './vectors.js';

let relay: Relay;
before(async () => void (relay = await startRelay(['--data', scratch(), '--limit', 'log-entries=20'])));
afterEach(closeClients);
after(() => relay.stop());

const defaults = {
  by: '', do: '', times: 1, want: [] as string[], fails: false, name: '', title: '', text: '', whom: '', label: '',
  lazy: false, remembers: false, tokenless: false, copied: false, items: [] as string[], files: [] as string[], count: 0,
};
type Step = typeof defaults;

interface Member {
  client: Client;
  group: Group;
  log: Log;
  chat: Chat;
  cursor?: string;
  page?: ChatPage;
}

interface Team {
  members: Record<string, Member>;
  /** By label. */
  ids: Record<string, string>;
  /** By the file's name. */
  refs: Record<string, string>;
}

const actions: Record<string, (m: Member, s: Step, team: Team) => Promise<string[] | void>> = {
  async open(m, { name, title, lazy, remembers }) {
    m.chat = await openChat(m.client, m.group, { name, title, lazy, knownTitle: remembers ? m.chat.title : undefined });
  },
  async post(m, s, { ids }) {
    ids[s.label] = (await m.chat.post(s.text)).id;
  },
  append: (m, s) => m.log.append(Array.from({ length: s.count || 1 }, () => s.items).flat()),
  overflow: (m, s) => m.log.append(`${s.items[0]!.padStart(s.count)}x`),
  async attach(m, s, { ids, refs }) {
    const items: string[] = [];
    for (const name of s.files) {
      const { file } = await m.chat.upload(new File(['content'], name));
      refs[name] = file.ref;
      if (s.tokenless || s.copied) items.push(encodeMessage({ text: '', file: { ...file, erase: undefined } }));
      if (!s.tokenless) items.push(encodeMessage({ text: s.text, file }));
    }
    const { id, stored } = await m.log.post(items);
    ids[s.label] = id;
    await stored;
  },
  rename: (m, s) => m.chat.rename(s.text),
  remove: (m, s, { members }) => m.client.expel(m.group, members[s.whom]!.client.key),
  admin: (m, s, { members }) => m.client.setAdmins(m.group, [members[s.whom]!.client.key]),
  async delete(m, s, { ids }) {
    const [deletion] = await m.chat.deleteByID(ids[s.label]!);
    return deletion!.kept.map(({ file }) => file.name);
  },
  erase: async (m) => (await m.chat.erase()).map(({ file }) => file.name),
  title: async (m, s) => assert.equal(m.chat.title.text, s.text),
  async read(m, s) {
    const got: string[] = [];
    for await (const message of m.chat.read(m.cursor)) {
      m.cursor = message.cursor;
      got.push(describe(message));
      if (got.length === s.want.length) break;
    }
    return got;
  },
  async updates(m, _, { ids }) {
    const got: string[] = [];
    for await (const { deleted, messages, name, caughtUp } of m.chat.updates()) {
      for (const [label, id] of Object.entries(ids)) if (id === deleted) got.push(`(deleted ${label})`);
      if (messages.length === 0 && name) got.push(`(${name})`);
      got.push(...messages.map(describe));
      if (caughtUp) break;
    }
    return got;
  },
  latest: async (m, s) => takePage(m, await m.chat.latest(s.count)),
  earlier: async (m, s) => takePage(m, await m.page!.earlier(s.count)),
  items: async (m) => (await m.log.latest(20)).entries.map((entry) => entry.texts[0]!),
  async stored(m, _, { refs }) {
    const names: string[] = [];
    for (const name of Object.keys(refs).toSorted()) {
      const file = await openFile(m.client, refs[name]!).catch((err: SottoError) => assert.equal(err.code, 'not-found'));
      if (await file?.blob()) names.push(name);
    }
    return names;
  },
};

function describe({ gap, former, text, file }: Message): string {
  return [gap && '(gap) ', former && '(former) ', text, file && `<${file.name}>`].filter(Boolean).join('');
}

function takePage(m: Member, page: ChatPage): string[] {
  m.page = page;
  const all = page.messages.map(describe);
  const got = all.length > 10 ? [`${all.length} × ${all[0]}`] : all;
  return page.more ? [...got, '(more)'] : got;
}

async function newTeam(): Promise<Team> {
  const members: Team['members'] = {};
  for (const name of ['ann', 'bob', 'cat']) {
    const client = await newClient(relay, { acceptGroup: () => true });
    const owner = members.ann;
    await owner?.client.invite(owner.group, client.key);
    const group = owner === undefined ? await client.createGroup() : client.group(owner.group.name);
    const log = await openLog(client, group, chatLog);
    members[name] = { client, group, log, chat: await openChat(client, group, { lazy: true }) };
  }
  return { members, ids: {}, refs: {} };
}

const { scenarios } = JSON.parse(readFileSync(new URL('relay/client/chat/testdata/scenarios.json', root), 'utf8'));
for (const { rule, steps } of scenarios as { rule: string; steps: Partial<Step>[] }[]) {
  test(rule, async () => {
    const team = await newTeam();
    for (const [i, given] of steps.entries()) {
      const s = { ...defaults, ...given };
      for (let n = 0; n < s.times; n++) {
        const outcome = actions[s.do]!(team.members[s.by]!, s, team);
        if (s.fails) await assert.rejects(outcome, SottoError, `step ${i + 1}`);
        else assert.deepEqual({ step: i + 1, got: (await outcome) ?? [] }, { step: i + 1, got: s.want });
      }
    }
  });
}
