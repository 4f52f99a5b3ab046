export type { PushEntry, PushHint, PushMessage } from './open.js';
export {
  disablePush, enablePush, notify, onNotificationClick, type PushState, pushState, resumePush, silenceOthers, updatePush,
} from './page.js';
export type { PushLog, PushOptions } from './choice.js';
export { admitNewcomers } from './admit.js';
export { type Admission, type ConnectOptions, connectWhenNeeded } from './connect.js';
export { handlePush, type HandlePushOptions, type PushNotification, type WorkerConnection } from './worker.js';
