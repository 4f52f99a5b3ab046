// Groups in Chromium, at the relay's default limits. The tests continue one story.

import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { after, before, describe, test } from 'node:test';
import { auditPage, browser, buildSotto, launch, loadSDK, Person, programAt, Relay } from './kit.mjs';

describe('groups', { skip: !existsSync(browser) && `there is no ${browser}` }, () => {
  const phone = { viewport: { width: 360, height: 740 }, isMobile: true, hasTouch: true, colorScheme: 'dark' };
  const title = '<b>Hikers</b> 🥾';
  let chromium, relay, sdk, ann, ben, cat, path;

  before(async () => {
    relay = new Relay(buildSotto());
    [chromium, sdk] = await Promise.all([launch(), loadSDK(), relay.start()]);
    [ann, ben, cat] = await Promise.all([{}, phone, {}].map((options) => Person.come(chromium, relay, options)));
  });

  after(async () => {
    await chromium?.close();
    await relay?.stop();
  });

  const click = (p, name) => p.page.getByRole('button', { name, exact: true }).click();
  const shows = (p, text) => p.page.locator('#main').getByText(text).filter({ visible: true }).first().waitFor();
  const said = (p) => p.page.locator('.said').allTextContents();
  const note = (p) => p.page.getByLabel('Shared note');
  const noteIs = (p, text) => p.page.waitForFunction((want) => document.querySelector('[aria-label="Shared note"]')?.value === want, text);
  const select = (p, from, to = from) => note(p).evaluate((area, range) => [area.focus(), area.setSelectionRange(...range)], [from, to]);
  const id = () => path.replace('groups/', '');
  const short = ({ key }) => `${key.slice(0, 6)}…${key.slice(-4)}`;

  async function callSelf(p, name) {
    await p.go('me');
    await p.page.getByLabel('Your name').fill(name);
    await p.go(path);
  }

  async function invite(who) {
    await ann.go(`${path}/members`);
    await ann.page.getByLabel('Pairing link or key').fill(who.link ?? who.key);
    await click(ann, 'Add');
    await ann.page.getByRole('list', { name: 'Members' }).getByText(short(who)).waitFor();
  }

  const program = (t) => programAt(t, sdk, relay);

  test('a contact who is added sees the group, its name and the earlier messages', async () => {
    ann.name = 'Ann';
    await ann.add(ben, 'Benjamin');
    path = await ann.createGroup(title);
    await ann.go(path);
    ann.sent = [];
    await ann.say('before <i>Ben</i>');
    await ann.sees('before <i>Ben</i>', /\d:\d\d/);
    assert.ok(ann.sent.length > 0 && ann.sent.every((frame) => !frame.includes('before')));
    await ann.go(`${path}/members`);
    await click(ann, 'Add Benjamin');

    await ben.page.getByRole('link', { name: 'Chats 1 unread' }).waitFor();
    await ben.join(id());
    await ben.sees('before <i>Ben</i>');
    await ben.page.getByRole('link', { name: 'Back to the list' }).click();
    await ben.page.getByRole('link', { name: title }).click();
    await ben.sees('before <i>Ben</i>', 'Ann');
    assert.equal(await ben.page.getByRole('log').getByText(short(ann)).count(), 0);
    await ben.page.getByRole('link', { name: 'Back to the list' }).click();
    await ben.page.getByRole('link', { name: 'Chats', exact: true }).waitFor();
  });

  test('members with one name are told apart, and a new name applies to earlier messages', async () => {
    await cat.go('me');
    cat.link = await cat.page.locator('#pairing-link').textContent();
    await invite(cat);
    await cat.page.getByRole('link', { name: 'Chats 1 unread' }).waitFor();
    await cat.join(id());
    await ann.go(path);
    for (const p of [ben, cat]) {
      await p.go(path);
      await p.say(`I am ${p.key}`);
      await ann.sees(`I am ${p.key}`, p.name);
      await callSelf(p, 'Sam'.padEnd(40, 'W'));
      await ann.sees(`I am ${p.key}`, 'WW');
    }
    for (const p of [ben, cat]) await ann.sees(`I am ${p.key}`, `WW ${short(p)}`);
  });

  test('every pane is accessible, and fits a phone', async () => {
    for (const [pane, text] of [['/members', '3 members'], ['/note', 'Shared with the group'], ['', 'I am']]) {
      await Promise.all([ann, ben].map(async (p) => {
        await p.go(path + pane);
        await shows(p, text);
        await auditPage(p, text);
      }));
    }
  });

  test('messages to and from a member who is offline arrive once, across a reload', async () => {
    await ben.disconnect(path);
    await ben.say('from the tunnel');
    await ben.sees('from the tunnel', 'waiting for the relay');
    await ann.say('where is Ben?');
    await cat.sees('where is Ben?');
    await ben.page.reload();
    for (const p of [ann, ben]) await p.sees('from the tunnel', /\d:\d\d/);
    await ben.say('back');
    await ann.sees('back');
    assert.deepEqual((await said(ann)).slice(3), ['where is Ben?', 'from the tunnel', 'back']);
    assert.deepEqual(await said(ben), await said(ann));
  });

  test('a message that is too long stays in the field', async () => {
    await ann.say('x'.repeat(4001));
    await shows(ann, 'A message can have 4000 characters');
    assert.equal((await ann.page.getByLabel('Message', { exact: true }).inputValue()).length, 4001);
  });

  test('the note keeps the caret, emoji and a composition while others edit', async () => {
    for (const p of [ann, cat]) await p.go(`${path}/note`);
    await note(ann).fill('a😀a');
    await noteIs(cat, 'a😀a');
    await select(ann, 1, 3);
    await select(cat, 0);
    await cat.page.keyboard.type('aa');
    await noteIs(ann, 'aaa😀a');
    await ann.page.keyboard.insertText('😁'); // it has the same first half
    await noteIs(cat, 'aaa😁a');

    const input = await ann.context.newCDPSession(ann.page);
    await input.send('Input.imeSetComposition', { text: 'にほ', selectionStart: 2, selectionEnd: 2 });
    await noteIs(cat, 'aaa😁にほa');
    await cat.page.keyboard.type('b');
    await ben.go(`${path}/note`);
    await noteIs(ben, 'aaba😁にほa');
    await input.send('Input.insertText', { text: '日本' });
    await noteIs(ann, 'aaba😁日本a');
    await ann.page.keyboard.type('!');
    await noteIs(cat, 'aaba😁日本!a');
  });

  test('offline edits of the note survive a reload, and are sent without opening it', async () => {
    await cat.disconnect(`${path}/note`);
    await select(cat, 0);
    await cat.page.keyboard.insertText('offline ');
    await shows(cat, 'only in this browser');
    await ann.page.keyboard.type('?');
    await cat.go('groups');
    await cat.page.reload();
    await noteIs(ann, 'offline aaba😁日本!?a');
  });

  test('a removed member is told, keeps what it has, and decides about it when it is added again', async () => {
    await cat.disconnect(`${path}/note`);
    await note(cat).fill('refused');
    await cat.go(path);
    await cat.say('too late');
    await ann.go(`${path}/members`);
    await ann.page.getByRole('button', { name: new RegExp(`^Remove .*${short(cat)}`) }).click();
    await shows(ann, '2 members');
    await ann.go(path);
    await ann.say('without Cat');
    await cat.page.reload();
    await cat.page.getByRole('alert').getByText(`no longer a member of the group “${title}”`).waitFor();
    await cat.sees('too late', 'not sent');
    await ben.go(path);
    await ben.sees('without Cat');
    assert.deepEqual((await said(cat)).slice(-2), ['back', 'too late']);
    await invite(cat);
    await cat.join(id());
    await cat.sees('without Cat');
    await cat.say('here again');
    await ann.go(path);
    await ann.sees('here again');
    assert.deepEqual((await said(ann)).slice(-2), ['without Cat', 'here again']);
    await click(cat, 'Send again');
    await ann.sees('too late');

    await cat.go(`${path}/note`);
    await shows(cat, 'Your last edits were not sent');
    assert.equal(await note(cat).isEditable(), false);
    await click(cat, 'Discard');
    await noteIs(cat, 'offline aaba😁日本!?a');
    await cat.page.reload();
    await shows(cat, 'Shared with the group');
    await noteIs(cat, 'offline aaba😁日本!?a');
    await cat.go(path);
    await ann.go(`${path}/members`);
  });

  test('a member leaves, and closes the page before the relay has answered', async () => {
    await cat.page.evaluate(() => {
      const { send } = WebSocket.prototype;
      WebSocket.prototype.send = function (data) {
        if (!new TextDecoder().decode(data).includes('leave_group')) send.call(this, data);
      };
    });
    await cat.choose('Leave');
    await shows(ann, '2 members');
    await cat.page.reload();
    await cat.connected();
    await shows(cat, 'No chats yet');
  });

  test('what a hostile member writes is bounded', async (t) => {
    const eve = await program(t);
    const joined = new Promise((resolve) => eve.once('group', resolve));
    await invite(eve);
    const group = await joined;
    const log = await sdk.openLog(eve, group, 'chat');
    await ann.go(path);
    await log.append('nameless');
    await ann.sees('nameless', `somebody ${short(eve)}`);
    for (let i = 0; i < 11; i++) await log.append(Array(5000).fill('spam'));
    const claim = JSON.stringify({ name: `\u202e${'E'.repeat(999)}`, title: 'Mine', text: 'claim' });
    await log.append([claim, 'null', '{"name":"\\u202eEve","text":{}}', 'y'.repeat(1 << 20), 'the end']);
    await ann.sees('the end', 'Eve');
    const lines = await said(ann);
    const distance = await ann.page.locator('.messages').evaluate((list) => list.scrollHeight - list.scrollTop - list.clientHeight);
    assert.ok(distance < 60, 'the list follows its end while its oldest rows are dropped');
    assert.equal(lines.length, 1000);
    assert.deepEqual(lines.slice(-5), ['spam', 'claim', 'null', 'y'.repeat(32 << 10), 'the end']);
    assert.equal(await ann.page.locator('.talk h2').textContent(), title);

    const doc = new sdk.Doc();
    const provider = new sdk.SottoProvider(eve, group, 'notes', doc);
    t.after(() => provider.destroy());
    await new Promise((resolve) => provider.once('synced', resolve));
    doc.getText().insert(0, `\r\n${'z'.repeat(200_000)}`);
    doc.getText().insertEmbed(0, {});
    await ann.go(`${path}/note`);
    await noteIs(ann, '\ufffc \n'.padEnd(100_000, 'z'));
    await note(ann).fill('');
    await noteIs(ann, 'z'.repeat(100_000));
    await note(ann).fill('');
    await noteIs(ann, 'zzzoffline aaba😁日本!?a');
    await note(ann).fill('clean');
    await ben.go(`${path}/note`);
    await noteIs(ben, 'clean');
  });

  test('a gap is shown, and a stranger can invite somebody to two groups only', async (t) => {
    const eve = await program(t);
    const groups = [await eve.createGroup(), await eve.createGroup(), await eve.createGroup()];
    const log = await sdk.openLog(eve, groups[0], 'chat');
    await log.append('erased');
    await log.erase();
    await log.append('kept');
    for (const group of groups) await eve.invite(group, cat.key);
    await cat.page.getByRole('alert').getByText('was refused. Answer the other requests').waitFor();
    assert.equal(await cat.page.locator('.requests li').count(), 2);
    await cat.join(groups[0].name);
    await cat.sees('kept');
    const notices = cat.page.locator('.note:not(.day, .divider)');
    assert.match((await notices.allInnerTexts()).filter((text) => text.trim() !== '').join('|'), /^Some messages may be missing[^|]*$/);
  });

  test('a group opens at its first unread message, loads earlier pages in place, and forgets deleted messages', async (t) => {
    let onPage; // if set, it gets the next page of the log, as a function that delivers it
    const [eve, bob, dan] = await Promise.all([program(t), program(t), Person.come(chromium, relay, {}, (context) => context.routeWebSocket(/./, (ws) => {
      ws.connectToServer().onMessage((m) => (onPage && m.length > 10_000 ? onPage(() => ws.send(m)) : ws.send(m)));
    }))]);
    t.after(() => dan.context.close());
    const group = await eve.createGroup();
    await (await sdk.openLog(eve, group, 'chat')).append(JSON.stringify({ name: 'Eve', title: 'Pages' }));
    await eve.invite(group, bob.key);
    const log = await sdk.openLog(bob, bob.group(group.name), 'chat');
    const texts = Array.from({ length: 140 }, (_, i) => `<${i}>`);
    const posted = await Promise.all(texts.map((text, i) => log.post(JSON.stringify({ name: i < 139 ? 'Bobby' : 'Robert', title: 'Hearsay', text }))));
    await posted.at(-1).stored;
    await dan.add(eve, 'Eve');
    await dan.go('me');
    await eve.invite(group, dan.key);
    await dan.page.getByRole('link', { name: 'Chats 50 unread' }).waitFor();
    await log.delete(posted[100].id);
    await dan.page.getByRole('link', { name: 'Chats 49 unread' }).click();
    const held = new Promise((resolve) => (onPage = resolve));
    await dan.page.getByRole('link', { name: 'Hearsay' }).click();
    await dan.sees('<139>');
    assert.deepEqual(await said(dan), texts.slice(90).filter((text) => text !== '<100>'));
    const list = dan.page.getByRole('log', { name: 'Group messages' });
    assert.equal(await list.locator('.divider + li .said').textContent(), '<90>');
    assert.ok(Math.abs((await list.locator('.divider').boundingBox()).y - (await list.boundingBox()).y) < 2);
    await dan.page.getByRole('button', { name: /Jump to the end \(\d+ unread/ }).click();
    assert.ok(await list.evaluate((e) => e.scrollHeight - e.scrollTop - e.clientHeight < 2));

    // The key press starts a scroll animation, which goes on after the list has reached its top, and would move the list again.
    await list.evaluate((e) => e.addEventListener('scrollend', () => (window.restsAtTop = e.scrollTop === 0)));
    await list.press('Home');
    const deliver = await held;
    onPage = undefined;
    await dan.sees('Loading earlier messages');
    await log.delete([posted[60].id, posted[120].id]);
    await list.getByText('<120>').waitFor({ state: 'detached' });
    await dan.page.waitForFunction(() => window.restsAtTop);
    const { y } = await list.getByText('<90>').boundingBox();
    deliver();
    await dan.sees('<40>');
    assert.ok(Math.abs((await list.getByText('<90>').boundingBox()).y - y) < 2, 'the view has jumped');

    await dan.page.reload();
    await dan.sees('<139>');
    await dan.page.waitForFunction(() => {
      const messages = document.querySelector('.messages');
      messages.scrollTop = 0;
      return messages.textContent.includes('<0>');
    });
    await dan.sees('start of the history');
    assert.deepEqual(await said(dan), texts.filter((_, i) => ![60, 100, 120].includes(i)));
    await dan.sees('<0>', 'Robert');
    assert.equal(await dan.page.locator('.talk h2').textContent(), 'Pages');
    const stored = await dan.page.evaluate(async () => {
      const result = (request) => new Promise((resolve) => (request.onsuccess = () => resolve(request.result)));
      const dbs = await Promise.all((await indexedDB.databases()).map(({ name }) => result(indexedDB.open(name))));
      return JSON.stringify(await Promise.all(dbs.flatMap((db) => [...db.objectStoreNames].map((s) => result(db.transaction(s).objectStore(s).getAll())))));
    });
    assert.deepEqual(['<59>', '<60>', '<100>', '<120>'].filter((text) => stored.includes(text)), ['<59>']);
    assert.deepEqual(dan.faults, []);
  });

  test('when the owner leaves, the group ends for everybody, and its files are erased or reported', async (t) => {
    const eve = await program(t);
    await invite(eve);
    const chat = await sdk.openChat(eve, eve.group(id()));
    const { file } = await chat.postFile(new File(['content'], 'erased.txt'));
    const upload = await chat.upload(new File(['content'], 'kept.txt'));
    await (await chat.queue('', { ...upload.file, erase: undefined })).stored;
    await ann.choose('Leave');
    await ann.page.getByRole('alert').getByText(/Some files of .* could not be erased/).waitFor();
    await assert.rejects(sdk.openFile(eve, file.ref), { code: 'not-found' });
    assert.match(ann.asked, /ends it for everybody/);
    await shows(ann, 'Select a chat');
    await ben.page.locator('#alert-group', { hasText: 'no longer a member' }).getByRole('button', { name: 'Dismiss' }).click();
    await shows(ben, 'no longer a member');
    assert.equal(await note(ben).isEditable(), false);
    await ann.page.reload();
    await ann.connected();
    assert.deepEqual(await ann.page.locator('.contacts .name').allTextContents(), ['Benjamin']);
  });

  test('a relay without logs is explained, and a message that it refuses can be sent again', async () => {
    path = await ann.createGroup('Second');
    await ann.page.getByRole('link', { name: 'Chat', exact: true }).click();
    await ann.say('stored');
    await ann.sees('stored', /\d:\d\d/);
    const restart = async (...args) => {
      relay.args = args;
      await relay.start();
      await ann.connected();
    };
    await relay.stop();
    await ann.say('refused');
    await restart('--no-logs');
    await ann.sees('refused', 'Groups do not work at this relay');
    await ann.go('new/group');
    await ann.page.getByLabel('Group name').fill('Third');
    await click(ann, 'Create');
    await ann.page.getByRole('alert').getByText('Groups do not work at this relay').waitFor();
    await relay.stop();
    await restart();
    await ann.go(path);
    await click(ann, 'Send again');
    await ann.sees('refused', /\d:\d\d/);
    assert.deepEqual(await said(ann), ['stored', 'refused']);
  });

  test('the owner moves a group to a relay that has lost its identity', async () => {
    await relay.stop();
    relay = Object.assign(new Relay(relay.program), { port: relay.port });
    await relay.start();
    await click(ann, 'Review');
    await click(ann, 'Move it here');
    await ann.say('moved');
    await ann.sees('moved', /\d:\d\d/);
    assert.deepEqual(await said(ann), ['stored', 'refused', 'moved']);
  });

  test('no page had a fault', () => {
    assert.deepEqual([ann, ben, cat].flatMap((p) => p.faults), []);
  });
});
