// The SDK as one file, from the working tree or from the Git history.

import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { build } from 'esbuild';
import type * as sdk from '../src/index.js';
import { scratch } from './relay.js';
import { root } from './vectors.js';

/** Returns the SDK as a module, or as a script that defines the global `sotto`. Without a commit, it is that of the working tree. */
export async function bundleSDK(format: 'esm' | 'iife', commit?: string): Promise<string> {
  const cwd = fileURLToPath(root);
  const dir = commit === undefined ? cwd : scratch();
  if (commit !== undefined) {
    execFileSync('tar', ['-x', '-C', dir], { input: execFileSync('git', ['archive', commit, 'sdk/js/src'], { cwd, maxBuffer: 16 << 20 }) });
  }
  const { outputFiles } = await build({
    entryPoints: [join(dir, 'sdk/js/src/index.ts')], bundle: true, format, globalName: 'sotto', write: false, nodePaths: [join(cwd, 'sdk/js/node_modules')],
  });
  return outputFiles[0]!.text;
}

/** Imports that module. */
export async function loadSDK(commit?: string): Promise<typeof sdk> {
  const file = join(scratch(), 'sdk.mjs');
  writeFileSync(file, await bundleSDK('esm', commit));
  return import(pathToFileURL(file).href);
}
