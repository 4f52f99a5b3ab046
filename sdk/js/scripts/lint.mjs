// Lints the SDK and the demo with their tests, except for generated files and those in
// lint-exempt.txt. No file is exempt from the check for import cycles.

import { spawnSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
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

const all = [...sources('sdk/js'), ...sources('demo')];
const results = [passes('.oxlintrc.json', all.filter((path) => !exempt.has(path))), passes('.oxlintrc.cycles.json', all)];
process.exitCode = results.includes(false) ? 1 : 0;
