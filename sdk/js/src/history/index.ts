export { type Log, type LogOptions, openLog } from './log.js';
export type { Entry } from './reader.js';
