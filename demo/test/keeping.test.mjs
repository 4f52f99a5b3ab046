// Nothing that a user has seen or chosen vanishes.

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { after, before, describe, test } from 'node:test';
import { records } from './devicekit.mjs';
import { browser, buildSotto, launch, loadSDK, Person, programAt, Relay } from './kit.mjs';
import { until } from './pushkit.mjs';

const shows = (p, text) => p.page.getByText(text).filter({ visible: true }).first().waitFor();
const noteOf = (p) => p.page.getByLabel('Shared note');

describe('what the messenger keeps', { skip: !existsSync(browser) && `there is no ${browser}` }, () => {
  let chromium, relay, sdk;

  before(async () => {
    relay = new Relay(buildSotto());
    [chromium, sdk] = await Promise.all([launch(), loadSDK(), relay.start()]);
  });

  after(async () => {
    await chromium?.close();
    await relay?.stop();
  });

  async function come(t) {
    const p = await Person.come(chromium, relay);
    t.after(() => p.context.close());
    return p;
  }

  test('a stranger’s 120 messages are all there after a look, and a reply at the next visit', async (t) => {
    const [ann, eve, bob] = await Promise.all([come(t), programAt(t, sdk, relay), programAt(t, sdk, relay)]);
    const texts = Array.from({ length: 120 }, (_, n) => `<${n}>`);
    await Promise.all(texts.map((text) => eve.send(ann.key, text)));
    await shows(ann, 'are waiting at the relay');
    await ann.go(`chats/${eve.key}`);
    await ann.page.getByRole('button', { name: /Jump to the end/ }).click();
    await until(async () => (await records(ann, 'contact'))[0].unread === 0);
    await ann.go('me');
    await ann.page.reload();
    await bob.send(ann.key, 'behind the others', { until: 'read' });

    await ann.go(`chats/${eve.key}`);
    await ann.say('a reply');
    await ann.sees('<119>');
    const stored = async () => (await records(ann, 'talk')).flat().map(({ text }) => text).filter((text) => text[0] === '<');
    await until(async () => (await stored()).includes('<119>'));
    assert.deepEqual(await stored(), texts);
  });

  test('a block that is made offline outlasts a reload and reaches the relay, and so does its end', async (t) => {
    const [ann, eve] = await Promise.all([come(t), programAt(t, sdk, relay)]);
    const seesAnn = () => eve.send(ann.key, 'there?', { ephemeral: true }).then(() => true, () => false);
    await eve.send(ann.key, 'spam', { until: 'read' });
    await ann.disconnect(`chats/${eve.key}`);
    await ann.click('Block');
    await ann.page.waitForURL(/#\/chats$/);
    await ann.page.reload();
    await ann.connected();
    await until(async () => !(await seesAnn()));

    await ann.disconnect('more');
    await ann.page.getByRole('button', { name: /^Unblock/ }).click();
    await ann.page.getByText('Blocked at this relay').waitFor({ state: 'hidden' });
    await ann.page.reload();
    await until(seesAnn);
  });

  test('a text that would be cut is refused, and stays in its field', async (t) => {
    const [ann, bob] = await Promise.all([come(t), programAt(t, sdk, relay)]);
    const lengths = [];
    bob.on('message', ({ type, text }) => type === 'text' && lengths.push(text.length));
    await ann.add(bob, 'Bob');
    await ann.say('x'.repeat(20_001));
    await shows(ann, 'A message can have 20000 characters, and this one has 20001.');
    assert.equal((await ann.page.getByLabel('Message', { exact: true }).inputValue()).length, 20_001);
    await ann.say('y'.repeat(20_000));
    await ann.sees('yyy', '✓✓');
    assert.deepEqual(lengths, [20_000]);
    await bob.send(ann.key, 'z'.repeat(20_001));
    await ann.sees('zzz', 'Only the beginning is shown');
  });

  test('a room refuses a long paste too', async (t) => {
    const ann = await come(t);
    await ann.go('rooms');
    await ann.click('Enter');
    const field = ann.page.getByLabel('Message the room');
    await field.fill('x'.repeat(2001));
    await field.press('Enter');
    await shows(ann, 'A message can have 2000 characters, and this one has 2001.');
    assert.equal((await field.inputValue()).length, 2001);
  });

  /** Returns a person who has a group's note open, and the text of that note in a program. */
  async function shareNote(t) {
    const [ann, bob] = await Promise.all([come(t), programAt(t, sdk, relay)]);
    const path = await ann.createGroup('Family');
    const joined = new Promise((resolve) => bob.once('group', resolve));
    await ann.page.getByLabel('Pairing link or key').fill(bob.key);
    await ann.click('Add');
    const doc = new sdk.Doc();
    const provider = new sdk.SottoProvider(bob, await joined, 'notes', doc);
    t.after(() => provider.destroy());
    await ann.go(`${path}/note`);
    return [ann, doc.getText()];
  }

  test('an oversized paste into a note is refused, and the note stays as it was', async (t) => {
    const [ann, text] = await shareNote(t);
    text.insert(0, 'Bob’s list');
    await until(async () => (await noteOf(ann).inputValue()) === 'Bob’s list');
    await noteOf(ann).press('Control+Home');
    await ann.page.keyboard.insertText('x'.repeat(100_000));
    await shows(ann, 'That was not added');
    await ann.page.keyboard.insertText('Not ');
    await until(() => String(text) === 'Not Bob’s list');
    assert.equal(await ann.page.getByText('That was not added').count(), 0);
  });

  test('a note that is too long already can be shortened, and loses only what the user deletes', async (t) => {
    const [ann, text] = await shareNote(t);
    text.insert(0, `${'x'.repeat(100_000)}Bob’s list`);
    await shows(ann, 'The note is longer than');
    await noteOf(ann).fill('');
    await until(async () => (await noteOf(ann).inputValue()) === 'Bob’s list');
    await until(() => String(text) === 'Bob’s list');
  });

  // The contexts of these tests are private windows. Above 16 MiB, a download is collected in a temporary file.
  for (const [route, send] of Object.entries({
    'an attachment': async (bob, ann, content) => {
      const ref = await sdk.putFile(bob, content);
      await bob.send(ann.key, `[File: video.mp4]\nTo get it, reload this page, or run: sotto get ${ref}`);
      await ann.click('Download video.mp4');
    },
    'a live transfer': (bob, ann, content) =>
      Promise.all([bob.sendFile(ann.key, content, { name: 'video.mp4' }), ann.click('Accept video.mp4')]),
  })) {
    test(`a video of 18 MB that came as ${route} outlasts a reload in a private window`, async (t) => {
      const [ann, bob] = await Promise.all([come(t), programAt(t, sdk, relay)]);
      const video = randomBytes(18_000_000);
      const save = ann.page.getByRole('link', { name: 'Save video.mp4' });
      await ann.add(bob, 'Bob');
      await send(bob, ann, new Blob([video]));
      await save.waitFor();
      await ann.page.reload();
      await until(() => ann.page.evaluate(async () => {
        const folder = await (await navigator.storage.getDirectory()).getDirectoryHandle('sotto-downloads');
        return (await folder.keys().next()).done;
      }));
      const [saved] = await Promise.all([ann.page.waitForEvent('download'), save.click()]);
      assert.ok(video.equals(readFileSync(await saved.path())));
    });
  }
});
