// Backlogs, photos and files, in conversations and in groups.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { after, before, describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { auditPage, browser, buildSotto, launch, loadSDK, Person, png, programAt, Relay, scratch } from './kit.mjs';

const said = (p) => p.page.locator('.said').allTextContents();
const row = (p, text) => p.page.locator('.messages li').filter({ hasText: text });
const pick = (p, name, buffer = png()) => p.page.setInputFiles('#pick', { name, mimeType: 'image/png', buffer });
const previews = (p, n) => p.page.waitForFunction((want) => [...document.querySelectorAll('.preview')].filter((i) => i.naturalWidth > 0).length === want, n);

/** Returns how far the messages are from their end, after the next two frames. */
const distanceFromEnd = (p) => p.page.locator('.messages').evaluate(async (e) => {
  for (let i = 0; i < 2; i++) await new Promise(requestAnimationFrame);
  return Math.round(e.scrollHeight - e.scrollTop - e.clientHeight);
});

/** Returns the message after the divider, if that is at the top of the list. */
const firstUnread = (p) => p.page.locator('.divider').evaluate((e) =>
  Math.abs(e.getBoundingClientRect().top - e.closest('.messages').getBoundingClientRect().top) < 2 && e.nextElementSibling.querySelector('.said').textContent);

