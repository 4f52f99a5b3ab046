// Channels: live, forward-secret connections and calls between keys (docs/spec/channel.md).

export type { CallContext, Handler } from './callee.js';
export { CallError, type CallOutcome } from './callerror.js';
export type { Channel } from './channel.js';
export { type CallOptions, Channels, type ChannelsOptions } from './channels.js';
export { type Allow, allow, allowAll, type Listener } from './listener.js';
