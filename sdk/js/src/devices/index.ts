export { followAttention } from './attention.js';
export { DeviceLog, type DeviceLogEntry } from './log.js';
export { SharedMap, type SharedMapEvents } from './map.js';
