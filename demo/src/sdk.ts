// The part of the SDK that examples/browsercall loads, so that it runs without a bundler. It is
// built as dist/sdk.js and shares its chunks with the demo. It is not a stable interface.

export { CallError, Channels } from '../../sdk/js/src/channel/index.js';
export { Client, Identity } from '../../sdk/js/src/index.js';
