// Measures opening a chat of 50,000 messages against one of 50: from loading the page, and from a tap in the list.
// Chromium's CPU is slowed four times. The profiles are on disk, and take turns, so the ratios are those of one run.
//
//	node test/benchhistory.mjs [ROUNDS]

import { storeChat, waitForStored } from './historykit.mjs';
import { buildSotto, launch, loadSDK, Person, programAt, Relay, scratch } from './kit.mjs';

const rounds = Number(process.argv[2] ?? 9);
const relay = new Relay(buildSotto());
const [sdk] = await Promise.all([loadSDK(), relay.start()]);
const cleanups = [];
const mum = await programAt({ after: (f) => cleanups.push(f) }, sdk, relay);

async function newProfile(count) {
  const p = new Person();
  p.relay = relay;
  p.context = await launch(scratch());
  cleanups.push(() => p.context.close());
  await p.open();
  p.key = await p.keyOf();
  await storeChat(p, mum.key, count - 1);
  await mum.send(p.key, 'the last');
  await waitForStored(p, count);
  await p.page.close();
  return p;
}

/** Runs in the page. `drawn` returns the time after the next frame that has a message. */
function watchMessages() {
  globalThis.drawn = () => new Promise((resolve) => new MutationObserver((_, observer) => {
    if (!document.querySelector('.messages .said')) return;
    observer.disconnect();
    requestAnimationFrame(() => setTimeout(() => resolve(performance.now())));
  }).observe(document, { childList: true, subtree: true }));
  globalThis.loaded = globalThis.drawn();
}

async function measure(p, round) {
  p.page = await p.context.newPage();
  await p.page.addInitScript(watchMessages);
  const session = await p.context.newCDPSession(p.page);
  await session.send('Emulation.setCPUThrottlingRate', { rate: 4 });
  await p.page.goto(`${relay.url}demo/#/chats/${mum.key}`, { waitUntil: 'commit' });
  const load = await p.page.evaluate(() => globalThis.loaded);
  await mum.send(p.key, `round ${round}`); // which makes the page load the hashes of all ids
  await p.sees(`round ${round}`);
  await p.go('chats');
  await p.page.waitForTimeout(500);
  const tap = await p.page.evaluate(async () => {
    const start = performance.now();
    document.querySelector('.contacts a').click();
    return (await globalThis.drawn()) - start;
  });
  await session.send('HeapProfiler.collectGarbage');
  const { usedSize, embedderHeapUsedSize, backingStorageSize } = await session.send('Runtime.getHeapUsage');
  await p.page.close();
  return { 'load, ms': load, 'tap, ms': tap, 'heaps, KiB': (usedSize + embedderHeapUsedSize + backingStorageSize) / 1024 };
}

const cases = [{ person: await newProfile(50), results: [] }, { person: await newProfile(50_000), results: [] }];
for (let round = 0; round < rounds; round++) {
  for (const { person, results } of cases) results.push(await measure(person, round));
}
for (const name of Object.keys(cases[0].results[0])) {
  const [short, long] = cases.map(({ results }) => results.map((result) => result[name]).sort((a, b) => a - b)[rounds >> 1]);
  console.log(`${name.padEnd(12)} ${short.toFixed(0)} against ${long.toFixed(0)} (${(long / short).toFixed(2)})`);
}
for (const cleanup of cleanups) await cleanup();
await relay.stop();
