// One person on several devices.

import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { after, before, describe, test } from 'node:test';
import { setTimeout as wait } from 'node:timers/promises';
import { enter, link, records, recoveryKeyOf } from './devicekit.mjs';
import {
  auditPage, browser, buildSotto, launch, loadPushService, loadSDK, Person, png, programAt, Relay,
} from './kit.mjs';
import { comeWithPushes, pushReceiver, subscribed, turnOn, until } from './pushkit.mjs';
import { Installation, releases, releasesFrom } from './releasekit.mjs';

const phoneSize = { viewport: { width: 390, height: 760 } };
const frameTypes = { append: 0x30 };

const row = (p, text) => p.page.locator('.contacts li').filter({ hasText: text });
const message = (p, text) => p.page.locator('.messages li').filter({ hasText: text });
const photo = (p, name) => p.page.getByRole('img', { name });
const textsOf = (p) => p.page.locator('.messages .said').filter({ visible: true }).allTextContents();
const sendPhoto = (p, name) => p.page.setInputFiles('#pick', { name, mimeType: 'image/png', buffer: png() });

describe('one person on several devices', { skip: !existsSync(browser) && `there is no ${browser}` }, () => {
  let chromium, program, relay, service, sdk;

  before(async () => {
    program = buildSotto();
    service = await (await loadPushService()).PushService.start();
    relay = new Relay(program, ['--push-contact', 'mailto:ops@example.org', '--push-allow', service.host]);
    [chromium, sdk] = await Promise.all([launch(), loadSDK(), relay.start()]);
  });

  after(async () => {
    await chromium?.close();
    await relay?.stop();
    service?.close();
  });

  async function come(t, name, options) {
    const p = await comeWithPushes(chromium, relay, service, options);
    t.after(() => p.context.close());
    return Object.assign(p, { name });
  }

  test('a phone and a laptop chat with two friends, and a recovery key brings it all back', async (t) => {
    const [phone, laptop, bob, gran] = await Promise.all([
      come(t, 'Ann', phoneSize), come(t, 'nobody'), come(t, 'Bob'), come(t, 'Gran'),
    ]);
    const [toBob, toAnn] = [`chats/${bob.key}`, `chats/${phone.key}`];
    let family;

    await t.test('before linking, the phone has chats and a group', async () => {
      await Promise.all([phone.add(bob, 'Bobby'), bob.add(phone, 'Annie')]);
      await phone.say('from before');
      await bob.sees('from before');
      await bob.say('an early answer');
      await sendPhoto(bob, 'early.png');
      await photo(phone, 'early.png').waitFor();
      await phone.add(gran, 'Gran');
      await phone.say('hello Gran');
      await phone.click('Details');
      await phone.click('Mute');
      family = await phone.createGroup('Family');
      for (const name of ['Bobby', 'Gran']) await phone.click(`Add ${name}`);
      await bob.go(family);
      await bob.say('in the group');
      await phone.go(family);
      await phone.sees('in the group');
    });

    await t.test('the linked laptop has the same name, contacts, groups, mutes and history, all of it read', async () => {
      await link(phone, laptop);
      await laptop.go('chats');
      await row(laptop, 'Family').getByText('in the group').waitFor();
      await row(laptop, 'Gran').getByText('muted').waitFor();
      await row(laptop, 'Bobby').getByText('early.png').waitFor();
      await laptop.page.locator('.contacts .unread').first().waitFor({ state: 'detached' });
      assert.deepEqual(await laptop.page.locator('.contacts .name').allTextContents(), ['Family', 'Gran', 'Bobby']);
      await laptop.go(toBob);
      await photo(laptop, 'early.png').waitFor();
      assert.deepEqual(await textsOf(laptop), ['from before', 'an early answer']);
      await laptop.go(family);
      await laptop.say('from the laptop');
      await bob.page.locator('.messages li').filter({ hasText: 'from the laptop' }).filter({ hasText: 'Ann' }).waitFor();
      await phone.connected();
    });

    await t.test('a chat is whole on both, whichever sends or receives', async () => {
      await Promise.all([phone.go(toBob), laptop.go(toBob), bob.go(toAnn)]);
      for (const [device, text] of [[phone, 'one'], [laptop, 'two']]) {
        await device.say(`${text}?`);
        await bob.sees(`${text}?`);
        await bob.say(`${text}!`);
        for (const p of [phone, laptop]) await p.sees(`${text}!`);
      }
      for (const p of [phone, laptop]) {
        await p.sees('two?', '✓✓');
        assert.deepEqual(await textsOf(p), ['from before', 'an early answer', 'one?', 'one!', 'two?', 'two!']);
      }
      await sendPhoto(laptop, 'sent.png');
      await sendPhoto(bob, 'received.png');
      for (const p of [phone, laptop, bob]) for (const name of ['sent.png', 'received.png']) await photo(p, name).waitFor();
      await auditPage(phone, 'a copied chat');
      for (const p of [phone, laptop]) assert.deepEqual(await p.page.locator('#alerts .problem').allTextContents(), []);
    });

    await t.test('an offered file shows on both, and either answers it for both', async () => {
      const bot = await programAt(t, sdk, relay, { acceptFile: () => true }); // a program sends and takes live transfers
      const content = Buffer.alloc(40_000);
      await phone.add(bot, 'Bot');
      await laptop.go('chats');
      await row(laptop, 'Bot').waitFor();
      await laptop.go(`chats/${bot.key}`);
      const offer = async (name, device, answer) => {
        const sending = bot.sendFile(phone.key, new Blob([content]), { name, until: 'read' }).then(() => 'sent', ({ code }) => code);
        for (const p of [phone, laptop]) await p.sees(name, 'offered to you');
        await device.page.locator('#say').click();
        await device.click(`${answer} ${name}`);
        return sending;
      };
      assert.equal(await offer('refused.pdf', phone, 'Refuse'), 'cancelled');
      assert.equal(await offer('taken.pdf', laptop, 'Accept'), 'sent');
      await laptop.page.setInputFiles('#pick', { name: 'own.pdf', mimeType: 'application/pdf', buffer: content });
      for (const p of [phone, laptop]) {
        await p.sees('refused.pdf', '· refused');
        for (const name of ['taken.pdf', 'own.pdf']) await p.page.getByRole('link', { name: `Save ${name}` }).waitFor();
        assert.equal(await p.page.getByRole('button', { name: /^Accept/ }).count(), 0);
      }
      await laptop.click('Details');
      await laptop.click('Remove');
      for (const p of [phone, laptop]) await p.go(toBob);
    });

    await t.test('a second friend chats with both devices and with the first', async () => {
      await gran.go(toAnn);
      await gran.sees('hello Gran');
      for (const [p, text] of [[laptop, 'laptop'], [phone, 'phone'], [bob, 'friend']]) {
        await Promise.all([p.go(`chats/${gran.key}`), gran.go(`chats/${p.key}`)]);
        await p.say(`from the ${text}`);
        await gran.sees(`from the ${text}`);
        await gran.say(`to the ${text}`);
        await p.sees(`to the ${text}`);
      }
      await laptop.sees('to the phone');
      await gran.go(family);
      await gran.sees('from the laptop');
      await gran.say('from Gran');
      for (const p of [phone, laptop, bob]) await p.go(family).then(() => p.sees('from Gran'));
      await gran.sees('from Gran');
      assert.deepEqual(await textsOf(gran), ['in the group', 'from the laptop', 'from Gran']);
      await gran.page.close();
    });

    await t.test('reading on one device clears the count and the notification on the other', async () => {
      await turnOn(phone, 1);
      await Promise.all([phone.go('chats'), laptop.go('chats'), bob.go(toAnn)]);
      await phone.page.evaluate(() => Object.defineProperty(document, 'hidden', { value: true }));
      await bob.say('unread');
      await bob.go(family);
      await bob.say('unread too');
      const shown = () => phone.page.evaluate(() => (globalThis.shown ?? []).filter((n) => !n.isClosed).map((n) => n.title).sort().join());
      await until(async () => (await shown()) === 'Bobby,Group: Family');
      await laptop.go(toBob);
      await until(async () => (await shown()) === 'Group: Family');
      await laptop.go(family);
      await until(async () => (await shown()) === '');
      assert.equal(await phone.page.locator('.contacts .unread').count(), 0);
    });

    await t.test('what one device deletes goes on the other', async () => {
      await Promise.all([phone.go(family), bob.go(family)]);
      await phone.sees('from the laptop');
      await phone.choose(/^Delete/, 'from the laptop');
      for (const p of [laptop, bob]) await message(p, 'from the laptop').waitFor({ state: 'detached' });
      await Promise.all([phone.go(toBob), laptop.go(toBob), bob.go(toAnn)]);
      await laptop.choose('Delete for me', 'one!');
      await message(phone, 'one!').waitFor({ state: 'detached' });
      await bob.sees('one!');
      await laptop.go(`chats/${gran.key}`);
      await laptop.click('Details');
      await laptop.click('Remove');
      await phone.go('chats');
      await phone.page.locator(`.contacts [data-key="${gran.key}"]`).waitFor({ state: 'detached' });
    });

    await t.test('the closed phone is notified, although the laptop takes the letter and has no notifications', async () => {
      const receive = await pushReceiver(phone, new URL(relay.url).origin);
      await phone.disconnect('chats');
      await phone.page.close();
      await laptop.go('chats');
      let count = phone.pushes().length;
      const notification = async () => {
        await until(() => phone.pushes().length > count);
        return (await receive(phone.pushes()[count++])).at(-1);
      };
      await bob.say('are you there?');
      await bob.sees('are you there?', '✓✓');
      assert.deepEqual(await notification(), ['Bobby', 'are you there?']);

      const trip = await laptop.createGroup('Trip');
      await laptop.click('Add Bobby');
      await bob.go(trip);
      await bob.say('a new group');
      assert.deepEqual(await notification(), ['Group: Trip', 'Bob: a new group']);

      await phone.open();
      await row(phone, 'Trip').getByText('a new group').waitFor();
      await subscribed(phone, 2);
      await laptop.go(trip);
      await laptop.choose('Leave');
      await row(phone, 'Trip').waitFor({ state: 'detached' });
      assert.equal(await phone.page.locator('#alerts .problem').count(), 0);
    });

    await t.test('the recovery key gives a fourth browser the same, with nobody else online', async () => {
      const key = await recoveryKeyOf(laptop);
      await laptop.go(toBob);
      await laptop.sees('are you there?');
      const texts = await textsOf(laptop);
      await phone.page.locator('.contacts .unread').first().waitFor({ state: 'detached' });
      for (const p of [phone, laptop, bob]) await p.page.close();

      const tablet = await recover(t, key);
      await tablet.go('chats');
      await row(tablet, 'Family').getByText('unread too').waitFor();
      await row(tablet, 'Bobby').getByText('are you there?').waitFor();
      await tablet.page.locator('.contacts .unread').first().waitFor({ state: 'detached' });
      assert.deepEqual(await tablet.page.locator('.contacts .name').allTextContents(), ['Bobby', 'Family']);
      await tablet.go(toBob);
      for (const name of ['early.png', 'sent.png', 'received.png']) await photo(tablet, name).waitFor();
      assert.deepEqual(await textsOf(tablet), texts);
      assert.ok(!texts.includes('one!'));
      await tablet.go('me');
      assert.equal(await tablet.page.getByLabel('Your name').first().inputValue(), 'Ann');
      assert.deepEqual([phone, laptop, bob, tablet].flatMap((p) => p.faults), []);
    });
  });

  async function recover(t, key) {
    const p = await come(t, 'nobody');
    await Promise.all([p.page.waitForEvent('load'), enter(p, key)]);
    return p;
  }

  for (const release of releases) {
    test(`a chat that the page of ${release} has stored opens whole`, async (t) => {
      const old = await Installation.start(t, chromium, release);
      const [ann, bot] = await Promise.all([old.person(), old.program()]);
      bot.on('message', ({ from }) => bot.send(from, 'an old answer'));
      await ann.go(`chats/${bot.key}`);
      await ann.say('an old question');
      await ann.sees('an old answer');
      await bot.send(ann.key, 'and more', { until: 'read' });

      await old.upgrade();
      await ann.open();
      const devices = releasesFrom('b8e068f6').includes(release) ? [ann, await old.device(await recoveryKeyOf(ann))] : [ann];
      for (const p of devices) {
        await p.go(`chats/${bot.key}`);
        await p.sees('and more');
        assert.deepEqual(await textsOf(p), ['an old question', 'an old answer', 'and more']);
      }
    });
  }

  for (const release of releasesFrom('d6342203')) {
    test(`the copies and choices of the page of ${release} reach a new device, and outlast an upgrade`, async (t) => {
      const old = await Installation.start(t, chromium, release);
      const ann = await old.person();
      ann.name = 'Ann';
      const [bob, eve, stranger] = await Promise.all(Array.from({ length: 3 }, () => old.program()));
      const toBob = `chats/${bob.key}`;
      bob.on('message', () => undefined); // so that it sends receipts
      const key = await recoveryKeyOf(ann);
      await ann.add(eve, 'Eve');
      await eve.send(ann.key, 'spam', { until: 'read' });
      await ann.click('Details');
      await ann.click('Block');
      await ann.page.waitForURL(/#\/chats$/);
      await ann.go(await ann.createGroup('Family'));
      await ann.say('in the group');
      await ann.add(bob, 'Bobby');
      await ann.say('a question');
      await ann.sees('a question', '✓✓');
      for (const text of ['deleted later', 'deleted offline', 'an answer']) await bob.send(ann.key, text, { until: 'read' });
      await bob.sendFile(ann.key, new Blob([png()]), { name: 'old.png' });
      await photo(ann, 'old.png').waitFor();
      await ann.click('Details');
      await ann.click('Mute');
      await ann.go('chats');
      await stranger.send(ann.key, 'from a stranger', { until: 'read' });

      async function hasEverything(p, preview, texts) {
        await p.go('chats');
        await row(p, 'Family').getByText('in the group').waitFor();
        await row(p, 'from a stranger').locator('.unread').waitFor();
        for (const text of ['muted', preview]) await row(p, 'Bobby').getByText(text).waitFor();
        await row(p, 'Bobby').locator('.unread').waitFor({ state: 'detached' });
        if (releasesFrom('0536fc56').includes(release)) await row(p, 'Eve (former contact)').waitFor();
        else await p.page.locator(`.contacts [data-key="${eve.key}"]`).waitFor({ state: 'detached' });
        await p.go('more');
        await p.page.getByRole('button', { name: /^Unblock/ }).waitFor();
        await p.go('me');
        assert.equal(await p.page.getByLabel('Your name').first().inputValue(), 'Ann');
        await p.go(toBob);
        await photo(p, 'old.png').waitFor();
        await p.sees('a question', '✓✓');
        assert.deepEqual(await textsOf(p), texts);
      }

      // A second device is used to find out when the relay has everything.
      const second = await old.device(key);
      await hasEverything(second, 'old.png', ['a question', 'deleted later', 'deleted offline', 'an answer']);
      await ann.go(toBob);
      await ann.choose(/^Delete/, 'deleted later');
      await message(second, 'deleted later').waitFor({ state: 'detached' });
      await ann.disconnect(toBob);
      await ann.choose(/^Delete/, 'deleted offline');
      await message(ann, 'deleted offline').waitFor({ state: 'detached' });
      await ann.page.locator('#say').fill('a draft');
      await old.upgrade();

      // Open the new device before the first device returns, because the first device's upgraded page could write everything
      // anew.
      const fresh = await old.device(key);
      await hasEverything(fresh, 'old.png', ['a question', 'deleted offline', 'an answer']);
      await fresh.say('from the new device');
      await ann.open();
      await message(fresh, 'deleted offline').waitFor({ state: 'detached' });
      await ann.go(toBob);
      await ann.sees('from the new device');
      await hasEverything(ann, 'a draft', ['a question', 'an answer', 'from the new device']);
      assert.equal(await ann.page.locator('#say').inputValue(), 'a draft');
      assert.deepEqual(fresh.faults, []);
    });
  }

  test('erasing the data at the relay includes the copies, and later messages are copied again', async (t) => {
    const [ann, bot] = await Promise.all([come(t, 'Ann'), programAt(t, sdk, relay)]);
    const key = await recoveryKeyOf(ann);
    await ann.add(bot, 'Bot');
    await bot.send(ann.key, 'erased', { until: 'read' });
    await ann.go('relay');
    await ann.click('Erase my data on the relay');
    await ann.page.getByText('the relay has erased your data').waitFor();
    await ann.page.reload();
    await ann.go(`chats/${bot.key}`);
    await ann.say('afterwards');

    const fromPaper = key.replace('sotto-recovery-v1-', '').replaceAll('0', 'O').replaceAll('1', 'l').replaceAll('-', ' ');
    const fresh = await recover(t, fromPaper);
    await fresh.go(`chats/${bot.key}`);
    await fresh.sees('afterwards');
    assert.deepEqual([await textsOf(ann), await textsOf(fresh)], [['erased', 'afterwards'], ['afterwards']]);
  });

  test('a lost phone is silenced from another device', async (t) => {
    const phone = await come(t, 'Ann');
    const key = await recoveryKeyOf(phone);
    await turnOn(phone, 0);
    await phone.context.close();

    const laptop = await recover(t, key);
    await laptop.go('me');
    const question = laptop.page.waitForEvent('dialog');
    await laptop.click('Silence my other devices');
    assert.match((await question).message(), /does not stop a thief/);
    await laptop.page.getByText('One device is silenced.').waitFor();
  });

  test('a letter is acknowledged only after its copy is stored', async (t) => {
    const [ann, bot] = await Promise.all([come(t, 'Ann'), programAt(t, sdk, relay)]);
    await recoveryKeyOf(ann);
    const held = [];
    let isHolding = true;
    await ann.page.routeWebSocket(/./, (ws) => {
      const server = ws.connectToServer();
      ws.onMessage((frame) => (isHolding && frame[2] === frameTypes.append ? held.push(() => server.send(frame)) : server.send(frame)));
    });
    await ann.page.reload();
    await ann.go(`chats/${bot.key}`);
    await ann.connected();
    const statuses = [];
    bot.on('receipt', ({ status }) => statuses.push(status));
    await bot.send(ann.key, 'precious');
    await until(() => held.length > 0);
    await ann.say('a later answer'); // an acknowledgement would have come before it
    await new Promise((resolve) => bot.once('message', resolve));
    assert.ok(!statuses.includes('read'), statuses.join());
    isHolding = false;
    for (const send of held) send();
    await until(() => statuses.includes('read'));
  });

  test('a letter that is too large for the logs is acknowledged, and its start is copied', async (t) => {
    const small = new Relay(program, ['--limit', 'log-bytes=8KiB']);
    await small.start();
    const [ann, fresh] = await Promise.all([Person.come(chromium, small), Person.come(chromium, small)]);
    const bot = await programAt(t, sdk, small);
    t.after(() => Promise.all([ann.context.close(), fresh.context.close()]).then(() => small.stop()));
    await Promise.all([fresh.page.waitForEvent('load'), enter(fresh, await recoveryKeyOf(ann))]);
    await fresh.page.close();
    await ann.go(`chats/${bot.key}`);
    await bot.send(ann.key, `${'line\n'.repeat(2000)}the end`, { until: 'read', signal: AbortSignal.timeout(60_000) });
    assert.ok((await message(ann, 'the end').boundingBox()).height < 800);
    await fresh.open();
    await fresh.go(`chats/${bot.key}`);
    await fresh.sees('line line', 'too long to copy');
  });

  test('a stranger’s group is a request, which is neither joined nor notifies until it is accepted', async (t) => {
    const [ann, eve] = await Promise.all([come(t, 'Ann', phoneSize), programAt(t, sdk, relay)]);
    await turnOn(ann, 0);
    await ann.go('chats');
    const invite = async (title) => {
      const group = await eve.createGroup();
      await (await sdk.openLog(eve, group, 'chat')).append(JSON.stringify({ name: 'Mum', title, text: 'send money' }));
      await eve.invite(group, ann.key);
      await ann.page.getByRole('button', { name: /^Decline/ }).waitFor();
      return group;
    };
    const declined = await invite('Mum');
    await ann.page.reload();
    await ann.page.getByRole('button', { name: /^Decline/ }).waitFor();
    await subscribed(ann, 0);
    assert.equal(await ann.page.getByText(/Mum|send money/).count(), 0);
    await ann.page.getByRole('button', { name: /^Decline/ }).click();
    await until(() => declined.members.length === 0);

    await invite('Choir');
    await ann.page.getByRole('button', { name: /^Join/ }).click();
    await subscribed(ann, 1);
    await ann.go('chats');
    await row(ann, 'Choir').waitFor();
    assert.equal(await ann.page.locator('.contacts li').count(), 1);
  });

  test('letters that were waiting when their sender was blocked do not bring the chat back', async (t) => {
    const [ann, eve, bot] = await Promise.all([come(t, 'Ann'), programAt(t, sdk, relay), programAt(t, sdk, relay)]);
    await Promise.all(Array.from({ length: 101 }, () => eve.send(ann.key, 'spam')));
    await ann.page.locator('#alerts').getByText('are waiting at the relay').waitFor();
    await ann.go(`chats/${eve.key}`);
    await ann.click('Block');
    await ann.page.waitForURL(/#\/chats$/);
    await ann.page.reload();
    await bot.send(ann.key, 'after the block');
    await row(ann, 'after the block').waitFor();
    assert.equal(await row(ann, 'spam').count(), 0);
  });

  test('a receipt counts although the laptop gets it before the phone’s message', async (t) => {
    const [phone, laptop, bob] = await Promise.all([come(t, 'Ann'), come(t, 'nobody'), programAt(t, sdk, relay, { lateReceipts: true })]);
    const toBob = `chats/${bob.key}`;
    await phone.add(bob, 'Bobby');
    await link(phone, laptop);
    await laptop.page.close();
    bob.disconnect();
    await phone.go(toBob);
    await phone.say('from the phone');
    await until(async () => (await records(phone, 'talk')).flat().some((e) => e.progress === 'stored' && e.copyPlaces));
    await phone.page.close();
    await wait(1000); // only a letter that has waited so long gets a late receipt
    const read = new Promise((resolve) => bob.on('message', resolve));
    await bob.connect();
    await read;
    await bob.flush();
    for (const p of [laptop, phone]) {
      await p.open();
      await p.go(toBob);
      await p.sees('from the phone', '✓✓');
    }
  });

  test('a letter that has expired is not delivered, and can be sent again', async (t) => {
    const brief = new Relay(program, ['--limit', 'brep-inbox-ttl=2s']);
    await brief.start();
    const [ann, bot] = await Promise.all([Person.come(chromium, brief), programAt(t, sdk, brief)]);
    t.after(() => ann.context.close().then(() => brief.stop()));
    const received = [];
    bot.on('message', ({ text }) => received.push(text));
    bot.disconnect();
    await ann.add(bot, 'Bot');
    await ann.say('too late');
    await ann.sees('too late', /did not pick it up in time.*expired after 2 seconds.*not delivered/);
    await bot.connect();
    await ann.click('Send again');
    await ann.sees('too late', '✓✓');
    assert.deepEqual(received, ['too late']);
  });
});
