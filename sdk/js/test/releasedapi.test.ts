// Compares the API with that of the latest release. tools/apicheck checks that the changelog covers the listed breaks.

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { root } from './vectors.js';

/** Returns the names that one of the compiler's errors is about, or its whole message if it is of another kind. */
function breaksIn(message: string): string[] {
  const removed = /has no exported member (?:named )?'(\w+)'/.exec(message);
  if (removed !== null) return [removed[1]!];
  const changed = /^Type '(".*")' does not satisfy the constraint 'never'/.exec(message);
  if (changed !== null) return changed[1]!.replaceAll('"', '').split(' | ');
  return [message];
}

/** Compiles released/api.d.ts, which the build of the tests does not check because it is a declaration file. */
function findBreaks(): string[] {
  const cwd = fileURLToPath(new URL('sdk/js', root));
  const tsc = spawnSync('node_modules/.bin/tsc', ['-p', 'test/released', '--pretty', 'false'], { cwd, encoding: 'utf8' });
  const errors = [...tsc.stdout.matchAll(/^.*error TS\d+: (.*)$/gm)];
  assert.ok(tsc.status === 0 || errors.length > 0, tsc.stderr);
  return errors.filter(([line]) => !line.startsWith('node_modules/')).flatMap(([, message]) => breaksIn(message!));
}

test('tools/breaks.txt lists exactly the breaks of the API', () => {
  const list = readFileSync(new URL('tools/breaks.txt', root), 'utf8');
  const listed = [...list.matchAll(/^[ \t]+(sdk: .*\S)/gm)].map(([, entry]) => entry!);
  const found = [...new Set(findBreaks())].map((name) => `sdk: ${name}`);
  const unlisted = found.filter((entry) => !listed.includes(entry));
  const stale = listed.filter((entry) => !found.includes(entry));
  assert.deepEqual({ unlisted, stale }, { unlisted: [], stale: [] });
});
