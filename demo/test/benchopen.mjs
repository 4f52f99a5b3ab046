// Measures how long the page takes until its list is usable with 50 chats and 10,000 stored messages, against an empty page.
// Chromium's CPU is slowed four times. The profiles are on disk, and take turns, so the ratios are those of one run.
//
//	node test/benchopen.mjs [ROUNDS]

import { buildSotto, launch, loadSDK, Person, programAt, Relay, scratch } from './kit.mjs';

const rounds = Number(process.argv[2] ?? 15);
const [chats, messagesEach] = [50, 200];
const textOf = (n) => `Message ${n}: shall we meet at the station at half past six, or is that too early for you?`;

const relay = new Relay(buildSotto());
const [sdk] = await Promise.all([loadSDK(), relay.start()]);
const cleanups = [];

async function newProfile() {
  const p = new Person();
  p.relay = relay;
  p.context = await launch(scratch());
  cleanups.push(() => p.context.close());
  await p.open();
  p.key = await p.keyOf();
  return p;
}

/** Stores conversations as the page does, and returns after the page has read them. */
async function addContacts(p, keys) {
  const values = keys.flatMap((key, i) => {
    const talk = Array.from({ length: messagesEach }, (_, n) => ({
      id: `${key}/${crypto.randomUUID()}`, mine: n % 2 === 0, at: Date.now() - (messagesEach - n) * 60_000, kind: 'text',
      text: textOf(n), progress: n % 2 === 0 ? 'read' : 'received',
    }));
    const contact = { key, name: `Contact ${i}`, known: true, unread: i % 5, last: talk.at(-1).at };
    return [[`demo/contact/${p.key}/${key}`, contact], [`demo/talk/${p.key}/${key}`, talk]];
  });
  await p.page.evaluate(async (json) => {
    const db = await new Promise((resolve) => indexedDB.open('sotto').addEventListener('success', (e) => resolve(e.target.result)));
    const tx = db.transaction('values', 'readwrite');
    for (const [name, value] of JSON.parse(json)) tx.objectStore('values').put(value, name);
    await new Promise((resolve) => tx.addEventListener('complete', resolve));
  }, JSON.stringify(values));
  await p.page.reload();
  await p.connected();
}

async function addGroups(p, owner, count) {
  await p.go('chats');
  for (let i = 0; i < count; i++) {
    const group = await owner.createGroup();
    const log = await sdk.openLog(owner, group, 'chat');
    await owner.invite(group, p.key);
    const item = (n) => JSON.stringify({ name: 'Ann', title: `Group ${i}`, text: textOf(n) });
    await log.append(item(0));
    const row = p.page.locator(`[data-key="${group.name}"]`);
    await row.getByText('Message 0').waitFor();
    await Promise.all(Array.from({ length: messagesEach - 1 }, (_, n) => log.append(item(n + 1))));
    await row.getByText(`Message ${messagesEach - 1}`).waitFor();
  }
}

/** Makes the identity a shared one, and waits until the last of its messages has been copied. */
async function share(p) {
  await p.go('me');
  await p.click('Show my recovery key');
  const isCopied = () => p.page.evaluate(async () => {
    const result = (request) => new Promise((resolve) => request.addEventListener('success', () => resolve(request.result)));
    const store = (await result(indexedDB.open('sotto'))).transaction('values').objectStore('values');
    const talks = await result(store.getAll(IDBKeyRange.bound('demo/talk/', 'demo/talk0')));
    return talks.flat().every((entry) => entry.copyPlaces);
  });
  const start = Date.now();
  while (!(await isCopied())) await p.page.waitForTimeout(1000);
  console.log(`copying the conversations took ${Math.round((Date.now() - start) / 1000)} s`);
}

/** Runs in the page: `usable` is the time after the first frame that has the list. `opened` is that for a chat that is tapped then. */
function noteUsable(rows) {
  const drawn = (isThere) => new Promise((resolve) => new MutationObserver((_, observer) => {
    if (!isThere()) return;
    observer.disconnect();
    requestAnimationFrame(() => setTimeout(() => resolve(performance.now())));
  }).observe(document, { childList: true, subtree: true }));
  globalThis.usable = drawn(() => document.querySelector('.side') && document.querySelectorAll('.contacts li').length >= rows);
  globalThis.opened = globalThis.usable.then((time) => {
    if (rows === 0) return time;
    document.querySelector('.contacts a').click();
    return drawn(() => document.querySelector('.messages .said'));
  });
}

async function timeOpening(p, rows) {
  const page = await p.context.newPage();
  await page.addInitScript(noteUsable, rows);
  await (await p.context.newCDPSession(page)).send('Emulation.setCPUThrottlingRate', { rate: 4 });
  await page.goto(`${relay.url}demo/`, { waitUntil: 'commit' });
  const time = await page.evaluate(() => Promise.all([globalThis.usable, globalThis.opened]));
  await page.locator('#link[data-link="connected"]').waitFor();
  await page.close();
  return time;
}

const newKeys = (count) => Promise.all(Array.from({ length: count }, async () => (await sdk.Identity.generate()).key));
const owner = await programAt({ after: (f) => cleanups.push(f) }, sdk, relay);
const cases = [
  { name: 'empty', rows: 0, fill: async () => {} },
  { name: '50 contacts', rows: chats, fill: async (p) => addContacts(p, await newKeys(chats)) },
  { name: '50 contacts, shared', rows: chats, fill: async (p) => addContacts(p, await newKeys(chats)).then(() => share(p)) },
  {
    name: '35 contacts and 15 groups, shared',
    rows: chats,
    async fill(p) {
      await addContacts(p, [owner.key, ...(await newKeys(34))]);
      await addGroups(p, owner, 15);
      await share(p);
    },
  },
];
for (const c of cases) {
  c.person = await newProfile();
  await c.fill(c.person);
  await c.person.page.close();
  c.times = [];
}
for (let round = 0; round < rounds; round++) {
  for (const c of cases) c.times.push(await timeOpening(c.person, c.rows));
}
const median = (times, column) => times.map((row) => row[column]).sort((a, b) => a - b)[times.length >> 1];
for (const { name, times } of cases) {
  const [usable, opened] = [median(times, 0), median(times, 1)];
  const ratio = usable / median(cases[0].times, 0);
  console.log(`${name.padEnd(36)} list ${usable.toFixed(0)} ms (${ratio.toFixed(2)}), chat ${opened.toFixed(0)} ms`);
}
for (const cleanup of cleanups) await cleanup();
await relay.stop();
