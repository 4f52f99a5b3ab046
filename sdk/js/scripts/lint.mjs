// Lints the SDK and the demo, except for generated files and those in lint-exempt.txt.

import { spawnSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

process.chdir(fileURLToPath(new URL('../../..', import.meta.url)));

const exempt = new Set(readFileSync('sdk/js/lint-exempt.txt', 'utf8').split('\n'));

function sources(dir) {
  return readdirSync(dir, { withFileTypes: true }).flatMap((entry) => {
    const path = `${dir}/${entry.name}`;
    if (entry.isDirectory()) return ['node_modules', 'dist', 'build'].includes(entry.name) ? [] : sources(path);
    return /\.[cm]?[jt]sx?$/.test(path) && !exempt.has(path) ? [path] : [];
  });
}

const args = ['--config', 'sdk/js/.oxlintrc.json', '--deny-warnings', ...sources('sdk/js'), ...sources('demo')];
process.exitCode = spawnSync(process.execPath, ['sdk/js/node_modules/oxlint/bin/oxlint', ...args], { stdio: 'inherit' }).status ?? 1;
