// Pages from 0536fc56 on store data about deletions, receipts, blocked contacts and leaving, and those from 68a70bdd on about
// refused edits and blocks that the relay has not been told of. It must still take effect after an upgrade.

import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { after, before, describe, test } from 'node:test';
import { setTimeout as wait } from 'node:timers/promises';
import { records, recoveryKeyOf } from './devicekit.mjs';
import { browser, launch, loadSDK, programAt } from './kit.mjs';
import { until } from './pushkit.mjs';
import { Installation, releasesFrom } from './releasekit.mjs';

const day = 86_400_000;
const appendFrame = 0x30;

const listed = (p, text) => p.page.locator('.contacts li').filter({ hasText: text });
const message = (p, text) => p.page.locator('.messages li').filter({ hasText: text });
const said = (p) => p.page.locator('.messages .said').allTextContents();

async function openAt(p, route) {
  await p.open();
  await p.go(route);
}

/** Runs in a page, which loses all frames of a type until it is closed, or all frames if no type is given. */
function loseFrames(type) {
  const { send } = WebSocket.prototype;
  WebSocket.prototype.send = function (frame) {
    if (type !== undefined && frame[2] !== type) send.call(this, frame);
  };
}

/** Gives a device received messages that its other devices lack, and closes its page. */
async function receiveAlone(p, self, chat, messages) {
  await p.page.goto(new URL('manifest.json', p.relay.url).href);
  const talk = messages.map(({ id, at, text }) => ({ id: `${chat}/${id}`, mine: false, at, kind: 'text', text, progress: 'received' }));
  await p.page.evaluate(async ([place, value]) => {
    const db = await new Promise((resolve) => indexedDB.open('sotto').addEventListener('success', (e) => resolve(e.target.result)));
    const tx = db.transaction('values', 'readwrite');
    tx.objectStore('values').put(value, place);
    await new Promise((resolve) => tx.addEventListener('complete', resolve));
  }, [`demo/talk/${self}/${chat}`, talk]);
  await p.page.close();
}

