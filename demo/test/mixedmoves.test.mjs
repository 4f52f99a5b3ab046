// Moves of a group whose members run different programs.

import assert from 'node:assert/strict';
import { createHmac } from 'node:crypto';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { browser, buildSotto, launch, Person, Relay, scratch } from './kit.mjs';
import { buildTestProgram, Process, releasedProgram, User } from './programkit.mjs';

const current = buildSotto();

const address = (relay) => `ws://127.0.0.1:${relay.port}`;
const linesOf = ({ stdout }) => stdout.split('\n').slice(0, -1);
const isPost = (text) => text !== undefined && !/^This group has (moved|returned) /.test(text);
const postsOf = (reader) => linesOf(reader).map((line) => JSON.parse(line).text).filter(isPost);
const newPosts = async (user) => postsOf(await user.runs('read team --json'));

/** Starts two relays, and returns them with a number of users at the first. */
async function setUp(t, count, homeArgs = []) {
  const other = new Relay(current);
  await other.start();
  const home = new Relay(current, ['--demo-relay', other.url, ...homeArgs]);
  await home.start();
  t.after(() => Promise.all([home.stop(), other.stop()]));
  const users = await Promise.all(Array.from({ length: count }, () => User.come(t, current, home)));
  return [home, other, ...users];
}

async function createTeam(owner, ...members) {
  const { group } = JSON.parse((await owner.runs('group create team --json')).stdout);
  for (const member of members) await owner.runs('group invite team', member.key);
  await Promise.all(members.map((member) => member.runs('group join', group)));
  return group;
}

/** Returns a user of the current program with the same identity, who keeps no state and so always starts at one relay. */
function jobOf(user, relay) {
  const job = new User(user.t, current, relay);
  delete job.env.SOTTO_IDENTITY;
  job.env.SOTTO_IDENTITY_KEY = readFileSync(user.env.SOTTO_IDENTITY, 'utf8');
  return job;
}

const inChromium = { skip: !existsSync(browser) && `there is no ${browser}` };

test('the program, a bot and the messenger move and return, without the removed members', inChromium, async (t) => {
  const [chromium, botProgram] = await Promise.all([launch(), buildTestProgram('movingbot')]);
  t.after(() => chromium.close());
  const [home, other, owner, admin, poster, member, botUser, ...outcasts] = await setUp(t, 8);
  const page = await Person.come(chromium, home);
  const group = await createTeam(owner, admin, poster, member, ...outcasts);
  for (const { key } of [page, botUser]) await owner.runs('group invite team', key);
  await owner.runs('group promote team', admin.key);
  await page.join(group);
  const bot = new Process(t, botProgram, [botUser.env.SOTTO_IDENTITY, address(home), group], botUser.env);
  const follower = member.start('read team --json --follow --last 100');
  const confirmed = [];
  const readBy = new Map([owner, admin, poster, ...outcasts].map((user) => [user, []]));
  const removed = [];

  async function everybodyPostsAndReads(round) {
    await poster.runs('post team -m', `program ${round}`);
    await page.say(`page ${round}`);
    await page.sees(`page ${round}`, /\d:\d\d/);
    await owner.runs('post team -m', `ping ${round}`);
    const last = `pong ${round}`;
    confirmed.push(`program ${round}`, `page ${round}`, `ping ${round}`, last);
    await Promise.all([bot.prints(`${last}\n`), follower.prints(last), page.sees(last)]);
    assert.deepEqual(linesOf(bot).filter(isPost), confirmed);
    assert.deepEqual(postsOf(follower), confirmed);
    assert.deepEqual((await page.page.locator('.said').allTextContents()).filter(isPost), confirmed);
    for (const [user, posts] of readBy) {
      posts.push(...(await newPosts(user)));
      assert.deepEqual(posts, confirmed);
    }
  }

  async function remove(remover, user) {
    await remover.runs('group remove team', user.key);
    removed.push(user);
    readBy.delete(user);
  }

  async function isRefused(user, relay) {
    const attempt = await user.start('read team --json --last 100 --relay', address(relay)).exits(1);
    assert.match(attempt.stderr, /no longer a member|is at another relay/);
    assert.equal(attempt.stdout, '');
  }

  async function moveTo(relay, round) {
    await owner.runs('group move team', address(relay));
    await owner.runs('post team -m', `first ${round}`); // before the admin arrives, who would repeat a lost removal
    confirmed.push(`first ${round}`);
    await Promise.all(removed.map((user) => isRefused(user, relay)));
    await page.click('Use that relay');
    await everybodyPostsAndReads(round);
  }

  await everybodyPostsAndReads('at home');
  await remove(admin, outcasts[0]); // the owner runs no command between this and the move
  await moveTo(other, 'away');
  await remove(admin, outcasts[1]); // the first relay's roster still lists this one
  await moveTo(home, 'back');
  await remove(owner, outcasts[2]);
  await everybodyPostsAndReads('at last');
  for (const relay of [home, other]) await Promise.all(outcasts.map((user) => isRefused(user, relay)));
  assert.equal(linesOf(await owner.runs('group members team --json')).length, 6);
  assert.deepEqual(page.faults, []);
});

