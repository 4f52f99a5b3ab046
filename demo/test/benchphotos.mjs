// Measures sending photos to somebody whose page is closed, with the CPU slowed four times: the time until they are safe at the
// relay, against the same in a group, and the bytes that a page with a second device sends.
//
//	node test/benchphotos.mjs [ROUNDS [PHOTOS]]

import { link } from './devicekit.mjs';
import { buildSotto, launch, Person, Relay } from './kit.mjs';

const rounds = Number(process.argv[2] ?? 5);
const count = Number(process.argv[3] ?? 12);

const relay = new Relay(buildSotto());
const [chromium] = await Promise.all([launch(), relay.start()]);

/** Runs in the page. It sends JPEGs of noise, of about 400 kB, and returns the ms until all of their rows have a state. */
async function sendPhotos({ names, state }) {
  const canvas = new OffscreenCanvas(1000, 750);
  const pixels = Uint8ClampedArray.from({ length: 3e6 }, (_, i) => (i % 4 === 3 ? 255 : Math.random() * 160));
  canvas.getContext('2d').putImageData(new ImageData(pixels, 1000), 0, 0);
  const jpeg = await canvas.convertToBlob({ type: 'image/jpeg', quality: 0.8 });
  const data = new DataTransfer();
  for (const name of names) data.items.add(new File([jpeg], name, { type: jpeg.type }));
  const isSafe = (row) => names.includes(row.querySelector('.said')?.textContent) &&
    new RegExp(state).test(row.querySelector('.meta').textContent);
  const start = performance.now();
  Object.assign(document.querySelector('#pick'), { files: data.files }).dispatchEvent(new Event('change'));
  while ([...document.querySelectorAll('.messages li')].filter(isSafe).length < names.length) {
    await new Promise((resolve) => setTimeout(resolve, 25));
  }
  return performance.now() - start;
}

async function measureBytes(p, recipient) {
  const second = await Person.come(chromium, relay);
  await link(p, second);
  await second.page.close();
  await p.add(recipient, 'Bob');
  p.sent = [];
  await p.page.evaluate(sendPhotos, { names: ['one.jpg'], state: '✓ sent' });
  await second.open();
  await second.go(`chats/${recipient.key}`);
  await second.page.getByRole('img', { name: 'one.jpg' }).waitFor();
  await Promise.all([p.context.close(), second.context.close()]);
  return p.sent.reduce((sum, frame) => sum + frame.length, 0);
}

const [ann, bob] = await Promise.all([Person.come(chromium, relay), Person.come(chromium, relay)]);
await ann.add(bob, 'Bob');
const group = await ann.createGroup('Family');
await ann.click('Add Bob');
await bob.join(group.replace('groups/', ''));
await bob.page.close();
await (await ann.context.newCDPSession(ann.page)).send('Emulation.setCPUThrottlingRate', { rate: 4 });

const cases = [{ route: `chats/${bob.key}`, state: '✓ sent', times: [] }, { route: group, state: '\\d:\\d\\d', times: [] }];
for (let round = 0; round < rounds; round++) {
  const names = Array.from({ length: count }, (_, i) => `${round}-${i}.jpg`);
  for (const { route, state, times } of cases) {
    await ann.go(route);
    await ann.ready();
    times.push(await ann.page.evaluate(sendPhotos, { names, state }));
  }
}
const [inChat, inGroup] = cases.map(({ times }) => Math.round(times.toSorted((a, b) => a - b)[rounds >> 1]));
console.log(`${count} photos: ${inChat} ms between two, ${inGroup} ms in a group, ratio ${(inChat / inGroup).toFixed(2)}`);

console.log(`one photo with a second device: ${await measureBytes(await Person.come(chromium, relay), bob)} bytes`);
await chromium.close();
await relay.stop();
