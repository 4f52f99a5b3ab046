export type { PushHint, PushMessage } from './open.js';
export { disablePush, enablePush, notify, onNotificationClick, type PushState, pushState, resumePush, updatePush } from './page.js';
export type { PushLog, PushOptions } from './choice.js';
export { handlePush, type HandlePushOptions, type PushNotification } from './worker.js';
