// At a relay that stores no files, they travel as live transfers. Those that the demo has received survive a reload.

import assert from 'node:assert/strict';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { browser, buildSotto, launch, Person, Relay, scratch } from './kit.mjs';

let chromium, relay, ann, ben;

const content = (size) => Buffer.from(Array.from({ length: size }, (_, i) => i % 251));
const pick = (name, buffer) => ann.page.setInputFiles('#pick', { name, mimeType: 'image/png', buffer });
const click = (name) => ben.page.getByRole('button', { name, exact: true }).click();

/** Activates the link without the mouse, since it moves when the preview above it has loaded. */
async function saved(name) {
  const [download] = await Promise.all([ben.page.waitForEvent('download'), ben.page.getByRole('link', { name: `Save ${name}` }).dispatchEvent('click')]);
  return readFileSync(await download.path());
}

function countStoredFiles() {
  return new Promise((resolve) => indexedDB.open('sotto').addEventListener('success', ({ target }) => {
    const count = target.result.transaction('values').objectStore('values').count(IDBKeyRange.bound('demo/file/', 'demo/file0'));
    count.addEventListener('success', () => resolve(count.result));
  }));
}

describe('received files', { skip: !existsSync(browser) }, () => {
  before(async () => {
    relay = new Relay(buildSotto(), ['--limit', 'file-ttl=0']);
    [chromium] = await Promise.all([launch(), relay.start()]);
    [ann, ben] = await Promise.all([Person.come(chromium, relay), Person.come(chromium, relay)]);
    await ann.add(ben, 'Ben');
    await ben.go(`chats/${ann.key}`);
  });

  after(async () => {
    await chromium?.close();
    await relay?.stop();
  });

  test('an accepted photo is there after a reload', async () => {
    await pick('photo.png', content(700_000));
    await click('Accept photo.png');
    await ann.sees('photo.png', '✓✓');
    await ben.page.reload();
    assert.deepEqual(await saved('photo.png'), content(700_000));
  });

  test('a file that the relay delivers again, as the page ended before acknowledging it, stays saved', async () => {
    await ben.page.evaluate(() => {
      const [{ put }, { send }, ack] = [IDBObjectStore.prototype, WebSocket.prototype, 0x17];
      IDBObjectStore.prototype.put = function (value, name) {
        return name.startsWith('seen/') ? this.get(name) : put.call(this, value, name);
      };
      WebSocket.prototype.send = function (frame) {
        if (frame[2] !== ack) send.call(this, frame);
      };
    });
    await pick('twice.png', content(700_000));
    await click('Accept twice.png');
    await ann.sees('twice.png', '✓✓');
    await ben.page.reload();
    await ann.say('after the file');
    await ben.sees('after the file');
    assert.equal(await ben.page.getByRole('button', { name: 'Accept twice.png' }).count(), 0);
    assert.deepEqual(await saved('twice.png'), content(700_000));
  });

  test('the sender does not see "received" if the browser cannot store the file', async () => {
    await ben.page.evaluate(() => {
      const { put } = IDBObjectStore.prototype;
      IDBObjectStore.prototype.put = function (value, name) {
        if (name.startsWith('demo/file/')) throw new DOMException('the disk is full', 'QuotaExceededError');
        return put.call(this, value, name);
      };
    });
    await pick('lost.png', content(1000));
    await click('Accept lost.png');
    await ben.sees('lost.png', 'could not store it');
    await ann.sees('lost.png', /not delivered|✓ sent/);
    await ben.page.reload();
  });

  test("a stranger's signed file can be accepted after a reload, and is deleted with the conversation", async () => {
    await ann.click('Details');
    await ann.page.getByText('Developer options', { exact: true }).click();
    await ann.page.getByLabel('signed only').check();
    await ann.page.getByText('what you send is not encrypted').waitFor();
    for (const name of ['signed.png', 'unwanted.png']) {
      await pick(name, content(2000));
      await ann.sees(name, '✓✓');
    }
    await ben.page.reload();
    await click('Refuse unwanted.png');
    await click('Accept signed.png');
    assert.deepEqual(await saved('signed.png'), content(2000));
    assert.equal(await ben.page.evaluate(countStoredFiles), 3);
    await click('Block');
    await ben.page.waitForURL(/#\/chats$/);
    assert.equal(await ben.page.evaluate(countStoredFiles), 0);
  });

  test('large files hold up no photo, are not offered again at each opening, and can be sent again or deleted', async () => {
    ben = await Person.come(chromium, relay);
    await Promise.all([ann.add(ben, 'Bea'), ben.add(ann, 'Ann')]);
    const rows = (name) => ben.page.locator('.messages li').filter({ hasText: name });
    const path = join(scratch(), '1.mp4');
    writeFileSync(path, Buffer.alloc((10 << 20) + 1));
    await ann.page.setInputFiles('#pick', path);
    await ben.sees('1.mp4');
    for (const name of ['2.mp4', '3.mp4']) await pick(name, Buffer.alloc((1 << 20) + 1));
    await pick('next.png', content(1000));
    await ann.sees('next.png', '✓✓');
    await click('Refuse 2.mp4');
    await ann.sees('2.mp4', 'They did not accept it.');
    await ann.choose('Delete for both', 'next.png');
    await rows('next.png').waitFor({ state: 'detached' });
    await ann.page.reload();
    await ann.sees('1.mp4', /when you are both online|✓ sent/);
    await ann.click('Send again 2.mp4');
    await click('Accept 2.mp4');
    await ann.sees('2.mp4', '✓✓');
    assert.equal(await rows('1.mp4').count(), 1);
  });
});
