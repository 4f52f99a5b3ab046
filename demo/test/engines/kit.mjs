// Firefox and WebKitGTK for tests, beside the Chromium of ../kit.mjs. `bash .ci/run engines` installs them, and runs every
// *.test.mjs in this folder. To run one, with geckodriver on the PATH:
//
//	demo/build
//	demo/test/engines/run --test demo/test/engines/scenario.test.mjs
//
// SOTTO_PROGRAM names a program that is already built, and CHROMIUM another Chromium.

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, statSync } from 'node:fs';
import { networkInterfaces } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { freePort, scratch } from '../kit.mjs';
import { Session, until } from './webdriver.mjs';

export { until };

// These browsers call their makers' servers, and have no switch that stops all of it.
assert.deepEqual(Object.keys(networkInterfaces()), ['lo'], 'start this with demo/test/engines/run, which leaves only loopback');

/** WebDriver's errors for an element that the page has replaced or moved since it was found. */
const elementChanged = new Set(['stale element reference', 'element click intercepted', 'element not interactable']);

/** A browser with one tab, and the steps that a user of the demo takes. Each step waits until it is possible. */
export class Browser {
  constructor(session, home) {
    this.session = session;
    /** The folder with the profile and the downloads. Pass it to the next browser to continue with them. */
    this.home = home;
  }

  get version() {
    return this.session.capabilities.browserVersion;
  }

  close() {
    return this.session.close();
  }

  goto(url) {
    return this.session.command('POST', '/url', { url });
  }

  reload() {
    return this.session.command('POST', '/refresh');
  }

  /** Closes the tab, and continues in an empty one. */
  async closePage() {
    const { handle } = await this.session.command('POST', '/window/new', { type: 'tab' });
    await this.session.command('DELETE', '/window');
    await this.session.command('POST', '/window', { handle });
  }

  evaluate(f, ...args) {
    return this.session.evaluate(f, ...args);
  }

  /** Waits until a function returns a true value in the page, and returns that. */
  async waitFor(f, ...args) {
    try {
      return await until(`${f} with ${JSON.stringify(args)}`, () => this.evaluate(f, ...args));
    } catch (err) {
      const text = await this.evaluate(() => document.body.innerText.slice(-2000)).catch(String);
      throw new Error(`${err.message}\nThe page shows:\n${text}\nThe browser printed:\n${this.session.output}`, { cause: err });
    }
  }

  /** Waits for a visible, enabled element that matches a selector and, if one is given, has that text or label. */
  find(selector, name = null) {
    return this.waitFor((css, wanted) => [...document.querySelectorAll(css)].find((element) => {
      const named = wanted === null || [element.textContent.trim(), element.getAttribute('aria-label')].includes(wanted);
      return named && !element.disabled && element.getClientRects().length > 0;
    }), selector, name);
  }

  async #act(selector, name, command, parameters) {
    await until(`${name ?? selector} to accept a ${command} command`, async () => {
      try {
        await this.session.elementCommand(await this.find(selector, name), command, parameters);
        return true;
      } catch (err) {
        if (!elementChanged.has(err.code)) throw err;
        return false;
      }
    });
  }

  /** Clicks the button or link with this text or label. */
  click(name) {
    return this.#act('button, a', name, 'click');
  }

  /** Clicks the element that matches a selector. */
  clickOn(selector) {
    return this.#act(selector, null, 'click');
  }

  /** Types at the end of a field. */
  type(selector, text) {
    return this.#act(selector, null, 'value', { text });
  }

  /** Sends a file in the open chat. Its input is hidden. */
  async pick(path) {
    await this.session.elementCommand(await this.waitFor(() => document.querySelector('#pick')), 'value', { text: path });
  }

  /** Waits until the page shows a text. */
  sees(text) {
    return this.waitFor((wanted) => document.body.innerText.includes(wanted), text);
  }

  /** Waits until the browser has saved a download of that size, and returns its path. */
  downloaded(name, size) {
    const folder = join(this.home, 'downloads');
    const path = join(folder, name);
    return until(`the download of ${name}`, () => {
      const unfinished = readdirSync(folder).some((file) => /\.(part|wkdownload)$/.test(file));
      return !unfinished && existsSync(path) && statSync(path).size === size && path;
    });
  }

  /** Waits until the demo is connected to its relay. */
  connected() {
    return this.waitFor(() => document.querySelector('#link')?.dataset.link === 'connected');
  }

  /** Chooses a page of the demo, and waits until it is shown. */
  go(name) {
    return this.evaluate((hash) => location.hash === hash || new Promise((resolve) => {
      addEventListener('hashchange', () => resolve(true), { once: true }); // which the demo hears first
      location.hash = hash;
    }), `#/${name}`);
  }

  /** Returns the key of the demo's user. */
  async key() {
    await this.go('me');
    return this.waitFor(() => document.querySelector('#my-key')?.textContent);
  }

  /** Opens an invitation link, and asks to join. */
  async join(link, name) {
    await this.goto(link);
    await this.type('#join-as', name);
    await this.click('Join');
  }

  async say(text) {
    await this.type('#say', text);
    await this.click('Send');
  }

  /** Waits until the demo has stored a push subscription to so many logs, which it does once the relay has it. */
  subscribed(key, logs) {
    return this.waitFor((name, count) => new Promise((resolve) => {
      indexedDB.open('sotto').addEventListener('success', ({ target: { result: database } }) => {
        const request = database.transaction('values').objectStore('values').get(name);
        request.addEventListener('success', () => resolve(request.result?.logs.length === count));
        database.close();
      });
    }), `push/${key}`, logs);
  }
}

