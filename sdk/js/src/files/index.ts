export { typedByContent } from '../photos/format.js';
export { preparePhoto } from '../photos/prepare.js';
export { Spool } from '../spool/spool.js';
export { openFile, type OpenFileOptions, type StoredFile } from './open.js';
export type { FileContent } from './plaintext.js';
export { erasePublicFile, openPublicFile } from './public.js';
export { putFile, type PutFileOptions } from './put.js';
export { type FileRef, parseRef } from './ref.js';
export { eraseFile } from './remote.js';
