// Tests without a browser: what a member has written but may no longer send, and the files of a group that is dissolved.

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';
import { buildSotto, programAt, Relay, scratch } from './kit.mjs';
import { until } from './pushkit.mjs';

const outfile = join(scratch(), 'refusals.mjs');
const entryPoints = ['', 'history/', 'files/'].map((dir) => `../../sdk/js/src/${dir}index.ts`);
const modules = ['./groups/groups.ts', './groups/groupchat.ts', './groups/grouprecord.ts', ...entryPoints];
const contents = modules.map((path) => `export * from '${path}';`).join('');
const resolveDir = fileURLToPath(new URL('../src', import.meta.url));
await build({ stdin: { contents, resolveDir }, outfile, format: 'esm', bundle: true });
const sdk = await import(outfile);

const relay = new Relay(buildSotto());
before(() => relay.start());
after(() => relay.stop());

/** Returns the groups of a page with this client. */
function groupsOf(t, client) {
  const groups = new sdk.Groups({
    storage: new sdk.MemoryStorage(), self: client.key, client: () => client, settled: async () => undefined,
    isContact: () => true, onChange: () => undefined, alert: () => undefined,
  });
  groups.listen(client);
  groups.relay = { url: relay.url, key: relay.key };
  t.after(() => groups.list().forEach((chat) => chat.stop()));
  return groups;
}

/** Returns the chat of an admin of a read-only group, with a message and an edit of the note that are unsent. */
async function adminWithUnsent(t) {
  const [owner, client] = await Promise.all([programAt(t, sdk, relay), programAt(t, sdk, relay)]);
  const groups = groupsOf(t, client);
  const group = await owner.createGroup({ readOnly: true });
  await owner.invite(group, client.key);
  await owner.setAdmins(group, [client.key]);
  await until(() => groups.get(group.name)?.isCurrent && groups.get(group.name).isAdmin);
  const chat = groups.get(group.name);
  chat.stop();
  chat.say('unsent');
  const note = await chat.note.open();
  note.doc.getText().insert(0, 'unsent');
  const dismiss = async () => {
    await owner.setAdmins(group, []);
    await until(() => chat.isReader);
  };
  return { chat, note, client, dismiss };
}

function assertRefused({ unsent: [line], noteRefused }, reason) {
  assert.match(line.error ?? '', reason);
  assert.equal(noteRefused, true);
}

test('a removal refuses what is unsent, and the note is connected again only on request', async (t) => {
  const { chat, note } = await adminWithUnsent(t);
  const connect = t.mock.method(note, 'connect');
  chat.removed();
  assertRefused(chat.record, /no longer a member/);
  chat.follow(chat.group);
  await until(() => chat.isCurrent);
  await chat.note.open();
  assert.equal(connect.mock.callCount(), 0);
  await chat.note.sendAgain();
  await until(() => !chat.record.noteUnsent);
});

test('a dismissal refuses what is unsent', async (t) => {
  const { chat, dismiss } = await adminWithUnsent(t);
  const { record } = chat;
  const unsent = record.unsent.splice(0);
  chat.follow(chat.group);
  await until(() => chat.isCurrent && !record.noteUnsent);
  Object.assign(record, { unsent, noteUnsent: true }); // the state while the relay has not answered yet
  await dismiss();
  assertRefused(record, /Only admins/);
});

test('a dismissal that the client knew of before the page began refuses what is unsent', async (t) => {
  const { chat, dismiss } = await adminWithUnsent(t);
  const record = structuredClone(chat.record);
  await dismiss();
  const next = new sdk.GroupChat(chat.groups, chat.id, record);
  next.follow(chat.group);
  next.stop();
  assertRefused(record, /Only admins/);
});

test('what an earlier release has kept of a removed member is refused', async (t) => {
  const { chat } = await adminWithUnsent(t);
  const next = new sdk.GroupChat(chat.groups, chat.id, { ...structuredClone(chat.record), removed: true });
  assertRefused(next.record, /no longer a member/);
});

test('a note reports the edits that its provider holds back', async (t) => {
  const { chat, note, client, dismiss } = await adminWithUnsent(t);
  await dismiss();
  note.connect(client, chat.group, 'notes');
  t.after(() => note.disconnect());
  await until(() => note.refused);
});

test('ending a group erases an upload that no message names', async (t) => {
  const client = await programAt(t, sdk, relay);
  const groups = groupsOf(t, client);
  const chat = await groups.create('Family');
  await until(() => chat.isCurrent);
  const ref = await sdk.putFile(client, new Blob(['content']));
  chat.record.unsent.push({ id: 'a', from: client.key, at: 1, text: '', error: 'It failed.', upload: ref.toStringWithToken() });
  await groups.leave(chat);
  await assert.rejects(sdk.openFile(client, ref), { code: 'not-found' });
});
