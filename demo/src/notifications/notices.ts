// What notifications say, whether the service worker or a hidden page shows them.

import type { Key } from '../../../sdk/js/src/index.js';
import type { PushNotification } from '../../../sdk/js/src/push/index.js';
import type { GroupRecord } from '../groups/grouprecord.js';
import { apartFromUser, type Circle, type Person, withAlikeNames } from '../people/names.js';
import { cutName, shortKey } from '../util/text.js';

/** A chat has one notification, which the next replaces. */
function notice(url: string, title: string, body: string): PushNotification {
  return { url, title, body: body.slice(0, 500), tag: url, icon: 'icon-192.png', ...{ renotify: true } };
}

export function contactNotice(person: Person, text: string): PushNotification {
  return notice(`#/chats/${person.key}`, person.label, text);
}

/** Any member can give a group a title, so it must not pass for the name of a contact. */
function titleOf(record: GroupRecord | undefined): string {
  return record?.title ? `Group: ${record.title}` : 'Unnamed group';
}

export function groupNotice(
  id: string, record: GroupRecord, from: Key, text: string, contacts: Circle['contacts'],
): PushNotification {
  const name = apartFromUser(record.names[from] ?? '', ''); // the user's own name is among the record's
  const named = contacts.filter((c) => c.name !== '').map((c): [Key, string] => [c.key, c.name]);
  const needsKey = name === '' || withAlikeNames([...Object.entries(record.names), ...named]).has(from);
  const who = needsKey ? `${name} ${shortKey(from)}`.trim() : name;
  return notice(`#/groups/${id}`, titleOf(record), `${who}: ${text}`);
}

export function requestNotice(id: string, record: GroupRecord | undefined, name: string): PushNotification {
  const shown = notice(`#/groups/${id}/members`, titleOf(record), `${cutName(name) || 'Somebody'} asks to join.`);
  // Even a link that has ended causes a push, and browsers require a notification for each.
  return record?.hidden && record.muted ? { ...shown, silent: true } : shown;
}

/**
 * It has its own tag, so that it replaces neither an unread message nor a request that waits. If its push stands for several
 * letters, the others may be requests that only the page can answer, and the next newcomer's notification must not hide that.
 */
export function joinNotice(id: string, record: GroupRecord | undefined, name: string, isOneOfSeveral: boolean): PushNotification {
  const url = `#/groups/${id}`;
  const text = `${cutName(name) || 'Somebody'} has joined.`;
  if (isOneOfSeveral) return notice(`${url}/members`, titleOf(record), `${text} Tap to let in any others who wait.`);
  return { ...notice(url, titleOf(record), text), tag: `${url}/joined` };
}
