// The entry point for what needs Node.js. No other entry point may import this directory.

export { FileStorage } from './filestorage.js';
