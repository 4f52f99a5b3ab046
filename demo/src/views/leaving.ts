// The questions before the user leaves a group. An owner can also step back, and leave it to its admins.

import type { App } from '../app.js';
import { announce, h } from '../util/dom.js';
import type { GroupChat } from '../groups/groupchat.js';
import { choose } from './choice.js';

const stepBack = 'Leave it to the admins';
const end = 'End it for everybody';

/** Asks the user, and resolves to whether the group is gone from the list. */
export async function leaveGroup(app: App, chat: GroupChat): Promise<boolean> {
  if (app.groups.canHide(chat) && !app.groups.isHidden(chat)) {
    const answer = await offerSteppingBack(app, chat);
    if (answer === undefined) return false;
    if (answer === stepBack) {
      await app.invites.revokeAll(chat);
      await app.groups.hide(chat, true);
      announce(`${chat.title} is hidden`);
      return true;
    }
  }
  if (!confirm(lastQuestion(app, chat))) return false;
  await app.groups.leave(chat);
  announce(`You have left ${chat.title}`);
  return true;
}

async function offerSteppingBack(app: App, chat: GroupChat): Promise<string | undefined> {
  const links = await app.invites.liveLinks(chat);
  return choose(`Leave “${chat.title}” to its admins?`, [
    h('p', {}, 'The group goes on. It is muted and hidden on your devices.'),
    h('p', {}, 'You stay a member, and are still the only one who can change admins.'),
    links.length > 0 &&
      h('p', {}, 'Your invitation links end, and anybody who waits for your approval needs a new link from an admin.'),
    h('p', { class: 'muted' }, 'To come back, open “Hidden groups” below your chats.'),
  ], [stepBack, end]);
}

function lastQuestion(app: App, chat: GroupChat): string {
  if (chat.record.removed) return 'Delete the group’s messages and note from your devices?';
  if (chat.owner !== app.key) return 'Leave this group, and delete its messages and note from your devices?';
  const hasOthers = chat.members.length !== 1;
  return [
    'You own this group, so leaving ends it for everybody.',
    'Its messages, files and note are erased from the relay and your devices.',
    hasOthers && 'Members keep only what their devices already have. Anybody who is offline never gets the last messages.',
    hasOthers && !app.groups.canHide(chat) && 'To keep it going, cancel and make somebody an admin under “Members” first.',
    'End the group?',
  ].filter(Boolean).join('\n\n');
}
