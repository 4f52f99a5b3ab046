// Lints the SDK and the demo with their tests, except for generated files and those in
// lint-exempt.txt. No file is exempt from the check for import cycles. It also checks that the demo
// imports only the SDK's entry points.

import { spawnSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { posix } from 'node:path';
import { fileURLToPath } from 'node:url';

process.chdir(fileURLToPath(new URL('../../..', import.meta.url)));

const exempt = new Set(readFileSync('sdk/js/lint-exempt.txt', 'utf8').split('\n'));

function sources(dir) {
  return readdirSync(dir, { withFileTypes: true }).flatMap((entry) => {
    const path = `${dir}/${entry.name}`;
    if (entry.isDirectory()) return ['node_modules', 'dist', 'build'].includes(entry.name) ? [] : sources(path);
    return /\.[cm]?[jt]sx?$/.test(path) ? [path] : [];
  });
}

function passes(config, paths) {
  const args = ['sdk/js/node_modules/oxlint/bin/oxlint', '--config', `sdk/js/${config}`, '--deny-warnings', ...paths];
  return spawnSync(process.execPath, args, { stdio: 'inherit' }).status === 0;
}

function importsOnlyEntryPoints(paths) {
  const { exports } = JSON.parse(readFileSync('sdk/js/package.json', 'utf8'));
  const entryPoints = Object.keys(exports).map((name) => posix.join('sdk/js/src', name, 'index.js'));
  const faults = paths.flatMap((path) => [...readFileSync(path, 'utf8').matchAll(/\b(?:from|import)[\s(]*['"`](\.[^'"`]*)/g)]
    .map(([, specifier]) => posix.join(path, '..', specifier))
    .filter((target) => !target.startsWith('demo/src/') && !entryPoints.includes(target))
    .map((target) => `${path} imports ${target}, which is not among the exports of sdk/js/package.json`));
  for (const fault of faults) console.error(fault);
  return faults.length === 0;
}

const all = [...sources('sdk/js'), ...sources('demo')];
const results = [passes('.oxlintrc.json', all.filter((path) => !exempt.has(path))), passes('.oxlintrc.cycles.json', all)];
results.push(importsOnlyEntryPoints(sources('demo/src')));
process.exitCode = results.includes(false) ? 1 : 0;
