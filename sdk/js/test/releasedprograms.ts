// Go programs from the Git history. They are kept under the same names as by internal/test/compat, so each is built once.

import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { buildProgram, freePort, type Relay, scratch, startRelay } from './relay.js';
import { root } from './vectors.js';

/** The releases that releasedrecord.ts has recorded, the latest last. */
export const releases = ['b8e068f6', 'd6342203', 'fa4b8bfe', '0536fc56', '68a70bdd'];

/** The only release whose programs must work beside the current ones. */
export const latest = releases.at(-1)!;

export const releasesFrom = (first: string) => releases.slice(releases.indexOf(first));

const run = promisify(execFile);
const cwd = fileURLToPath(root);
const cache = join(process.env.XDG_CACHE_HOME ?? join(homedir(), '.cache'), 'sotto-releases');
const hostedPeer = './internal/test/compat/testdata/hostedpeer';

/** Builds a commit's cmd/sotto, or a main package with the given source. */
async function build(commit: string, name: string, source?: Buffer): Promise<string> {
  const program = join(cache, name);
  if (existsSync(program)) return program;
  const dir = scratch();
  await run('sh', ['-c', 'git archive "$1" | tar -x -C "$2"', 'sh', commit, dir], { cwd });
  if (source !== undefined) {
    mkdirSync(join(dir, 'cmd/peer'));
    writeFileSync(join(dir, 'cmd/peer/main.go'), source);
  }
  const unfinished = `${program}.${process.pid}`; // another test may be building it too
  const pkg = source === undefined ? './cmd/sotto' : './cmd/peer';
  await run('go', ['build', '-buildvcs=false', '-ldflags=-w', '-o', unfinished, pkg], { cwd: dir });
  renameSync(unfinished, program);
  return program;
}

/** Returns the path of a release's `sotto`. */
export function releasedProgram(commit: string): Promise<string> {
  return build(commit, commit);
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

/** Returns the path of the Go client hostedpeer, of a commit or of the working tree. */
export async function buildHostedPeer(commit?: string): Promise<string> {
  if (commit === undefined) return buildProgram(hostedPeer);
  const source = readFileSync(join(cwd, hostedPeer, 'main.go'));
  const hash = createHash('sha256').update(source).digest('hex');
  return build(commit, `${commit}-${hash.slice(0, 16)}`, source);
}
