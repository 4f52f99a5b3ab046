export { type Chat, type ChatOptions, openChat } from './chat.js';
export { chatLog, parseItem } from './item.js';
export { type ChatFile, encodeMessage, type Message, messagesOf } from './message.js';
export { findToken, hideToken } from './token.js';
