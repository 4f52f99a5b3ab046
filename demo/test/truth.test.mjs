// What the page says is true, and it does only what the user has asked for.

import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { after, before, describe, test } from 'node:test';
import { enter, records, recoveryKeyOf } from './devicekit.mjs';
import { browser, buildSotto, launch, loadSDK, Person, programAt, Relay } from './kit.mjs';
import { until } from './pushkit.mjs';

const shows = (p, text) => p.page.getByText(text).filter({ visible: true }).first().waitFor();
const lacks = (p, text) => p.page.locator('.messages li').filter({ hasText: text }).waitFor({ state: 'detached' });

async function nameOf(p) {
  await p.go('me');
  return p.page.locator('#invite-name').inputValue();
}

async function reconnect(p, then) {
  await p.go('relay');
  await p.click('Connect');
  await p.connected();
  await p.go(then);
}

describe('what the messenger says', { skip: !existsSync(browser) && `there is no ${browser}` }, () => {
  let chromium, relay, sdk;

  before(async () => {
    relay = new Relay(buildSotto());
    [chromium, sdk] = await Promise.all([launch(), loadSDK(), relay.start()]);
  });

  after(async () => {
    await chromium?.close();
    await relay?.stop();
  });

  async function come(t, prepare = undefined) {
    const p = await Person.come(chromium, relay, {}, prepare);
    t.after(() => p.context.close());
    return p;
  }

  /** Returns a person whose connection loses all that the page sends while `context.isMuted` is set. */
  function comeWithMute(t) {
    return come(t, (context) => context.routeWebSocket(/./, (ws) => {
      const server = ws.connectToServer();
      ws.onMessage((message) => context.isMuted || server.send(message));
    }));
  }

  for (const [what, texts] of [['contacts', []], ['chats', ['one', 'two']]]) {
    test(`the recovery key is said to be incomplete until the ${what} are copied`, async (t) => {
      const [ann, laptop, bob] = await Promise.all([come(t), come(t), programAt(t, sdk, relay)]);
      await ann.add(bob, 'Bob');
      for (const text of texts) await bob.send(ann.key, text, { until: 'read' });
      await ann.offline(true);
      const key = await recoveryKeyOf(ann);
      await shows(ann, 'Copying is not finished');
      await ann.go('chats');
      await ann.go('me');
      await shows(ann, 'Copying is not finished');
      await ann.offline(false);
      await shows(ann, 'Your contacts and chats are copied');
      await ann.page.close();

      await Promise.all([laptop.page.waitForEvent('load'), enter(laptop, key)]);
      await laptop.page.locator('.contacts').getByText('Bob').click();
      for (const text of texts) await laptop.sees(text);
    });
  }

  test('the recovery key stays incomplete at a relay that takes the contacts but not the chats', async (t) => {
    const other = new Relay(relay.program, ['--no-logs']);
    await other.start();
    const [ann, bob] = await Promise.all([Person.come(chromium, other), programAt(t, sdk, other)]);
    t.after(() => ann.context.close().then(() => other.stop()));
    await ann.add(bob, 'Bob');
    await recoveryKeyOf(ann);
    await shows(ann, 'Your contacts and chats are copied');
    await bob.send(ann.key, 'hello', { until: 'read' });
    await shows(ann, 'Copying is not finished');
  });

  for (const [how, refuse] of Object.entries({
    'has blocked the author': (bob, ann) => bob.block(ann.key),
    'discards the request': (bob) => bob.on('message', (letter) => bob.discard(letter)),
  })) {
    test(`“Delete for both” says that it has failed if the other person ${how}`, async (t) => {
      const [ann, bob] = await Promise.all([come(t), programAt(t, sdk, relay, { fetchesFiles: true })]);
      bob.on('message', () => undefined);
      await ann.add(bob, 'Bob');
      await ann.say('a mistake');
      await ann.sees('a mistake', '✓✓');
      await refuse(bob, ann);
      await ann.choose('Delete for both', 'a mistake');
      await shows(ann, 'A message could not be deleted for Bob');
    });
  }

  test('“Delete for me” keeps a waiting message from being sent', async (t) => {
    const [ann, bob] = await Promise.all([come(t), programAt(t, sdk, relay)]);
    const texts = [];
    bob.on('message', ({ type, text }) => type === 'text' && texts.push(text));
    await ann.add(bob, 'Bob');
    await ann.say('first');
    await ann.sees('first', '✓✓');
    await ann.disconnect(`chats/${bob.key}`);
    for (const text of ['a mistake', 'last']) {
      await ann.say(text);
      await ann.sees(text, 'waiting to be sent');
    }
    await ann.choose('Delete for me', 'a mistake');
    await lacks(ann, 'a mistake');
    await ann.page.reload();
    await ann.sees('last', '✓✓');
    assert.deepEqual(texts, ['first', 'last']);
    assert.match(ann.asked, /It will not be sent/);
  });

  test('“Delete for me” stops a message that waits for its recipient’s card on a silent connection', async (t) => {
    const [ann, bob] = await Promise.all([comeWithMute(t), programAt(t, sdk, relay)]);
    const texts = [];
    bob.on('message', ({ type, text }) => type === 'text' && texts.push(text));
    ann.context.isMuted = true;
    await ann.add(bob, 'Bob');
    await ann.say('a mistake');
    await ann.choose('Delete for me', 'a mistake');
    await lacks(ann, 'a mistake');
    await ann.disconnect('chats');
    ann.context.isMuted = false;
    await reconnect(ann, `chats/${bob.key}`);
    await ann.say('last');
    await ann.sees('last', '✓✓');
    assert.deepEqual(texts, ['last']);
  });

  test('“Delete for me” says so if a message cannot be stopped', async (t) => {
    const [ann, bob] = await Promise.all([comeWithMute(t), programAt(t, sdk, relay)]);
    await ann.add(bob, 'Bob');
    await ann.say('first');
    await ann.sees('first', '✓');
    ann.context.isMuted = true;
    await ann.say('on its way');
    await until(async () => (await records(ann, 'talk')).flat()[1]?.sentAs !== undefined);
    await ann.choose('Delete for me', 'on its way');
    assert.match(ann.asked, /cannot be stopped/);
  });

  test('the form of an invitation link does not rename a user who has a name', async (t) => {
    const [ann, ben] = await Promise.all([come(t), come(t)]);
    await Promise.all([ann.createGroup('Club', 'Ann'), ben.createGroup('Family', 'Ben')]);
    await ann.click('Make a link');
    await ben.page.goto(await ann.page.getByLabel('Invitation link', { exact: true }).textContent());
    await shows(ben, 'Join “Club”?');
    assert.equal(await ben.page.locator('#join-as').isVisible(), false);
    await shows(ben, 'You join as Ben');
    await ben.click('Join');
    await ann.page.getByRole('list', { name: 'Members' }).getByText('Ben').waitFor();
  });

  test('the name in the form of a code is only for the maker of that code', async (t) => {
    const [ann, ben] = await Promise.all([come(t), come(t)]);
    await ben.createGroup('Family', 'Ben');
    const code = await ann.page.locator('#code').textContent();
    await ben.go('new');
    await ben.page.getByLabel('Code, pairing link or key').fill(code);
    await ben.page.locator('#join-name').fill('Mr. Miller');
    await ben.click('Add');
    await ann.page.getByRole('heading', { name: 'Mr. Miller' }).waitFor();
    await ben.page.waitForURL(/#\/chats\//);
    assert.equal(await nameOf(ben), 'Ben');
  });

  test('after a network drop, at most one player is told that they have won', async (t) => {
    const [cat, dan] = await Promise.all([come(t), come(t)]);
    const state = (p) => p.page.locator('.game-state');
    const result = async (p) => {
      await p.page.getByRole('button', { name: 'Play again' }).waitFor();
      return state(p).textContent();
    };
    for (const p of [cat, dan]) {
      await p.go('games');
      await p.click('Play Rock, paper, scissors');
    }
    await Promise.all([cat.click('scissors'), dan.click('rock')]);
    await state(dan).getByText('1 to 0').waitFor();
    await dan.click('rock');
    await state(cat).getByText('0 to 1. Your opponent has chosen').waitFor();
    await dan.offline(true);
    await cat.click('scissors');
    assert.doesNotMatch(await result(cat), /won/);
    await dan.offline(false);
    assert.equal(await result(dan), '2 to 0. You have won.');
  });

  /** Returns a person and a program in a room of their own. */
  async function meetInRoom(t) {
    const [ann, bob] = await Promise.all([come(t), programAt(t, sdk, relay)]);
    await ann.go('rooms');
    await ann.page.getByLabel('Room', { exact: true }).fill(bob.key);
    await ann.click('Enter');
    await ann.sees('You are the first here');
    return [ann, await bob.join(bob.key, () => undefined, { clear: true })];
  }

  test('a room marks where messages were missed, also when the page has replaced its client', async (t) => {
    const [ann, room] = await meetInRoom(t);
    const marks = ann.page.getByText('Some messages may be missing');
    const lines = () => ann.page.locator('.messages .note, .messages .said').allTextContents();
    await room.send('before');
    await ann.sees('before');
    await ann.disconnect('rooms');
    await room.send('missed');
    await reconnect(ann, 'rooms');
    await marks.waitFor();
    await room.send('after');
    await ann.sees('after');
    assert.deepEqual((await lines()).slice(1), ['before', 'Some messages may be missing here.', 'after']);

    await recoveryKeyOf(ann);
    await ann.go('rooms');
    await marks.nth(1).waitFor();
    await room.send('again');
    await ann.sees('again');
  });

  test('a room follows its end, but not while the user reads earlier lines', async (t) => {
    const [ann, room] = await meetInRoom(t);
    const list = ann.page.getByRole('log', { name: 'Room messages' });
    const isAtEnd = () => list.evaluate((e) => e.scrollHeight - e.scrollTop - e.clientHeight < 2);
    await Promise.all(Array.from({ length: 30 }, (_, n) => room.send(`<${n}>`)));
    await ann.sees('<29>');
    await until(isAtEnd);
    await list.evaluate((e) => (e.scrollTop = 100));
    await room.send('while reading');
    await ann.sees('while reading');
    assert.equal(await list.evaluate((e) => e.scrollTop), 100);
    await ann.page.getByLabel('Message the room').fill('mine');
    await ann.page.keyboard.press('Enter');
    await until(isAtEnd);
  });
});
