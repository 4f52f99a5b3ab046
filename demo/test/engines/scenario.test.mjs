// The demo in Firefox and in WebKit, talking to the demo in Chromium. The tests of each engine continue one story.

import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { buildSotto, launch, Person, png, Relay, scratch } from '../kit.mjs';
import { commandLine, engines, until } from './kit.mjs';
import { MozillaPushService } from './pushservice.mjs';

const program = buildSotto();

/** Returns bytes without a pattern, which are the same in every run. */
const content = (size) => createHash('shake128', { outputLength: size }).update('content').digest();

function fileWith(name, bytes) {
  const path = join(scratch(), name);
  writeFileSync(path, bytes);
  return path;
}

for (const [engine, open] of Object.entries(engines)) {
  describe(engine, () => {
    let pushService, relay, chromium;
    let ann; // in Chromium
    let ben, laptop; // one person, in the engine
    let group; // its page in the demo

    before(async () => {
      pushService = await MozillaPushService.start();
      relay = new Relay(program, ['--file-links', ...pushService.relayFlags]);
      await relay.start();
      chromium = await launch();
      ann = await Person.come(chromium, relay);
      ben = await open({ pushService });
    });

    after(async () => {
      await ben?.close();
      await laptop?.close();
      await chromium?.close();
      await relay?.stop();
      pushService?.close();
    });

    test('a newcomer joins by a link', async (t) => {
      t.diagnostic(`${engine} ${ben.version}, Chromium ${chromium.version()}`);
      group = await ann.createGroup('Hikers', 'Ann');
      await ann.click('Make a link');
      const link = await ann.page.getByRole('status', { name: 'Invitation link' }).textContent();

      await ben.join(link, 'Ben');
      await ben.sees('start of the history');
      await ann.page.getByRole('list', { name: 'Members' }).getByText('Ben').waitFor();
    });

    test('messages go both ways, and are there after a reload', async () => {
      await ann.go(group);
      await ann.say('Grüße from Chromium 🥾');
      await ben.sees('Grüße from Chromium 🥾');
      await ben.say(`hello from ${engine}`);
      await ann.sees(`hello from ${engine}`, 'Ben');
      await ben.reload();
      await ben.sees('Grüße from Chromium 🥾');
      await ben.sees(`hello from ${engine}`);
    });

    test('photos go both ways, and are shown', async () => {
      const showsPhotos = (count) => {
        const loaded = [...document.querySelectorAll('.preview')].filter((image) => image.naturalWidth > 0);
        return loaded.length === count;
      };
      await ann.page.setInputFiles('#pick', fileWith('summit.png', png(400)));
      await ben.waitFor(showsPhotos, 1);
      await ben.pick(fileWith('valley.png', png(300)));
      await ann.page.waitForFunction(showsPhotos, 2);
    });

    test('attachments go both ways, and are saved unchanged', async () => {
      const bytes = content(700_000);
      await ann.page.setInputFiles('#pick', fileWith('route.bin', bytes));
      await ben.click('Download');
      assert.ok(readFileSync(await ben.downloaded('route.bin', bytes.length)).equals(bytes));

      await ben.pick(fileWith('track.bin', bytes));
      const saving = ann.page.waitForEvent('download');
      await ann.click('Download');
      assert.ok(readFileSync(await (await saving).path()).equals(bytes));
    });

    test('both edit a shared document', async () => {
      const note = '[aria-label="Shared note"]';
      const holds = ([selector, text]) => document.querySelector(selector)?.value === text;
      await ann.go(`${group}/note`);
      await ben.go(`${group}/note`);
      await ann.page.fill(note, 'Bring: ');
      await ben.waitFor(holds, [note, 'Bring: ']);
      await ben.type(note, 'a map');
      await ann.page.waitForFunction(holds, [note, 'Bring: a map']);
      await ann.page.fill(note, 'Bring: boots, a map');
      await ben.waitFor(holds, [note, 'Bring: boots, a map']);
      await ben.reload();
      await ben.waitFor(holds, [note, 'Bring: boots, a map']);
    });

    test('letters go both ways', async () => {
      await ann.add({ key: await ben.key() }, 'Ben');
      await ann.say('only for Ben');
      await ben.go(`chats/${ann.key}`);
      await ben.sees('only for Ben');
      await ben.say('only for Ann');
      await ann.sees('only for Ann');
    });

    test('a large photo arrives smaller, and without its metadata', async () => {
      const jpeg = Buffer.from(await ann.page.evaluate(() => {
        const canvas = Object.assign(document.createElement('canvas'), { width: 4032, height: 3024 });
        return canvas.toDataURL('image/jpeg').split(',')[1];
      }), 'base64');
      const comment = Buffer.from('\xff\xfe\x00\x08Secret', 'latin1');
      await ben.pick(fileWith('large.jpg', Buffer.concat([jpeg.subarray(0, 2), comment, jpeg.subarray(2)])));
      await ann.page.waitForFunction(() => document.querySelector('.preview')?.naturalWidth === 1600);
      await ann.click('Enlarge large.jpg');
      const saving = ann.page.waitForEvent('download');
      await ann.page.getByRole('dialog').getByRole('link', { name: 'Save' }).click();
      assert.ok(!readFileSync(await (await saving).path()).includes('Secret'));
      await ann.page.keyboard.press('Escape');
    });

    test('a linked device gets the chat with its photo, and both stay in step', async () => {
      laptop = await open();
      await laptop.goto(`${relay.url}demo/#/me/link`);
      await ben.go('me');
      await ben.click('Link a device');
      await laptop.type('#link-text', await ben.waitFor(() => document.querySelector('#device-code')?.textContent));
      await laptop.click('Continue');
      await laptop.click('The words match');
      await ben.click('The words match');
      await ben.sees('The other device is linked.');
      await until('the laptop to reload', () => laptop.sees('Hikers').catch(() => false));
      for (const device of [ben, laptop]) await device.go(`chats/${ann.key}`);
      await laptop.sees('only for Ann');
      await laptop.waitFor(() => document.querySelector('.preview')?.naturalWidth === 1600);
      await laptop.say('from the laptop');
      await ann.sees('from the laptop');
      await ann.say('to both');
      for (const device of [ben, laptop]) for (const text of ['from the laptop', 'to both']) await device.sees(text);
      await laptop.go('chats');
    });

    if (engine === 'Firefox') {
      test('a notification shows the decrypted message while the page is closed', async () => {
        const key = await ben.key();
        await ben.clickOn('#notify');
        await ben.subscribed(key, 1);
        await ben.closePage();
        await ann.go(group);
        await ann.say('we leave at dawn');
        await ben.notified('Group: Hikers', 'Ann: we leave at dawn');
        await until('Firefox to acknowledge the push', () => pushService.pushes.some((push) => push.ack === 100));
        assert.deepEqual(pushService.errors, []);
      });

      test('so does one for a letter that the other device has taken', async () => {
        await ann.go(`chats/${await laptop.key()}`);
        await ann.say('bring the map');
        await ann.sees('bring the map', '✓✓');
        await until('the notification', async () => (await ben.notifications()).some(([, text]) => text === 'bring the map'));
      });
    }

    test('the download page saves the file of a link', async () => {
      const bytes = content(3_300_000);
      const [link] = /http\S+/.exec(await commandLine(relay)('share', '--link', fileWith('maps.bin', bytes)));
      await ben.goto(link);
      await ben.click('Download');
      await ben.sees('The file was verified');
      assert.ok(readFileSync(await ben.downloaded('maps.bin', bytes.length)).equals(bytes));
    });

    test('Chromium has reported no fault', () => {
      assert.deepEqual(ann.faults, []);
    });
  });
}
