// The service worker: it serves the page's own files while the relay does not, and shows pushes.

import { chatLog, parseItem, titleAfter } from '../../sdk/js/src/chat/index.js';
import { IndexedDBStorage, type Key, loadIdentity } from '../../sdk/js/src/index.js';
import {
  admitNewcomers, connectWhenNeeded, handlePush, type PushHint, type PushMessage, type PushNotification,
} from '../../sdk/js/src/push/index.js';
import { mostGroups } from './groups/acceptance.js';
import type { Contact } from './direct/book.js';
import { decodeItem } from './devices/copyformat.js';
import { type GroupRecord, isGroupRecord, knownTitleOf, newRecord } from './groups/grouprecord.js';
import { type Person, personOf } from './people/names.js';
import { summaryOf } from './direct/letters.js';
import { contactNotice, groupNotice, joinNotice, requestNotice } from './notifications/notices.js';
import { loadRelayURLs, relayBeside } from './relays.js';
import { cutName } from './util/text.js';
import { Tokens } from './tokens.js';

/** The build defines it. A new digest makes this a new worker, which browsers install by themselves. */
declare const release: { digest: string; files: string[] };

/** What is used of a worker's globals, whose types cannot be loaded beside those of a page. */
declare const self: {
  registration: ServiceWorkerRegistration;
  skipWaiting(): Promise<void>;
  addEventListener(type: string, listener: (e: { request: Request; waitUntil(p: Promise<unknown>): void; respondWith(p: Promise<Response>): void }) => void): void;
};

const { scope } = self.registration;
const cacheName = `${scope} ${release.digest}`;
const relayList = new URL('relays.json', scope).href;
const own = [relayList, ...release.files.map((name) => new URL(name, scope).href)];

/** How long the network has before the stored copy is used, in ms. */
const patience = 3000;

self.addEventListener('install', (e) => e.waitUntil(caches.open(cacheName).then(async (cache) => {
  await Promise.all([cache.addAll(own.slice(1)), cache.add(relayList).catch(() => undefined)]); // a plain web server has no such list
  await self.skipWaiting();
})));

self.addEventListener('activate', (e) => e.waitUntil(caches.keys().then((names) =>
  Promise.all(names.filter((name) => name.startsWith(`${scope} `) && name !== cacheName).map((name) => caches.delete(name))))));

