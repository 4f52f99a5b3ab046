// The entry point for the API that needs Node.js. Other entry points reach this directory only through src/package.json.

export { FileStorage } from './filestorage.js';
