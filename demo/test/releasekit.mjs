// The pages, SDKs and relays of releases.

import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { build } from 'esbuild';
import { enter } from './devicekit.mjs';
import { buildSotto, Person, programAt, Relay, scratch } from './kit.mjs';
import { releasedProgram } from './programkit.mjs';

process.setMaxListeners(50); // each relay that is started adds a listener for the process's exit

const root = fileURLToPath(new URL('../..', import.meta.url));

export const releases = ['6ba59dc', 'fc6eaa5', 'a673ede', 'b8e068f6', 'd6342203', 'fa4b8bfe', '0536fc56', '68a70bdd'];
export const releasesFrom = (first) => releases.slice(releases.indexOf(first));

/** Copies a folder of a release out of the Git history, and returns the copy's path. */
export function checkOut(release, folder) {
  const dir = scratch();
  execFileSync('git', ['archive', '-o', join(dir, 'folder.tar'), release, folder], { cwd: root });
  execFileSync('tar', ['xf', 'folder.tar'], { cwd: dir });
  return join(dir, folder);
}

/** Opens the page as a release has built it. */
async function releasedPage(chromium, relay, release) {
  const dist = checkOut(release, 'demo/dist');
  const p = new Person();
  p.relay = { url: `${relay.url}demo/` };
  p.context = await chromium.newContext({ serviceWorkers: 'block', permissions: ['local-network-access'] });
  p.context.setDefaultTimeout(90_000);
  await p.context.route(/\/demo\/(?!relays\.json)/, (route) => {
    const file = new URL(route.request().url()).pathname.replace(/\/$/, '/index.html').replace('/demo/', '');
    return route.fulfill({ path: join(dist, file) });
  });
  await p.open();
  p.key = await p.keyOf();
  if (!releasesFrom('d6342203').includes(release)) p.ready = async () => {}; // it does not insist on a name
  return p;
}

/** Imports a release's SDK, with its stored files if it has them. */
async function releasedSDK(release) {
  const outfile = join(scratch(), 'sdk.mjs');
  const resolveDir = checkOut(release, 'sdk/js/src');
  const entries = releasesFrom('b8e068f6').includes(release) ? ['.', './files'] : ['.'];
  const contents = entries.map((dir) => `export * from '${dir}/index.ts';`).join('\n');
  const nodePaths = [join(root, 'sdk/js/node_modules')];
  await build({ stdin: { contents, resolveDir }, outfile, bundle: true, format: 'esm', nodePaths });
  return import(pathToFileURL(outfile));
}

/** A relay with pages and programs, all of one release, which write the data that the current versions must open. */
export class Installation {
  #people = [];
  #programs = [];

  /** Starts an installation. All its parts are stopped when the test ends. */
  static async start(t, chromium, release) {
    const it = Object.assign(new Installation(), { t, chromium, release });
    it.sdk = await releasedSDK(release);
    it.relay = new Relay(await releasedProgram(release));
    await it.relay.start();
    t.after(async () => {
      await Promise.all(it.#people.map((p) => p.context.close()));
      await it.relay.stop();
    });
    return it;
  }

  /** Returns a person with the release's page, or with the current one after the upgrade. */
  async person() {
    const { chromium, relay, release } = this;
    const p = await (this.isUpgraded ? Person.come(chromium, relay) : releasedPage(chromium, relay, release));
    this.#people.push(p);
    return p;
  }

  /** Returns a further device of whoever has this recovery key. */
  async device(recoveryKey) {
    const p = await this.person();
    await Promise.all([p.page.waitForEvent('load'), enter(p, recoveryKey)]);
    return p;
  }

  /** Returns a connected client of the release's SDK. */
  async program(options) {
    const url = `ws://127.0.0.1:${this.relay.port}`; // the first release takes no http:// URL
    const client = await programAt(this.t, this.sdk, { url }, options);
    this.#programs.push(client);
    return client;
  }

  /**
   * Closes the pages and programs, and restarts the relay with the current version. A person's `open` then loads the current
   * page.
   */
  async upgrade() {
    await Promise.all(this.#programs.map((client) => client.close()));
    for (const p of this.#people) {
      await p.page.close();
      await p.context.unrouteAll();
    }
    await this.relay.stop();
    this.relay.program = buildSotto();
    await this.relay.start();
    this.isUpgraded = true;
  }
}
