// Shared documents (spec yjs.md). The provider has one Journal of unsaved edits, and a Session for each connect. A session's
// Replica is one reading of the logs, and is replaced when they must be checked again. Its Uploader and Compactor write.
// This folder is also compiled to CommonJS, because Yjs has a separate copy for require.

export { type ProviderEvents, type ProviderOptions, SottoProvider } from './provider.js';
