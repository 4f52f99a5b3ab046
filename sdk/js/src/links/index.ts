export { type Link, parseLink } from './format.js';
export type { PendingJoin } from './joiner.js';
export { type LinkEvents, type LinkOptions, Links, type LinkStatus } from './links.js';
export { passOf } from './passes.js';
export { JoinError, type JoinRequest, type Refusal } from './rules.js';
