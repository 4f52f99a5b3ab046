export { type Log, type LogOptions, openLog, type Pending } from './log.js';
export type { Page } from './page.js';
export type { Entry } from './sequencer.js';
export type { AppendOptions } from './writer.js';
