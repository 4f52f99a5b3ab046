import assert from 'node:assert/strict';
import { test } from 'node:test';

import { unsupported, whyUnavailable } from '../src/session/unsupported.js';

test("a relay's reason is bounded and escaped, and only its absence suggests an old relay", () => {
  const explain = (unavailable: unknown) => unsupported('no files', whyUnavailable({ unavailable }, 'files')).message;
  assert.ok(explain({ files: 'it is\n\x1b\x9b\u202e off' }).endsWith(String.raw`no files; it says "it is\n\u001b\u{9b}\u{202e} off"`));
  assert.ok(explain({ files: 'x'.repeat(1 << 20) }).endsWith(`no files; it says "${'x'.repeat(300)}..."`));
  for (const none of [undefined, null, 7, 'text', [], {}, { files: 7 }, { files: '' }]) {
    assert.match(explain(none), /no files; .*turned off.*newer version/);
  }
});
