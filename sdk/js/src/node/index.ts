// The entry point for what needs Node.js. The others reach this directory only through src/package.json.

export { FileStorage } from './filestorage.js';
