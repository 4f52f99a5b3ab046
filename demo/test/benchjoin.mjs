// Measures the time from a newcomer's request until its page shows the history: with the maker's page closed and its service
// worker stopped, against the same with that page open. The push is delivered at once, and the two cases take turns.
//
//	node test/benchjoin.mjs [ROUNDS]

import { buildSotto, launch, loadPushService, Person, Relay } from './kit.mjs';
import { comeWithPushes, turnOn, until } from './pushkit.mjs';

const rounds = Number(process.argv[2] ?? 9);
const sealedFrame = 0x1c;

const service = await (await loadPushService()).PushService.start();
const relay = new Relay(buildSotto(), ['--push-contact', 'mailto:ops@example.org', '--push-allow', service.host]);
const [chromium] = await Promise.all([launch(), relay.start()]);

/** Closes a person's page, stops the worker, and returns a function that gives it the next push. */
async function putAway(p) {
  await p.page.goto(new URL('licenses.txt', relay.url).href);
  const cdp = await p.context.newCDPSession(p.page);
  const registered = new Promise((resolve) => {
    cdp.on('ServiceWorker.workerRegistrationUpdated', ({ registrations: [first] }) => first && resolve(first));
  });
  await cdp.send('ServiceWorker.enable');
  const { registrationId } = await registered;
  await cdp.send('ServiceWorker.stopAllWorkers');
  return async () => {
    await until(() => p.pushes().length > 0);
    const { origin } = new URL(relay.url);
    await cdp.send('ServiceWorker.deliverPushMessage', { origin, registrationId, data: p.pushes()[0].plaintext });
  };
}

async function measure(isClosed) {
  const [maker, newcomer] = await Promise.all([comeWithPushes(chromium, relay, service), Person.come(chromium, relay)]);
  const path = await maker.createGroup('Hikers');
  await maker.click('Make a link');
  const link = await maker.page.getByRole('status', { name: 'Invitation link' }).textContent();
  await maker.go(path);
  await maker.say('history');
  await maker.sees('history', /\d:\d\d/);
  await turnOn(maker, 1);
  const deliver = isClosed ? await putAway(maker) : undefined;

  await newcomer.page.goto(link);
  await newcomer.page.getByLabel('Your name').first().fill('Bea');
  await newcomer.connected();
  const elapsed = newcomer.page.evaluate((type) => new Promise((resolve) => {
    let asked;
    const { send } = WebSocket.prototype;
    WebSocket.prototype.send = function (frame) {
      if (frame[2] === type) asked ??= performance.now();
      send.call(this, frame);
    };
    const look = () => document.querySelector('.said') && resolve(performance.now() - asked);
    new MutationObserver(look).observe(document.body, { subtree: true, childList: true });
  }), sealedFrame);
  const [time] = await Promise.all([elapsed, newcomer.click('Join'), deliver?.()]);
  await Promise.all([maker.context.close(), newcomer.context.close()]);
  return time;
}

try {
  const times = { open: [], closed: [] };
  for (let i = 0; i < rounds; i++) {
    times.open.push(await measure(false));
    times.closed.push(await measure(true));
  }
  const [open, closed] = [times.open, times.closed].map((all) => all.toSorted((a, b) => a - b)[rounds >> 1]);
  console.log(`open ${open.toFixed(0)} ms, closed ${closed.toFixed(0)} ms, ratio ${(closed / open).toFixed(2)}`);
} finally {
  await chromium.close();
  await relay.stop();
  service.close();
}
