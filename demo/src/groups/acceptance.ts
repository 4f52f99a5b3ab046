// How many groups and requests the page takes. The page and the service worker have the same limits.

import type { Key } from '../../../sdk/js/src/index.js';

export const mostGroups = { all: 50, requests: 8, requestsOfOneStranger: 2 };

/**
 * Reports whether a stranger's invitation can be shown, given the owner of each open request. A restored identity may get all
 * of its groups as requests, if its record does not list them.
 */
export function hasRoomForRequest(owner: Key, open: Key[], isRestoring: boolean): boolean {
  if (isRestoring) return open.length < mostGroups.all;
  return open.length < mostGroups.requests && open.filter((key) => key === owner).length < mostGroups.requestsOfOneStranger;
}
