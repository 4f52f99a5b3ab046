// The page: which view is shown, and what stands around them.

import { App } from './app.js';
import { browserProblem } from './browser.js';
import { announce, button, byID, h, ignoreConfirmingEnter, unreadMark } from './util/dom.js';
import { icon } from './util/icons.js';
import { Notifier } from './notifications/notifier.js';
import { plainly } from './util/problems.js';
import { relayBeside } from './relays.js';
import { AccessForm } from './views/access.js';
import { showAlerts } from './views/alerts.js';
import { showOneBannerAtATime } from './views/banners.js';
import { ChatsView } from './views/chats.js';
import { showConnection } from './views/connection.js';
import { GamesView } from './views/games.js';
import { holdLink } from './views/join.js';
import { MeView } from './views/me.js';
import { MoreView } from './views/more.js';
import { NewView } from './views/new.js';
import { codeFragment } from './views/pairing.js';
import { problemView } from './views/problem.js';
import { RelayView } from './views/relay.js';
import { RoomsView } from './views/rooms.js';

/** A page of the application. */
export interface View {
  title: string;
  element: HTMLElement;
  /** What follows its name in the address. */
  show?(rest: string): void;
  /** Called when another page is shown. */
  hide?(): void;
}

const main = byID('main');

/** The entries of the navigation bar, and the routes that belong to each. */
const sections = [
  { name: 'chats', routes: ['chats', 'groups', 'new'] },
  { name: 'me', routes: ['me'] },
  { name: 'more', routes: ['more', 'rooms', 'games', 'relay'] },
] as const;

/** The links that carry a code, by the start of their fragment, and the route that takes it. */
const codeRoutes = { [codeFragment]: 'new', '#device=': 'me' };

/** The fragment of a link with a code, until its page has shown it. */
let codeLink: { route: string; rest: string } | undefined;

/** Takes a code or an invitation out of the address bar and the history at once, even in a tab that cannot use it yet. */
function hideSecret(): void {
  const { hash } = location;
  if (/^#join(=|%3D)/i.test(hash)) {
    history.replaceState(null, '', '#/groups');
    holdLink(hash);
  }
  for (const [fragment, route] of Object.entries(codeRoutes)) {
    if (!hash.startsWith(fragment)) continue;
    codeLink = { route, rest: hash.slice(1) };
    history.replaceState(null, '', `#/${route}`);
  }
}

async function start(): Promise<void> {
  hideSecret();
  addEventListener('hashchange', hideSecret);
  addEventListener('keydown', ignoreConfirmingEnter, { capture: true });
  byID('unstarted').remove();
  if (!isSecureContext) {
    return fail('Open this page over https:// or on localhost. Browsers offer their encryption functions only there.');
  }
  const problem = await browserProblem({ 'Web Locks': navigator.locks, IndexedDB: globalThis.indexedDB });
  if (problem !== undefined) return fail(problem);
  await alone(async (taken) => {
    const app = await App.open(relayBeside(location.href));
    await show(app);
    await taken;
    await app.close();
    location.reload(); // finds the lock taken, and leaves no control that could log in again
  });
}

/**
 * Runs f in one tab at a time, as a key is logged in once. What f is given is fulfilled
 * when another tab takes over. The other tabs wait, and one of them starts when this one closes.
 */
async function alone(f: (taken: Promise<void>) => Promise<void>): Promise<void> {
  const name = 'sotto-demo';
  const waiting = new AbortController();
  const takeOver = (): void => {
    waiting.abort();
    run({ steal: true }).catch(fail);
  };
  const run = async (how: LockOptions): Promise<void> => {
    let lost!: () => void;
    const taken = new Promise<void>((resolve) => (lost = resolve));
    let running: Promise<void> | undefined;
    try {
      await navigator.locks.request(name, how, (lock) => {
        if (lock === null) {
          byID('link').replaceChildren('not connected');
          main.replaceChildren(notice('sotto is open in another tab.', 'Use it here', takeOver));
          return run({ signal: waiting.signal });
        }
        return (running = f(taken));
      });
    } catch (err) {
      if ((err as Error).name !== 'AbortError') throw err;
      lost();
      await running;
    }
  };
  await run({ ifAvailable: true });
}