// d6342203 is the last release without signed moves.
test('commands follow the forward that an owner of d6342203 has stored', async (t) => {
  const program = await releasedProgram('d6342203');
  const relays = [new Relay(program), new Relay(program)];
  const [home, other] = relays;
  await Promise.all(relays.map((relay) => relay.start()));
  t.after(() => Promise.all(relays.map((relay) => relay.stop())));
  const owner = await User.come(t, program, home);
  const member = await User.come(t, program, home);
  await createTeam(owner, member);
  await owner.runs('group move team', address(other));

  for (const relay of relays) await relay.stop();
  for (const upgraded of [home, other, owner, member]) upgraded.program = current;
  for (const relay of relays) await relay.start();
  assert.match((await member.runs('post team -m single')).stderr, new RegExp(`has moved to ${address(other)}`));
  await jobOf(member, home).runs('post team -m job');
  assert.deepEqual(postsOf(await owner.runs('read team --json --last 2 --relay', address(other))), ['single', 'job']);
});

function signJWT(secret, claims) {
  const parts = [{ alg: 'HS256' }, { exp: Math.floor(Date.now() / 1000) + 3600, ...claims }];
  const signed = parts.map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.');
  return `${signed}.${createHmac('sha256', secret).update(signed).digest('base64url')}`;
}

test('a JWT that may only write logs learns of a signed move', async (t) => {
  const secret = 'Xq4vLm8tRz2kWd6nHc9sBf3yPg7jUa5e';
  const file = join(scratch(), 'secret');
  writeFileSync(file, secret, { mode: 0o600 });
  const [home, other, owner, member] = await setUp(t, 2, ['--jwt-secret', file]);
  for (const { env } of [owner, member]) env.SOTTO_TOKEN = signJWT(secret, {});
  await createTeam(owner, member);
  const writers = [member, jobOf(member, home)];
  for (const writer of writers) {
    writer.env.SOTTO_TOKEN = signJWT(secret, { sotto: { logs: ['write'] } });
    await writer.runs('post team -m before');
    await writer.start('read team --last 1').exits(1);
  }

  await owner.runs('group move team', address(other));
  for (const writer of writers) assert.match((await writer.runs('post team -m after')).stderr, /has moved to/);
  assert.deepEqual(postsOf(await owner.runs('read team --json --last 2')), ['after', 'after']);
});

test('a link from before a move is refused when its maker receives at the former relay', async (t) => {
  const [, other, owner, newcomer] = await setUp(t, 2);
  await createTeam(owner);
  const [link] = linesOf(await owner.runs('group invite team'));
  await owner.runs('group move team', address(other));
  owner.start('recv --follow');
  const request = newcomer.start('group join --wait', link);
  await request.prints('the group has moved', 'stderr');
  await request.exits(1);
});
