export { type ProviderEvents, type ProviderOptions, SottoProvider } from './provider.js';