describe('the messenger', { skip: !existsSync(browser) && `there is no ${browser}` }, () => {
  let chromium, relay, sdk, alice, bob;

  before(async () => {
    relay = new Relay(buildSotto());
    [chromium, sdk] = await Promise.all([launch(), loadSDK(), relay.start()]);
    [alice, bob] = await Promise.all([Person.come(chromium, relay), Person.come(chromium, relay)]);
    bob.name = 'Bob';
    await Promise.all([alice.add(bob, 'Bob'), bob.add(alice, 'Alice')]);
  });

  after(async () => {
    await chromium?.close();
    await relay?.stop();
  });

  async function groupOf(owner, ...people) {
    const group = await owner.createGroup();
    const log = await sdk.openLog(owner, group, 'chat');
    await log.append(JSON.stringify({ name: 'Owner', title: 'Team' }));
    await owner.invite(group, people.map((p) => p.key));
    for (const p of people) await p.join(group.name);
    return { group, log, path: `groups/${group.name}` };
  }

  test('a backlog arrives whole, in order and with its times, opens at its first unread message, and then stays at its end', async (t) => {
    const carol = await programAt(t, sdk, relay);
    await bob.add(carol, 'Carol');
    await bob.disconnect('chats');
    const texts = Array.from({ length: 25 }, (_, i) => `<${i}>`);
    const photos = ['a.png', 'b.png', 'c.png'];
    const send = (list) => Promise.all(list.map((text) => carol.send(bob.key, text, { until: 'stored' })));
    await send(texts.slice(0, 20));
    await Promise.all(photos.map((name) => carol.sendFile(bob.key, new Blob([png()]), { name, until: 'stored' })));
    await send(texts.slice(20));
    const sent = Date.now();
    await bob.page.reload();
    await bob.page.waitForFunction(() => document.title === '(28) Chats · sotto');
    await bob.go(`chats/${carol.key}`);
    await previews(bob, 3);
    assert.equal(await firstUnread(bob), '<0>');
    const left = Number(/\d+/.exec(await bob.page.title()));
    assert.ok(left > 0 && left < 28, `${left} are unread`);
    await carol.send(bob.key, texts[texts.push('out of sight') - 1]);
    await bob.click(`Jump to the end (${left + 1} unread)`);
    await bob.page.waitForFunction(() => document.title === 'Chats · sotto');
    await bob.page.reload();
    await previews(bob, 3);
    assert.deepEqual((await said(bob)).map((text) => text.replace(/.\.png/, 'photo')), texts.toSpliced(20, 0, 'photo', 'photo', 'photo'));
    assert.ok(Date.parse(await row(bob, '<0>').locator('time').getAttribute('datetime')) <= sent, 'it has the time of its arrival');
    assert.equal(await distanceFromEnd(bob), 0);
    await carol.send(bob.key, 'see https://example.org/a_(b)?c=1, not javascript:alert(1) or http://.');
    await bob.sees('see https');
    assert.equal(await distanceFromEnd(bob), 0);
    assert.deepEqual(await row(bob, 'see https').getByRole('link').evaluateAll((all) => all.map((a) => [a.href, a.rel])),
      [['https://example.org/a_(b)?c=1', 'noopener noreferrer']]);
  });

  test('the divider stays above text that is handed over after a later photo', async (t) => {
    const carol = await programAt(t, sdk, relay);
    await bob.add(carol, 'Cleo');
    await bob.disconnect(`chats/${carol.key}`);
    await carol.send(bob.key, 'before', { until: 'stored' });
    await carol.sendFile(bob.key, new Blob([png()]), { name: 'a.png', until: 'stored' });
    await carol.send(bob.key, 'after', { until: 'stored' });
    await bob.page.reload();
    await previews(bob, 1);
    await bob.page.locator('.said', { hasText: 'after' }).waitFor();
    assert.equal(await bob.page.locator('.divider + li .said').textContent(), 'before');
  });

  test('what was sent offline goes out in order after a reload, and is confirmed although its sender is away', async () => {
    await bob.disconnect(`chats/${alice.key}`);
    await alice.say('are you there?');
    await alice.sees('are you there?', '✓ sent');
    await alice.disconnect(`chats/${bob.key}`);
    await alice.say('look');
    await pick(alice, 'tunnel.png');
    await alice.say('do you like it?');
    await previews(alice, 1);
    await alice.sees('do you like it?');
    await alice.page.reload();
    await alice.sees('tunnel.png', '✓ sent');
    await alice.disconnect(`chats/${bob.key}`);
    await sleep(1000); // only letters that have waited this long get a late receipt (spec native.md, "Late receipts")
    await bob.page.reload();
    await previews(bob, 1);
    await bob.sees('do you like it?');
    for (const p of [alice, bob]) assert.deepEqual(await said(p), ['are you there?', 'look', 'tunnel.png', 'do you like it?']);
    await bob.say('yes');
    await bob.sees('yes', '✓ sent');
    await alice.page.reload();
    for (const text of ['are you there?', 'tunnel.png']) await alice.sees(text, '✓✓');
    await previews(alice, 1);
  });

  test('only raster images are previewed', async () => {
    await pick(alice, 'scan.dat');
    await alice.say('no hurry');
    await bob.sees('no hurry');
    await bob.click('Download scan.dat');
    await alice.page.getByAltText('scan.dat').waitFor();
    await pick(alice, 'vector.png', Buffer.from('<svg xmlns="http://www.w3.org/2000/svg" width="9" height="9"/>'));
    await bob.page.getByRole('link', { name: 'Save vector.png' }).waitFor();
    await previews(bob, 2);
    assert.deepEqual(await bob.page.locator('.preview').evaluateAll((all) => all.map((i) => i.alt)), ['tunnel.png', 'scan.dat']);
  });

  test('a group gets photos that were sent offline in order, and stays at its end', async (t) => {
    const owner = await programAt(t, sdk, relay);
    const { log, path } = await groupOf(owner, alice, bob);
    await alice.disconnect(path);
    await alice.say('before');
    for (const name of ['a.png', 'b.png', 'c.png']) await pick(alice, name);
    await alice.say('after');
    await previews(alice, 3);
    await alice.page.reload();
    await bob.sees('after');
    await previews(bob, 3);
    assert.deepEqual(await said(bob), ['before', 'a.png', 'b.png', 'c.png', 'after']);
    await bob.page.reload();
    await previews(bob, 3);
    assert.equal(await distanceFromEnd(bob), 0);
    await auditPage(bob, 'a group with photos');

    const { text, file } = JSON.parse((await log.latest(2)).entries[0].texts[0]);
    assert.deepEqual([text, file], ['[File: c.png]', { ref: file.ref, name: 'c.png', size: png().length, type: 'image/png', erase: file.erase }]);
    assert.equal(sdk.parseRef(file.ref).token, undefined);
    await row(bob, 'c.png').getByRole('button', { name: 'Message options' }).click();
    assert.deepEqual(await bob.page.getByRole('menuitem').allTextContents(), ['Copy file name', 'Write privately']);
    await bob.page.keyboard.press('Escape');
    await alice.choose('Delete', 'after');
    await row(bob, 'after').waitFor({ state: 'detached' });
    await log.delete((await log.latest(9)).entries.find((e) => e.texts[0]?.includes('c.png')).id);
    await previews(bob, 2);
    while (await sdk.openFile(owner, file.ref).then((f) => f.blob(), (err) => assert.equal(err.code, 'not-found'))); // until Alice's page has erased it

    await alice.disconnect(path);
    await pick(alice, 'large.bin', Buffer.alloc((10 << 20) + 1));
    await alice.say('overtaking');
    await alice.click('Reconnect');
    for (const p of [alice, bob]) {
      await p.sees('large.bin', /\d:\d\d/);
      assert.deepEqual((await said(p)).slice(-2), ['overtaking', 'large.bin']);
    }
  });

  test('a group fetches only photos by itself, explains a lost file, and lets an admin delete', async (t) => {
    const owner = await programAt(t, sdk, relay);
    const { group, log } = await groupOf(owner, bob);
    const post = (name, ref) => log.append(JSON.stringify({ name: 'Owner', text: `[File: ${name}]`, file: { ref, name, size: 1, type: '' } }));
    const [notes, huge, gone] = await Promise.all([Buffer.from('notes'), Buffer.alloc((10 << 20) + 1), png()].map((b) => sdk.putFile(owner, b)));
    await sdk.eraseFile(owner, gone);
    for (const [name, ref] of Object.entries({ 'notes.txt': notes, 'huge.png': huge, 'gone.png': gone, 'bad.png': 'junk' })) await post(name, ref);
    await bob.sees('gone.png', 'expired or was deleted');
    await bob.sees('[File: bad.png]');
    assert.doesNotMatch(await row(bob, 'notes.txt').textContent(), /\[File/);
    assert.equal(await bob.page.getByRole('button', { name: 'Download' }).count(), 2);
    const [download] = await Promise.all([bob.page.waitForEvent('download'), row(bob, 'notes.txt').getByRole('button', { name: 'Download' }).click()]);
    assert.equal(readFileSync(await download.path(), 'utf8'), 'notes');
    await owner.setAdmins(group, [bob.key]);
    await bob.choose('Delete', 'huge.png');
    await row(bob, 'huge.png').waitFor({ state: 'detached' });
    await bob.page.locator('#alert-group', { hasText: 'cannot erase its file' }).getByRole('button', { name: 'Dismiss' }).click();

    const file = { ref: notes, name: 'message.txt', size: 1, type: '' };
    await log.append(JSON.stringify({ name: 'Owner', text: 'The report begins…', file }));
    await log.append(JSON.stringify({ name: 'Owner', text: `${'long '.repeat(2000)}the end` }));
    await bob.sees('The report begins…', 'message.txt');
    await bob.sees('long the end');
  });

  test('deleting a message erases a file that the program has posted, and the other way round', async (t) => {
    const home = scratch();
    const env = { HOME: home, XDG_CONFIG_HOME: home, SOTTO_RELAY: relay.url };
    const sotto = (...args) => JSON.parse(execFileSync(relay.program, [...args, '--json'], { env, stdio: 'pipe' }));
    const { group } = sotto('group', 'create', 'files');
    sotto('group', 'invite', 'files', bob.key);
    await bob.join(group);
    await pick(bob, 'mine.png');
    await bob.sees('mine.png', /\d:\d\d/);
    const { id } = sotto('read', 'files', '--last', '1');
    assert.equal(sotto('group', 'delete', 'files', id).files_erased, 1);

    sotto('group', 'promote', 'files', bob.key);
    writeFileSync(`${home}/report.txt`, 'secret');
    sotto('post', 'files', `${home}/report.txt`);
    const { file } = sotto('read', 'files', '--last', '1');
    await bob.choose('Delete', 'report.txt');
    const stranger = await programAt(t, sdk, relay);
    while (await sdk.openFile(stranger, file.ref).then((f) => f.blob(), (err) => assert.equal(err.code, 'not-found')));
  });

  test('a member who writes directly goes by its name in the group, which cannot pass for the user', async (t) => {
    const owner = await programAt(t, sdk, relay);
    const { log } = await groupOf(owner, bob);
    for (const name of ['You', 'B0b']) {
      await log.append(JSON.stringify({ name, text: 'it is me' }));
      await bob.sees('it is me', `Somebody called “${name}”`);
    }
    await owner.send(bob.key, 'psst');
    await bob.go('chats');
    await bob.page.getByRole('link', { name: `Contact ${owner.key.slice(0, 6)}: B0b` }).click();
    await log.append(JSON.stringify({ name: 'Olga' }));
    await bob.page.getByRole('heading', { name: 'Olga', exact: true }).waitFor();
    bob.answer = 'Olga from work';
    await bob.page.getByRole('region', { name: 'Conversation' }).getByRole('button', { name: 'Accept' }).click();
    await bob.click('Details');
    await bob.click('Rename');
    await bob.page.getByRole('heading', { name: 'Olga from work', exact: true }).waitFor();
  });

  test('no page had a fault', () => {
    assert.deepEqual([...alice.faults, ...bob.faults], []);
  });
});