for (const release of releasesFrom('0536fc56')) {
  describe(`after an upgrade from ${release}`, { skip: !existsSync(browser) && `there is no ${browser}` }, () => {
    let chromium, sdk;

    before(async () => {
      [chromium, sdk] = await Promise.all([launch(), loadSDK()]);
    });

    after(() => chromium?.close());

    /** Starts the release with two devices of one person, who has a program as the contact Bob. */
    async function twoDevices(t) {
      const old = await Installation.start(t, chromium, release);
      const [phone, bob] = await Promise.all([old.person(), old.program({ lateReceipts: true })]);
      const key = await recoveryKeyOf(phone);
      await phone.add(bob, 'Bob');
      const laptop = await old.device(key);
      await laptop.go('chats');
      await listed(laptop, 'Bob').waitFor();
      return { old, phone, laptop, bob, key, toBob: `chats/${bob.key}` };
    }

    test('a deletion that has overtaken its message still applies', async (t) => {
      const old = await Installation.start(t, chromium, release);
      const seed = new Uint8Array(32).fill(7);
      const storage = Object.assign(new old.sdk.MemoryStorage(), { persistent: true });
      const ann = await old.person();
      const bob = await old.program({ identity: await old.sdk.Identity.fromSeed(seed.slice()), storage });
      await ann.add(bob, 'Bob');
      await bob.send(ann.key, 'hello', { until: 'read' });
      bob.disconnect();
      const { id } = await bob.send(ann.key, 'a mistake', { until: 'queued' });
      const otherDevice = await old.program({ identity: await old.sdk.Identity.fromSeed(seed.slice()) });
      await otherDevice.send(ann.key, `[Deleted message: ${id}]`, { until: 'read' });
      assert.equal((await records(ann, 'withdrawn-v2')).flat().length, 1);

      await old.upgrade();
      assert.equal((await storage.list('outbox/')).length, 1);
      await openAt(ann, `chats/${bob.key}`);
      const bobNow = await programAt(t, sdk, old.relay, { identity: await sdk.Identity.fromSeed(seed), storage });
      await bobNow.send(ann.key, 'the next message');
      await ann.sees('the next message');
      assert.deepEqual(await said(ann), ['hello', 'the next message']);
    });

    test('a copied deletion applies only to a message that was under two days old when it was asked for', async (t) => {
      const { old, phone, laptop, bob, toBob } = await twoDevices(t);
      const messages = [
        { id: 'a'.repeat(32), at: Date.now() - 3 * day, text: 'too old' },
        { id: 'b'.repeat(32), at: Date.now() - day, text: 'in time' },
      ];
      await receiveAlone(laptop, phone.key, bob.key, messages);
      for (const { id } of messages) await bob.send(phone.key, `[Deleted message: ${id}]`, { until: 'read' });
      await until(async () => (await records(phone, 'deletion')).length === 0);

      await old.upgrade();
      await openAt(laptop, toBob);
      await laptop.sees(/Asked to delete the message of .* so it is kept/);
      await message(laptop, 'in time').waitFor({ state: 'detached' });
      assert.deepEqual((await said(laptop)).slice(0, -1), ['too old']);
    });

    test('a receipt that has overtaken the copy of its message still counts', async (t) => {
      const { old, phone, laptop, bob, toBob } = await twoDevices(t);
      await laptop.page.close();
      await phone.page.evaluate(loseFrames, appendFrame);
      bob.disconnect();
      await phone.say('from the phone');
      await until(async () => (await records(phone, 'talk')).flat().some(({ progress }) => progress === 'stored'));
      await phone.page.close();
      await wait(1000); // only a letter that has waited so long gets a late receipt
      await laptop.open();
      bob.on('message', () => undefined); // so that it sends receipts
      await bob.connect();
      await until(async () => (await records(laptop, 'receipts-v1')).flat().length === 1);
      assert.deepEqual((await records(laptop, 'talk')).flat(), []);

      await old.upgrade();
      await openAt(laptop, toBob);
      await phone.open();
      await laptop.sees('from the phone', '✓✓');
    });

    test('a blocked contact keeps its name and its chat, also on a new device', async (t) => {
      const { old, phone, laptop, bob, key, toBob } = await twoDevices(t);
      await bob.send(phone.key, 'before the block', { until: 'read' });
      await phone.sees('before the block');
      await phone.click('Details');
      await phone.click('Block');
      await listed(laptop, 'Bob (former contact)').waitFor();

      async function showsFormerContact(p) {
        await p.go(toBob);
        await listed(p, 'Bob (former contact)').waitFor();
        await p.page.getByText('You have blocked this contact.').waitFor();
        await p.sees('before the block');
      }

      // The new device comes first, since the phone's upgraded page could write everything anew.
      await old.upgrade();
      await showsFormerContact(await old.device(key));
      await phone.open();
      await showsFormerContact(phone);
    });

    test('leaving a group is called off if the page was closed before it was done', async (t) => {
      const old = await Installation.start(t, chromium, release);
      const [owner, ann] = await Promise.all([old.person(), old.person()]);
      await recoveryKeyOf(ann); // from now on, the page tells its other devices that it leaves
      await Promise.all([owner.add(ann, 'Ann'), ann.add(owner, 'Owner')]);
      const group = await owner.createGroup('Family');
      await owner.click('Add Ann');
      await owner.go(group);
      await owner.say('welcome');
      await ann.go(group);
      await ann.sees('welcome');
      await ann.page.evaluate(loseFrames);
      await ann.choose('Leave');
      await until(async () => (await records(ann, 'leaving-v1')).length === 1);

      await old.upgrade();
      await openAt(ann, group);
      await until(async () => (await records(ann, 'leaving-v1')).length === 0);

      // A page that still took Ann to be leaving would delete the group in silence.
      await openAt(owner, `${group}/members`);
      await owner.page.getByRole('button', { name: /^Remove / }).click();
      await ann.page.locator('#alerts').getByText('Family').waitFor();
      await ann.sees('welcome');
    });

    if (!releasesFrom('68a70bdd').includes(release)) return;

    test('the relay is told of a block that was made without a connection', async (t) => {
      const old = await Installation.start(t, chromium, release);
      const seed = new Uint8Array(32).fill(8);
      const ann = await old.person();
      const bob = await old.program({ identity: await old.sdk.Identity.fromSeed(seed.slice()) });
      await ann.add(bob, 'Bob');
      await ann.disconnect(`chats/${bob.key}`);
      await ann.click('Details');
      await ann.click('Block');
      await until(async () => (await records(ann, 'block-untold-v1')).length === 1);

      await old.upgrade();
      await ann.open();
      await until(async () => (await records(ann, 'block-untold-v1')).length === 0);
      const bobNow = await programAt(t, sdk, old.relay, { identity: await sdk.Identity.fromSeed(seed) });
      await assert.rejects(bobNow.send(ann.key, 'after the block'), { code: 'denied' });
    });

    test('a message and an edit that were refused at a removal wait for "Send again"', async (t) => {
      const old = await Installation.start(t, chromium, release);
      const [owner, ann] = await Promise.all([old.person(), old.person()]);
      const noteOf = (p) => p.page.getByLabel('Shared note');
      await Promise.all([owner.add(ann, 'Ann'), ann.add(owner, 'Owner')]);
      const group = await owner.createGroup('Family');
      await owner.click('Add Ann');
      await ann.go(group);
      await ann.say('posted');
      await ann.sees('posted', /\d:\d\d/);
      await ann.disconnect(`${group}/note`);
      await noteOf(ann).fill('edited');
      await ann.go(group);
      await ann.say('queued');
      await owner.page.getByRole('button', { name: /^Remove / }).click();
      await owner.page.getByRole('button', { name: 'Add Ann' }).waitFor();
      await ann.page.reload();
      await ann.sees('queued', 'not sent');

      // Ann returns before the upgrade, because a page that found her removed would mark the edit as refused anew.
      await owner.click('Add Ann');
      await ann.say('back');
      await ann.sees('back', /\d:\d\d/);

      await old.upgrade();
      await openAt(ann, group);
      await ann.say('upgraded');
      await openAt(owner, group);
      await owner.sees('upgraded');
      assert.deepEqual(await said(owner), ['posted', 'back', 'upgraded']);
      await ann.click('Send again');
      await owner.sees('queued');

      await Promise.all([owner.go(`${group}/note`), ann.go(`${group}/note`)]);
      await ann.page.getByText('Your last edits were not sent').waitFor();
      assert.deepEqual([await noteOf(ann).inputValue(), await noteOf(owner).inputValue()], ['edited', '']);
      await ann.click('Send again');
      await until(async () => (await noteOf(owner).inputValue()) === 'edited');
    });
  });
}
