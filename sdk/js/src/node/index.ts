// The entry point for what needs Node. No other entry point may import this directory.

export { FileStorage } from './filestorage.js';
