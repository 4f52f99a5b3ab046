// The entry point for what needs Node.js. The others reach this directory only through '#primitives'.

export { FileStorage } from './filestorage.js';
