// How a stranger becomes a contact, and what happens to the chat.

import { existsSync } from 'node:fs';
import { after, before, describe, test } from 'node:test';
import { enter, records, recoveryKeyOf } from './devicekit.mjs';
import { browser, buildSotto, launch, loadSDK, Person, programAt, Relay } from './kit.mjs';
import { until } from './pushkit.mjs';

const row = (p, text) => p.page.locator('.contacts li').filter({ hasText: text });

describe('strangers', { skip: !existsSync(browser) && `there is no ${browser}` }, () => {
  let chromium, relay, sdk;

  before(async () => {
    relay = new Relay(buildSotto());
    [chromium, sdk] = await Promise.all([launch(), loadSDK(), relay.start()]);
  });

  after(async () => {
    await chromium?.close();
    await relay?.stop();
  });

  async function come(t, name) {
    const p = await Person.come(chromium, relay);
    t.after(() => p.context.close());
    return Object.assign(p, { name });
  }

  test('the user of a pairing link loses nothing while the chat is open, and learns the name of whoever replies', async (t) => {
    const [ann, gran, bot] = await Promise.all([come(t, 'Ann'), come(t, 'Gran'), programAt(t, sdk, relay)]);
    await ann.go(`chats/${bot.key}`);
    await Promise.all(Array.from({ length: 100 }, (_, n) => bot.send(ann.key, `news ${n}`, { until: 'read' })));
    await until(async () => (await records(ann, 'contact'))[0].unread < 100);
    await bot.send(ann.key, 'one more');
    const advice = ann.page.locator('#alerts').getByText('are waiting at the relay');
    await advice.waitFor({ state: 'attached' }); // behind the banner about the stranger
    await ann.say('a reply');
    await Promise.all([ann.sees('one more'), advice.waitFor({ state: 'detached' })]);
    await until(async () => (await records(ann, 'talk')).flat().length === 102);

    await gran.go(`chats/${ann.key}`);
    await gran.say('hello');
    await ann.go(`chats/${gran.key}`);
    await ann.sees('hello');
    await until(async () => (await records(gran, 'name-asked-v1')).length === 1);
    await gran.say('it is me');
    await ann.sees('it is me'); // which follows the question
    await ann.say('welcome');
    await gran.page.getByRole('heading', { name: 'Ann', exact: true }).waitFor();
  });

  test('a reply accepts a stranger, and blocking keeps the long chat for a device that is linked later', async (t) => {
    const [ann, gran] = await Promise.all([come(t, 'Ann'), programAt(t, sdk, relay)]);
    await gran.send(ann.key, 'I have used your link', { until: 'read' });
    await ann.go(`chats/${gran.key}`);
    await ann.say('a reply');
    await ann.page.getByText('This is not one of your contacts.').waitFor({ state: 'hidden' });
    await Promise.all(Array.from({ length: 120 }, (_, n) => gran.send(ann.key, `news ${n}`, { until: 'read' })));
    await ann.click('Details');
    await ann.click('Block');
    await row(ann, '(former contact)').waitFor();
    const [laptop, key] = await Promise.all([come(t, 'nobody'), recoveryKeyOf(ann)]);
    await Promise.all([laptop.page.waitForEvent('load'), enter(laptop, key)]);
    await row(laptop, '(former contact)').waitFor();
    for (const p of [ann, laptop]) await until(async () => (await records(p, 'talk')).flat().length === 122);
  });
});
