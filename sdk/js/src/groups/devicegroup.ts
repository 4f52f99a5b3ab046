// The groups without members in which an identity keeps its device logs (spec records.md, "Device logs").

import { hex, random } from '../util/bytes.js';
import type { Key } from '../crypto/identity.js';
import type { GroupName } from './name.js';

/** The first half of such a group's id: "devices1" in hex. */
const idPrefix = '6465766963657331';

/** The start of the names of the stored cursors. The group's name and the log's follow. */
export const deviceCursorPrefix = 'devicecursor/';

export function newDeviceGroupID(): string {
  return idPrefix + hex(random(8));
}

/** Applications do not see these among their groups. */
export function isDeviceGroup({ owner, id }: GroupName, self: Key): boolean {
  return owner === self && id.startsWith(idPrefix);
}