class Firefox extends Browser {
  /** Calls a function with the privileges of Firefox's own interface. */
  async evaluateInChrome(f, ...args) {
    await this.session.command('POST', '/moz/context', { context: 'chrome' });
    try {
      return await this.evaluate(f, ...args);
    } finally {
      await this.session.command('POST', '/moz/context', { context: 'content' });
    }
  }

  /** Returns the title and the text of each notification on the screen. Firefox shows one for about 20 s. */
  notifications() {
    return this.evaluateInChrome(() => [...Services.wm.getEnumerator('alert:alert')].map(({ document }) => [
      document.getElementById('alertTitleLabel')?.value,
      document.getElementById('alertTextLabel')?.textContent,
    ]));
  }

  /** Waits until a notification is on the screen. */
  async notified(title, text) {
    const seen = new Set();
    const wanted = JSON.stringify([title, text]);
    try {
      await until(`the notification ${wanted}`, async () => {
        for (const notification of await this.notifications()) seen.add(JSON.stringify(notification));
        return seen.has(wanted);
      });
    } catch (err) {
      const shown = [...seen].join(' ');
      throw new Error(`${err.message}\nFirefox showed: ${shown}\nIt printed:\n${this.session.output}`, { cause: err });
    }
  }
}

function foldersIn(home) {
  const folders = { profile: join(home, 'profile'), downloads: join(home, 'downloads') };
  for (const folder of Object.values(folders)) mkdirSync(folder, { recursive: true });
  return folders;
}

/** Returns the preferences with which Firefox uses a push service of pushservice.mjs, and lets every page notify. */
function pushPreferences(service) {
  return {
    'dom.push.connection.enabled': true,
    'dom.push.serverURL': `ws://${service.host}/`,
    'dom.push.testing.allowInsecureServerURL': true,
    'dom.push.retryBaseInterval': 200,
    'permissions.default.desktop-notification': 1,
    'alerts.useSystemBackend': false, // there is no desktop to show them
  };
}

/** Starts Firefox. With a `pushService`, its pages can subscribe there. `prefs` are those of about:config. */
export async function openFirefox({ home = scratch(), isPrivate = false, pushService, prefs } = {}) {
  const { profile, downloads } = foldersIn(home);
  const port = await freePort();
  const options = {
    args: ['--profile', profile],
    prefs: {
      'browser.download.dir': downloads,
      'browser.download.folderList': 2,
      'browser.download.alwaysOpenPanel': false,
      'browser.privatebrowsing.autostart': isPrivate,
      'devtools.console.stdout.content': true,
      'network.manage-offline-status': false, // with only loopback, Firefox would consider itself offline
      ...(pushService && pushPreferences(pushService)),
      ...prefs,
    },
  };
  const session = await Session.start({
    program: 'geckodriver',
    args: ['--port', String(port), '--websocket-port', '0', '--allow-system-access'],
    env: { HOME: home },
    port,
    capabilities: { 'moz:firefoxOptions': options },
  });
  return new Firefox(session, home);
}

/** Starts WebKitGTK, which has Safari's engine, but other cryptography and no push. */
export async function openWebKit({ home = scratch(), isPrivate = false } = {}) {
  const { profile, downloads } = foldersIn(home);
  const port = await freePort();
  const options = {
    binary: fileURLToPath(new URL('webkit.py', import.meta.url)),
    args: ['--downloads', downloads, ...(isPrivate ? [] : ['--profile', profile])],
  };
  const session = await Session.start({
    program: 'WebKitWebDriver',
    args: [`--port=${port}`, '--host=127.0.0.1'],
    env: { HOME: home, WEBKIT_DISABLE_COMPOSITING_MODE: '1', NO_AT_BRIDGE: '1' },
    port,
    capabilities: { 'webkitgtk:browserOptions': options },
  });
  return new Browser(session, home);
}

/** The function that starts each engine, by name. */
export const engines = { Firefox: openFirefox, WebKit: openWebKit };

/** Returns a function that runs the program's commands as a new user of a relay, and resolves to their output. */
export function commandLine(relay) {
  const home = scratch();
  const env = { PATH: process.env.PATH, HOME: home, XDG_CONFIG_HOME: home, SOTTO_RELAY: `ws://127.0.0.1:${relay.port}` };
  return async (...args) => {
    const running = promisify(execFile)(relay.program, args, { env, timeout: 120_000 });
    running.child.stdin.end();
    return (await running).stdout;
  };
}
