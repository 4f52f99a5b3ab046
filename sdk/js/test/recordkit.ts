// What the tests of an identity's records share.

import { fromUTF8, utf8 } from '../src/util/bytes.js';
import type { WebSocketClass } from '../src/index.js';
import { Type } from '../src/wire/frame.js';
import { filtered } from './groupsetup.js';

/** Returns a WebSocket class through which the relay seems to be of a release without records. */
export function withoutRecords(): WebSocketClass {
  return filtered((f, pass) => {
    pass(f.type === Type.response ? { ...f, payload: utf8(fromUTF8(f.payload)!.replace(',"records"', '')) } : f);
  });
}