self.addEventListener('fetch', (e) => {
  const url = e.request.url.replace(/[?#].*/, '').replace(/\/$/, '/index.html');
  if (e.request.method === 'GET' && own.includes(url)) e.respondWith(respond(e.request, url));
});

/** The network comes first, so a new release applies at once. */
async function respond(request: Request, url: string): Promise<Response> {
  const fresh = fetch(request);
  const answer = await Promise.race([fresh.catch(() => undefined), new Promise<undefined>((resolve) => setTimeout(resolve, patience))]);
  // A page of the stored release may ask for a chunk that the relay no longer has.
  if (answer === undefined || answer.status >= 500 || (answer.status === 404 && request.mode !== 'navigate')) return (await caches.match(url, { cacheName })) ?? fresh;
  if (url === relayList && answer.ok && (await caches.has(cacheName))) await (await caches.open(cacheName)).put(url, answer.clone());
  return answer;
}

const storage = new IndexedDBStorage();

async function read<T>(what: 'contact' | 'group', id: string): Promise<T | undefined> {
  return (await storage.get(`demo/${what}/${(await loadIdentity(storage))!.key}/${id}`)) as T | undefined;
}

async function readAll(what: 'contact' | 'group' | 'name'): Promise<unknown[]> {
  const { key } = (await loadIdentity(storage))!;
  return (await storage.list(`demo/${what}/${key}/`)).map(([, value]) => value);
}

async function readContacts(): Promise<Contact[]> {
  return ((await readAll('contact')) as Contact[]).filter((c) => typeof c?.key === 'string' && typeof c.name === 'string');
}

async function readPerson(key: Key): Promise<Person> {
  const [identity, contacts, [ownName = '']] = await Promise.all([loadIdentity(storage), readContacts(), readAll('name')]);
  const isContact = contacts.some((c) => c.key === key && c.known);
  const groups = isContact ? [] : (await readAll('group')).filter(isGroupRecord).toSorted((a, b) => b.last - a.last);
  return personOf(key, { self: identity!.key, ownName: String(ownName), contacts, groups });
}

async function fromContact(key: Key, text: string): Promise<PushNotification> {
  return contactNotice(await readPerson(key), text);
}

/** Describes the copy of a letter that another device has taken. */
async function fromOtherDevice(data: Uint8Array): Promise<PushNotification> {
  const item = decodeItem(data);
  return item?.type === 'message' ? fromContact(item.chat, summaryOf(item.message.text)) : { url: '#/chats' };
}

async function describe(m: PushMessage): Promise<PushNotification> {
  if (m.kind === 'letter') return fromContact(m.from, summaryOf(m.text ?? m.letter.name ?? 'New message'));
  if (m.kind === 'file') return fromContact(m.from, m.name);
  if (m.kind === 'invitation') return { title: 'You are invited to a group', url: '#/groups' };
  if (m.kind === 'joinRefusal') return { title: 'Your request to join a group was refused', url: '#/groups' };
  if (m.kind === 'entry' && m.log !== chatLog) return fromOtherDevice(m.items[0]!);
  const record = (await read<GroupRecord>('group', m.group)) ?? newRecord(''); // the page may not have seen the group yet
  if (m.kind === 'joinRequest' && m.admitted) return joinNotice(m.group, record, m.name, m.count > 1);
  if (m.kind === 'joinRequest') return requestNotice(m.group, record, m.name);
  const fields = parseItem(new TextDecoder().decode(m.items.at(-1)));
  const { name, text } = fields;
  if (typeof name === 'string') record.names[m.from] = cutName(name);
  const isByOwner = m.group.startsWith(m.from);
  record.title = cutName(titleAfter(knownTitleOf(record), fields, isByOwner).text);
  return groupNotice(m.group, record, m.from, typeof text === 'string' ? text : 'is in the group', await readContacts());
}

/** Describes a push that cannot be opened, such as a photo's. Its origin is only the relay's word. */
async function guess({ claimedGroup, claimedFrom }: PushHint): Promise<PushNotification> {
  const icon = 'icon-192.png';
  if (claimedGroup) {
    const title = (await read<GroupRecord>('group', claimedGroup))?.title;
    return { icon, url: `#/groups/${claimedGroup}`, body: title ? `Probably in “${title}”` : '' };
  }
  if (claimedFrom === (await loadIdentity(storage))!.key) return { icon, url: '#/chats' }; // the copy of a long letter
  const person = claimedFrom ? await readPerson(claimedFrom) : undefined;
  return {
    icon, url: `#/chats/${claimedFrom ?? ''}`, body: person?.known || person?.group ? `Probably from ${person.label}` : '',
  };
}

/** A stranger's group stays silent until the user has accepted it in the page. */
async function acceptGroup(owner: Key, id: string, inviter: Key, subscribed: string[]): Promise<boolean> {
  const { key: user } = (await loadIdentity(storage))!;
  const known = await read<GroupRecord>('group', `${owner}/${id}`);
  if (known !== undefined && !known.removed) return true;
  if (subscribed.length >= mostGroups.all) return false;
  const contacts = await Promise.all([owner, inviter].map((key) => read<Contact>('contact', key)));
  return owner === user || contacts.some((contact) => contact?.known);
}

const withCount = (notice: PushNotification, count: number): PushNotification =>
  (count > 1 ? { ...notice, body: `${notice.body ?? ''}\n(the latest of ${count} messages)`.trim() } : notice);

handlePush({
  storage,
  acceptUnsealed: true, // only signed letters, as users of MERK-BREP send them
  show: async (m) => withCount(await describe(m), m.count),
  fallback: async (hint) => withCount(await guess(hint), hint.count),
  connect: connectWhenNeeded({
    url: async () => (await loadRelayURLs(relayBeside(scope))).map((url) => ({ url })),
    token: (relay) => new Tokens(storage).get(relay),
    shareToken: true, // each relay gets only its own
    logs: async (group) => ((await read<GroupRecord>('group', group))?.muted ? [] : [chatLog]),
    acceptGroup,
    admit: admitNewcomers(),
    isLoud: ({ items }) => Boolean(parseItem(new TextDecoder().decode(items.at(-1))).text),
  }),
});
