// The SDK as one file, from the working tree or from the Git history.

import { execFileSync } from 'node:child_process';
import { existsSync, symlinkSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { build } from 'esbuild';
import type * as chat from '../src/chat/index.js';
import type * as devices from '../src/devices/index.js';
import type * as files from '../src/files/index.js';
import type * as history from '../src/history/index.js';
import type * as sdk from '../src/index.js';
import type * as links from '../src/links/index.js';
import type * as node from '../src/node/index.js';
import type * as push from '../src/push/index.js';
import type * as service from '../src/service/index.js';
import type * as yjs from '../src/yjs/index.js';
import { scratch } from './relay.js';
import { root } from './vectors.js';

const cwd = fileURLToPath(root);
const nodePaths = [join(cwd, 'sdk/js/node_modules')];

/** Returns the directory with the SDK's sources, of a commit or of the working tree. */
function sources(commit?: string): string {
  const dir = commit === undefined ? cwd : scratch();
  if (commit !== undefined) {
    execFileSync('tar', ['-x', '-C', dir], { input: execFileSync('git', ['archive', commit, 'sdk/js/src'], { cwd, maxBuffer: 16 << 20 }) });
  }
  return join(dir, 'sdk/js/src');
}

/** Returns the SDK as a script that defines the global `sotto`. Without a commit, it bundles the working tree. */
export async function bundleSDK(commit?: string): Promise<string> {
  const { outputFiles } = await build({
    entryPoints: [join(sources(commit), 'index.ts')], bundle: true, format: 'iife', globalName: 'sotto', write: false, nodePaths,
  });
  return outputFiles[0]!.text;
}

export type FullSDK = typeof sdk & typeof chat & typeof devices & typeof files & typeof history & typeof links & typeof node
  & typeof push & typeof service & typeof yjs;

/**
 * Imports a bundle of the SDK for a platform, with as many of these entry points as the commit has. For example, b8e068f6 lacks
 * chat and devices. The bundle uses the same copy of Yjs as the tests.
 */
export async function loadFullSDK(commit?: string, platform: 'browser' | 'node' = 'browser'): Promise<FullSDK> {
  const outfile = join(scratch(), 'sdk.mjs');
  const resolveDir = sources(commit);
  const dirs = ['.', './chat', './devices', './files', './history', './links', './node', './push', './service', './yjs'];
  const contents = dirs.filter((dir) => existsSync(join(resolveDir, dir))).map((dir) => `export * from '${dir}/index.ts';`);
  await build({
    stdin: { contents: contents.join('\n'), resolveDir },
    bundle: true, format: 'esm', platform, external: ['node:*', 'yjs'], outfile, nodePaths,
  });
  symlinkSync(nodePaths[0]!, join(dirname(outfile), 'node_modules'));
  return import(pathToFileURL(outfile).href);
}