async function show(app: App): Promise<void> {
  const notifier = new Notifier(app);
  const chats = new ChatsView(app, notifier);
  const views: Record<string, View> = {
    chats, groups: chats, new: new NewView(app), me: new MeView(app, notifier),
    more: new MoreView(app), rooms: new RoomsView(app), games: new GamesView(app), relay: new RelayView(app),
  };
  const links = sections.map(({ name }) => h('a', { href: `#/${name}` }, icon(name), h('span', {}, views[name]!.title)));
  byID('pages').replaceChildren(...links.map((a) => h('li', {}, a)));
  let shown: View | undefined;
  let shownHash = '';
  const route = (): void => {
    const hash = location.hash.slice(1);
    if (hash === 'main') return main.focus();
    const [, asked = '', rest = ''] = /^\/([a-z]+)\/?(.*)$/.exec(hash) ?? (hash.startsWith('add=') ? ['', 'new', hash] : []);
    const name = Object.hasOwn(views, asked) ? asked : 'chats';
    const view = views[name]!;
    for (const [i, { routes }] of sections.entries()) links[i]!.ariaCurrent = routes.some((r) => r === name) ? 'page' : null;
    if (main.firstElementChild !== view.element) {
      main.replaceChildren(view.element);
      main.scrollTop = 0;
    }
    if (shown !== view) shown?.hide?.();
    view.show?.(codeLink?.route === name ? codeLink.rest : rest);
    codeLink = undefined;
    if (shown !== undefined && hash !== shownHash && !main.contains(document.activeElement)) main.focus({ preventScroll: true });
    shown = view;
    shownHash = hash;
    showUnread();
  };

  showOneBannerAtATime();
  showAlerts(app);
  byID('alerts').after(new AccessForm(app).element);
  showConnection(app, byID('link'), fail);
  const showUnread = (): void => {
    const total = countUnread(app);
    const title = `${total > 0 ? `(${total}) ` : ''}${shown?.title} · sotto`;
    if (document.title === title) return;
    document.title = title;
    links[0]!.querySelector('.unread')?.remove();
    links[0]!.append(unreadMark(total) || '');
  };
  app.watch({ talk: showUnread, groups: showUnread });
  if (['', '#/chats'].includes(location.hash)) {
    route();
    await nextFrame();
  }
  await app.finishOpening();
  if (app.book.unreadable.size + app.groups.unreadable.size > 0) {
    app.alert('storage', {
      text: 'Some chats cannot be opened. Tell the relay’s operator.',
      details: 'They are damaged or from a newer version of this page, and were left unchanged.',
    });
  }
  addEventListener('hashchange', route);
  route();
}

/** Resolves when the page has been drawn, or soon if it is hidden and therefore is not. */
function nextFrame(): Promise<void> {
  return new Promise((resolve) => {
    requestAnimationFrame(() => setTimeout(resolve));
    setTimeout(resolve, document.hidden ? 0 : 1000);
  });
}

/** Counts the unread messages of the chats that are not muted, and the requests that wait for an answer. */
function countUnread(app: App): number {
  const groups = app.groups.list();
  const chats = [...app.book.list(), ...groups.map(({ record }) => record)];
  const requests = groups.flatMap(({ id }) => app.invites.requestsFor(id)).length + app.requests.list().length;
  return chats.reduce((sum, c) => sum + (c.muted ? 0 : c.unread), requests);
}

function notice(text: string, label: string, click: () => void): HTMLElement {
  return h('div', { class: 'card notice' }, h('h1', {}, text), button(label, click, { class: 'primary' }));
}

function fail(err: unknown): void {
  const problem = plainly(err);
  byID('link').replaceChildren('not started');
  main.replaceChildren(h('div', { class: 'card notice' }, h('h1', {}, 'sotto cannot start'), problemView(problem),
    (err as { code?: string }).code === 'identity' && button('Start with a new address', () => void startOver().catch(fail))));
  announce(problem.text);
}

async function startOver(): Promise<void> {
  if (!confirm('Delete the unreadable identity? Its address and messages will be lost.')) return;
  await App.deleteIdentity();
  location.reload();
}

start().catch(fail);
