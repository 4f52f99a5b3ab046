export { type Chat, type ChatOptions, openChat } from './chat.js';
export type { Deletion } from './delete.js';
export { chatLog, parseItem } from './item.js';
export { type ChatFile, encodeMessage, type Message, messagesOf } from './message.js';
export type { ChatPage } from './page.js';
export { type Title, titleAfter } from './title.js';
export { findToken, hideToken } from './token.js';
export type { Update } from './update.js';
