// Go programs from the Git history. They are kept under the same names as by internal/test/compat, so each is built once.

import { execFile } from 'node:child_process';
import { existsSync, renameSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { freePort, type Relay, scratch, startRelay } from './relay.js';
import { root } from './vectors.js';

/** The releases that releasedrecord.ts has recorded, the latest last. */
export const releases = ['b8e068f6', 'd6342203', 'fa4b8bfe', '0536fc56', '68a70bdd'];

export const releasesFrom = (first: string) => releases.slice(releases.indexOf(first));

const run = promisify(execFile);
const cwd = fileURLToPath(root);
const cache = join(process.env.XDG_CACHE_HOME ?? join(homedir(), '.cache'), 'sotto-releases');

/** Returns the path of a release's `sotto`. */
export async function releasedProgram(commit: string): Promise<string> {
  const program = join(cache, commit);
  if (existsSync(program)) return program;
  const dir = scratch();
  await run('sh', ['-c', 'git archive "$1" | tar -x -C "$2"', 'sh', commit, dir], { cwd });
  const unfinished = `${program}.${process.pid}`; // another test may be building it too
  await run('go', ['build', '-buildvcs=false', '-ldflags=-w', '-o', unfinished, './cmd/sotto'], { cwd: dir });
  renameSync(unfinished, program);
  return program;
}

export interface ReleasedRelay extends Relay {
  program: string;
  /** Stops the relay, and starts the current one with its address and data. */
  upgrade(): Promise<Relay>;
}

export async function startReleasedRelay(commit: string, moreFlags: string[] = []): Promise<ReleasedRelay> {
  const program = await releasedProgram(commit);
  const flags = ['--data', scratch(), ...moreFlags];
  const port = await freePort();
  const relay = await startRelay(flags, port, program);
  const upgrade = async () => {
    await relay.stop();
    return startRelay(flags, port);
  };
  return { ...relay, program, upgrade };
}
