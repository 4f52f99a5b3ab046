// People return to the messenger after 100 days and after two years. The relay's clocks and the browsers' advance together.

import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { after, afterEach, before, describe, test } from 'node:test';
import { advanceClock, link } from './devicekit.mjs';
import { auditPage, browser, buildFastForward, launch, loadPushService, png, Relay } from './kit.mjs';
import { comeWithPushes, turnOn, until } from './pushkit.mjs';

const day = 86_400_000;
const skip = (process.platform !== 'linux' || !existsSync(browser)) && `it needs Linux and ${browser}`;

const shows = (p, text) => p.page.locator('#main').getByText(text).filter({ visible: true }).first().waitFor();

/** Returns the problems that a page shows. A device cannot know whether copies have expired, so it may say that they can have. */
const alertsOf = (p) =>
  p.page.locator('#alerts .problem').filter({ hasNotText: 'If you have used another device' }).allTextContents();

describe('long absences', { skip }, () => {
  let chromium, relay, service, ann, laptop, bob, family;

  before(async () => {
    service = await (await loadPushService()).PushService.start();
    relay = new Relay(buildFastForward(), ['--push-contact', 'mailto:ops@example.org', '--push-allow', service.host]);
    [chromium] = await Promise.all([launch(), relay.start()]);
    const come = async (name) => Object.assign(await comeWithPushes(chromium, relay, service), { name });
    [ann, laptop, bob] = await Promise.all(['Ann', 'nobody', 'Bob'].map(come));
    await Promise.all([ann.add(bob, 'Bobby'), bob.add(ann, 'Annie')]);
    await ann.say('the first letter');
    await ann.sees('the first letter', '✓✓');
    await ann.click('Details');
    await ann.click('Mute');
    family = await ann.createGroup('Family');
    await ann.click('Add Bobby');
    await tell(bob, family, 'the first post');
    await reads(ann, family, 'the first post');
    await turnOn(bob, 1);
    await link(ann, laptop);
    await reads(laptop, `chats/${bob.key}`, 'the first letter');
    await reads(laptop, family, 'the first post');
  });

  afterEach( () => {
    assert.deepEqual([...ann.faults, ...laptop.faults, ...bob.faults], []);
  });

  after(async () => {
    await chromium?.close();
    await relay?.stop();
    service?.close();
  });

  /** Closes all pages, lets time pass, and opens the pages of those who return. */
  async function pass(days, ...returning) {
    for (const p of [ann, laptop, bob]) {
      await p.page.close();
      await p.context.addInitScript(advanceClock, days * day);
    }
    advanceClock(days * day); // for the push service
    await relay.skip((days * day) / 1000);
    for (const p of returning) await p.open();
  }

  async function tell(p, chat, text) {
    await p.go(chat);
    await p.say(text);
  }

  async function reads(p, chat, text) {
    await p.go(chat);
    await p.sees(text);
  }

  for (const days of [100, 730]) {
    test(`everybody is away for ${days} days`, async () => {
      await pass(days, bob, ann, laptop);
      await tell(bob, family, `a post after ${days}`);
      await tell(bob, `chats/${ann.key}`, `a letter after ${days}`);
      for (const p of [ann, laptop]) {
        await reads(p, family, `a post after ${days}`);
        await p.sees('the first post');
        await reads(p, `chats/${bob.key}`, `a letter after ${days}`);
        await p.sees('the first letter', '✓✓');
        await p.page.locator('.contacts li').filter({ hasText: 'Bobby' }).getByText('muted').waitFor();
        assert.deepEqual(await p.page.locator('.contacts .name').allTextContents(), ['Bobby', 'Family']);
      }
      assert.deepEqual(await Promise.all([ann, laptop, bob].map(alertsOf)), [[], [], []]);

      await bob.page.close();
      const pushed = bob.pushes().length;
      await ann.say(`a push after ${days}`);
      await until(() => bob.pushes().length > pushed);
      await laptop.sees(`a push after ${days}`, '✓ sent');
      await bob.open();
      for (const p of [ann, laptop]) await p.sees(`a push after ${days}`, '✓✓');
    });
  }

  for (const [days, change, undo] of [[100, 'Make admin', 'Dismiss admin'], [730, 'Dismiss admin', 'Make admin']]) {
    test(`one member is away for ${days} days`, async () => {
      await pass(days / 2, ann);
      await pass(days / 2, ann);
      await ann.go(`${family}/members`);
      await ann.click(`${change}: Bob`);
      await shows(ann, undo);
      await tell(ann, family, `missed for ${days}`);

      const text = `come back after ${days}`;
      await ann.go(`chats/${bob.key}`);
      if (days === 100) await ann.say(`${text} `.padEnd(20_000, 'x')); // the longest that can be sent
      else await ann.page.setInputFiles('#pick', { name: `${text}.png`, mimeType: 'image/png', buffer: png() });
      const anyway = () => ann.page.getByRole('button', { name: 'Send anyway' }).click();
      ann.agrees = false;
      await anyway();
      ann.agrees = true;
      assert.match(ann.asked, /weaker encryption.*steals.*quantum/s);
      await auditPage(ann, 'an absent contact');
      await ann.page.reload();
      await ann.sees(text, 'away for over 44 days');
      await anyway();
      await ann.sees(text, '✓ sent');

      await bob.open();
      await reads(bob, family, `missed for ${days}`);
      await reads(bob, `chats/${ann.key}`, text);
      await ann.say(`welcome after ${days}`);
      await ann.sees(`welcome after ${days}`, /✓✓ received/); // without the note about weaker encryption
      assert.deepEqual(await Promise.all([ann, bob].map(alertsOf)), [[], []]);
    });
  }

  test('somebody who was removed while away asks to join, and needs a second link if its maker is late', async () => {
    const ask = async () => {
      await ann.go(`${family}/members`);
      await ann.click('Make a link');
      const url = await ann.page.getByLabel('Invitation link', { exact: true }).textContent();
      await pass(0, bob);
      await bob.page.goto(url);
      await bob.click('Join');
      await shows(bob, /has to come online by \d/);
    };
    await pass(1, ann);
    await ann.go(`${family}/members`);
    await ann.click('Remove Bob');
    await shows(ann, '1 member');
    await pass(30, ann);
    await ask();
    await pass(15, bob); // the link lasts 7 days, and its maker has 7 more to answer
    await shows(bob, 'Ask them for a new link');
    await ann.open();
    await bob.unfold('did not answer the request in time');
    const card = await bob.page.locator('.joins section').elementHandle();
    await bob.disconnect('relay');
    await bob.click('Connect'); // each login draws the requests again
    await bob.go('chats');
    await bob.page.waitForFunction((drawn) => !drawn.isConnected, card);
    assert.equal(await bob.page.locator('.joins details[open]').count(), 1);
    await ask();
    await ann.open();
    await bob.page.getByText('Waiting to join').waitFor({ state: 'detached' });
    await tell(bob, family, 'in again');
    await reads(ann, family, 'in again');
  });
});
