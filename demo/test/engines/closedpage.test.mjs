// Notifications keep coming in Firefox although the demo is not opened again. The tests continue one story, at a private relay.

import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { buildSotto, Relay, scratch } from '../kit.mjs';
import { commandLine, openFirefox, until } from './kit.mjs';
import { MozillaPushService } from './pushservice.mjs';

const token = 's3cret-0123456789abcdef';
let pushService, relay, firefox;
let key; // of Firefox's user
let ann, cat; // run commands

function newUser() {
  const run = commandLine(relay);
  return (...args) => run(...args, '--token', token);
}

/** Posts until the relay pushes to a subscription that exists, since only the worker knows when it has renewed one. */
async function postUntilPushed(text) {
  const { length } = pushService.pushes;
  await until('a push to the new subscription', async () => {
    await ann('post', 'team', '-m', text);
    return pushService.pushes.length > length;
  });
}

before(async () => {
  const tokens = join(scratch(), 'tokens');
  writeFileSync(tokens, token, { mode: 0o600 });
  pushService = await MozillaPushService.start();
  relay = new Relay(buildSotto(), ['--tokens', tokens, '--guests', ...pushService.relayFlags]);
  await relay.start();
  [ann, cat] = [newUser(), newUser()];
  firefox = await openFirefox({ pushService });
});

after(async () => {
  await firefox?.close();
  await relay?.stop();
  pushService?.close();
});

test('somebody who closes the page while waiting to join is notified of posts', async () => {
  await firefox.goto(relay.url);
  await firefox.type('#access-token', `${token}\uE007`); // with the Enter key
  await firefox.connected();
  await ann('group', 'create', 'team', '--as', 'Ann');
  const [link] = /http\S+/.exec(await ann('group', 'invite', 'team'));
  await firefox.join(link, 'Ben');
  await firefox.sees('Waiting to join');
  await firefox.go('new');
  await firefox.type('#add-key', /[0-9a-f]{64}/.exec(await cat('id'))[0]); // a stranger's group would only be a request
  await firefox.type('#add-name', 'Cat');
  await firefox.click('Add');
  await firefox.find('h2', 'Cat');
  key = await firefox.key();
  await firefox.clickOn('#notify');
  await firefox.subscribed(key, 1);
  await firefox.closePage();

  await ann('post', 'team', '-m', 'first'); // which also answers the request
  await firefox.notified('Group: team', 'Ann: first');
  await ann('post', 'team', '-m', 'done');
  await firefox.notified('Group: team', 'Ann: done');
});

test('a post is opened after another member has been removed', async () => {
  const { address } = JSON.parse(await commandLine(relay)('id', '--json'));
  await ann('group', 'invite', 'team', address);
  await ann('group', 'remove', 'team', address);
  await ann('post', 'team', '-m', 'under a new key');
  await firefox.notified('Group: team', 'Ann: under a new key');
});

test('a group notifies to which a contact adds the user directly', async () => {
  await cat('group', 'create', 'choir', '--as', 'Cat');
  await cat('group', 'invite', 'choir', key);
  await cat('post', 'choir', '-m', 'welcome');
  await firefox.notified('Group: choir', 'Cat: welcome');
});

test('the worker replaces a subscription that the push service has dropped', async () => {
  pushService.dropSubscriptions();
  await until('a new subscription', () => pushService.subscriptions.size === 1);
  await postUntilPushed('still here');
  await firefox.notified('Group: team', 'Ann: still here');
});

test('if the relay is down then, the user is told, and the page repairs it', async () => {
  await relay.stop();
  pushService.dropSubscriptions();
  await firefox.notified('Notifications have stopped', 'Open or reload the page to get them again.');
  await relay.start();

  await firefox.goto(relay.url);
  await firefox.connected();
  await firefox.go('groups');
  await firefox.sees('choir');
  await firefox.sees('team');
  await until('a new subscription', () => pushService.subscriptions.size === 1);
  await firefox.waitFor((lock) => navigator.locks.request(lock, () => true), `sotto/record/push/${key}`); // the relay has it then
  await firefox.closePage();
  await cat('post', 'choir', '-m', 'repaired');
  await firefox.notified('Group: choir', 'Cat: repaired');
  assert.deepEqual(pushService.errors, []);
});

test('the worker lets a guest in', async (t) => {
  await firefox.goto(relay.url);
  await firefox.connected();
  await firefox.go('new/group');
  await firefox.type('#group-name', 'hikers');
  await firefox.click('Create');
  await firefox.click('Make a link');
  const link = await firefox.waitFor(() => document.querySelector('[aria-label="Invitation link"]')?.textContent);
  await firefox.subscribed(key, 3);
  await firefox.closePage();

  const bea = commandLine(relay);
  const { length } = pushService.pushes;
  const pushed = until('the push', () => pushService.pushes.length > length).then(() => Date.now());
  await bea('group', 'join', link, '--as', 'Bea', '--wait');
  await bea('post', 'hikers', '-m', 'hello');
  t.diagnostic(`from the push to the newcomer's post: ${Date.now() - (await pushed)} ms`);
  await firefox.notified('Group: hikers', 'Bea has joined.');
  await firefox.notified('Group: hikers', 'Bea: hello');
});
