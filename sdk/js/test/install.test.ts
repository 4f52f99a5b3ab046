// Installs the package into empty projects. It needs git, and npm's cache or registry.

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { cpSync, existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import { build } from 'esbuild';
import { scratch, startRelay } from './relay.js';

interface Manifest {
  name: string;
  exports: Record<string, string | { types: string }>;
  devDependencies: Record<string, string>;
  [field: string]: unknown;
}

const root = fileURLToPath(new URL('../../../..', import.meta.url));
const sdk = join(root, 'sdk/js');
const manifestIn = (dir: string): Manifest => JSON.parse(readFileSync(join(dir, 'package.json'), 'utf8')) as Manifest;

/** Runs a command without the settings that an enclosing npm script or git hook passes down. */
async function run(cwd: string, command: string, ...args: string[]): Promise<string> {
  const inherited = Object.entries(process.env).filter(([name]) => !/^(npm_config_local_prefix|GIT_(DIR|INDEX_FILE|WORK_TREE))$/.test(name));
  const path = process.env.PATH?.split(':').filter((dir) => !dir.includes('node_modules/.bin')).join(':');
  const env = { ...Object.fromEntries(inherited), PATH: path, npm_config_prefer_offline: 'true', npm_config_audit: 'false' };
  return (await promisify(execFile)(command, args, { cwd, env, timeout: 240_000 })).stdout;
}

/** `docs` is the path of the SDK's reference pages in the installed package. */
async function checkInstall(source: string, docs: string): Promise<void> {
  const project = scratch();
  writeFileSync(join(project, 'package.json'), '{}');
  await run(project, 'npm', 'install', source);
  assert.ok(!existsSync(join(project, 'node_modules/yjs')), 'yjs is optional');
  const { name, exports, devDependencies } = manifestIn(sdk);
  await run(project, 'npm', 'install', ...['yjs', 'y-protocols'].map((peer) => `${peer}@${devDependencies[peer]}`));
  const installed = join(project, 'node_modules', name);
  assert.deepEqual(new Set(readdirSync(installed)), new Set(['LICENSE', 'README.md', 'dist', 'package.json', docs.split('/')[0]]));
  for (const page of ['../README.md', ...readdirSync(join(sdk, 'docs'))]) {
    assert.equal(readFileSync(join(installed, docs, page), 'utf8'), readFileSync(join(sdk, 'docs', page), 'utf8'));
  }

  let program = `import { Identity } from '${name}'; await Identity.generate();`;
  const expected: string[] = [];
  for (const [entry, target] of Object.entries(exports)) {
    if (typeof target === 'string') continue;
    assert.ok(existsSync(join(installed, target.types)), target.types);
    program += `console.log(Object.keys(await import('${name}${entry.slice(1)}')).join());`;
    expected.push(Object.keys((await import(`../src/${entry}/index.js`)) as object).join());
  }
  assert.deepEqual((await run(project, process.execPath, '--input-type=module', '-e', program)).trim().split('\n'), expected);
  await checkRequire(project);
}

/** Checks the types of a CommonJS program that shares a document, and runs it as it is and as a bundle. */
async function checkRequire(project: string): Promise<void> {
  cpSync(join(sdk, 'test/testdata/commonjs/main.cts'), join(project, 'main.cts'));
  await run(project, join(sdk, 'node_modules/.bin/tsc'), '--strict', '--module', 'nodenext', '--target', 'es2022', 'main.cts');
  const { metafile } = await build({
    absWorkingDir: project, entryPoints: ['main.cjs'], bundle: true, platform: 'node', outfile: 'bundle.cjs', metafile: true,
  });
  assert.deepEqual(Object.keys(metafile.inputs).filter((path) => /yjs\.cjs|yjs-cjs/.test(path)), [], 'a bundler takes the ES modules');
  const relay = await startRelay(['--log-level', 'error']);
  try {
    for (const file of ['main.cjs', 'bundle.cjs']) {
      const program = `require('./${file}').main('${relay.url}', require(${JSON.stringify(join(sdk, 'node_modules/ws'))}))`;
      assert.deepEqual(JSON.parse(await run(project, process.execPath, '-e', program)), {
        texts: ['from Bob', 'from Ann'], cursors: ['Bob', 'Ann'], sameAwareness: true, sameError: true,
      }, file);
    }
  } finally {
    await relay.stop();
  }
}

test('the package at the root of the repository matches the SDK', () => {
  const [outer, inner] = [manifestIn(root), manifestIn(sdk)];
  for (const field of ['name', 'version', 'license', 'type', 'sideEffects', 'engines', 'exports', 'dependencies', 'peerDependencies', 'peerDependenciesMeta']) {
    assert.deepEqual(outer[field], inner[field], field);
  }
  for (const [name, version] of Object.entries(outer.devDependencies)) assert.equal(version, inner.devDependencies[name], name);
});

test('it installs from a packed tarball', async () => {
  const dir = scratch();
  await run(sdk, 'npm', 'pack', '--pack-destination', dir);
  await checkInstall(join(dir, readdirSync(dir)[0]!), 'docs');
});

test('it installs from a git URL', async () => {
  // A new repository, so that uncommitted changes are tested too.
  const repository = scratch();
  const filter = (path: string): boolean => !['node_modules', 'dist', 'build'].includes(basename(path));
  for (const name of ['.gitignore', 'LICENSE', 'README.md', 'go.mod', 'package.json', 'sdk']) {
    cpSync(join(root, name), join(repository, name), { recursive: true, filter });
  }
  await run(repository, 'git', 'init');
  await run(repository, 'git', 'add', '.');
  await run(repository, 'git', '-c', 'user.name=test', '-c', 'user.email=test@example.com', '-c', 'commit.gpgsign=false', 'commit', '-m', 'test');
  // npm always takes the README at the root, which links to that of the SDK.
  await checkInstall(`git+${pathToFileURL(repository).href}`, 'sdk/js/docs');
});
