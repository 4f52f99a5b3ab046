// The pages of earlier releases.

import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { Person, scratch } from './kit.mjs';

export const releases = ['6ba59dc', 'fc6eaa5', 'a673ede', 'b8e068f6', 'd6342203', 'fa4b8bfe'];
export const releasesFrom = (first) => releases.slice(releases.indexOf(first));

/** Opens the page as a release has built it. It returns undefined in a checkout without that commit. */
export async function releasedPage(chromium, relay, release) {
  const dir = scratch();
  try {
    const cwd = fileURLToPath(new URL('../..', import.meta.url));
    execFileSync('git', ['archive', '-o', join(dir, 'dist.tar'), release, 'demo/dist'], { cwd });
  } catch {
    return undefined;
  }
  execFileSync('tar', ['xf', 'dist.tar'], { cwd: dir });
  const p = new Person();
  p.relay = { url: `${relay.url}demo/` };
  p.context = await chromium.newContext({ serviceWorkers: 'block', permissions: ['local-network-access'] });
  p.context.setDefaultTimeout(90_000);
  await p.context.route(/\/demo\/(?!relays\.json)/, (route) => {
    const file = new URL(route.request().url()).pathname.replace(/\/$/, '/index.html').replace('/demo/', 'demo/dist/');
    return route.fulfill({ path: join(dir, file) });
  });
  await p.open();
  p.key = await p.keyOf();
  if (!releasesFrom('d6342203').includes(release)) p.ready = async () => {}; // it does not insist on a name
  return p;
}

/** Replaces a released page by the current one, which finds its storage. */
export async function upgrade(p) {
  await p.context.unrouteAll();
  await p.page.reload();
  await p.page.locator('#pages [href="#/more"]').waitFor();
}
