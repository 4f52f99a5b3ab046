// The SDK where the global classes are not those of the platform's own results, as under Vitest with jsdom.

import { test } from 'node:test';
import { runInNewContext } from 'node:vm';

const foreign = ['ArrayBuffer', 'Uint8Array', 'Uint16Array', 'Uint32Array', 'Int16Array', 'Int32Array'];
Object.assign(globalThis, runInNewContext(`({ ${foreign.join(', ')} })`));

const { startRelay, scratch } = await import('./relay.js');
const { tour } = await import('./tour.js');

test('all objects work with the typed arrays of another realm', async (t) => {
  const relay = await startRelay(['--data', scratch(), '--log-level', 'error']);
  t.after(() => relay.stop());
  await tour(relay, (value) => value);
});
