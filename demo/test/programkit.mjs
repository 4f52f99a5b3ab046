// Users of the program, in its current version or a released one.

import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { build } from 'esbuild';
import { scratch } from './kit.mjs';

const sdk = new URL('../../sdk/js/', import.meta.url);
const patience = 90_000;

/** Returns the path of a release's program, which is built once for these tests, the SDK's and Go's. */
export async function releasedProgram(commit) {
  const outfile = join(scratch(), 'released.cjs');
  const entryPoints = [fileURLToPath(new URL('test/releasedprograms.ts', sdk))];
  const define = { 'import.meta.url': JSON.stringify(new URL('build/test/releasedprograms.js', sdk)) };
  await build({ entryPoints, outfile, bundle: true, platform: 'node', define });
  return createRequire(import.meta.url)(outfile).releasedProgram(commit);
}

/** Builds a main package of internal/test/testdata/sdk, and returns the program's path. */
export async function buildTestProgram(name) {
  const program = join(scratch(), name);
  const cwd = new URL('../../internal/test/testdata/sdk/', import.meta.url);
  await promisify(execFile)('go', ['build', '-ldflags=-w', '-o', program, `./${name}`], { cwd });
  return program;
}

/** A program that runs until the test ends, at most, and what it has printed. */
export class Process {
  stdout = '';
  stderr = '';
  #hasEnded = false;

  constructor(t, program, args, env) {
    const child = spawn(program, args, { env });
    t.after(() => child.kill('SIGKILL'));
    this.stdin = child.stdin;
    for (const name of ['stdout', 'stderr']) child[name].setEncoding('utf8').on('data', (text) => (this[name] += text));
    this.exitCode = once(child, 'close').then(([code]) => {
      this.#hasEnded = true;
      return code;
    });
  }

  async prints(text, stream = 'stdout') {
    const deadline = Date.now() + patience;
    while (!this[stream].includes(text)) {
      assert.ok(!this.#hasEnded && Date.now() < deadline, `"${text}" is missing from:\n${this.stdout}${this.stderr}`);
      await wait(20);
    }
  }

  /** Closes the input, and requires an exit code. */
  async exits(code) {
    this.stdin.end();
    assert.equal(await this.exitCode, code, this.stdout + this.stderr);
    return this;
  }
}

/** Somebody with an identity and a home directory. A command is a line of words, and then any further arguments. */
export class User {
  constructor(t, program, relay) {
    const dir = scratch();
    this.t = t;
    this.program = program;
    this.env = {
      HOME: dir, XDG_CONFIG_HOME: dir, SOTTO_IDENTITY: join(dir, 'identity'), SOTTO_RELAY: relay.url, SOTTO_IDLE: '50ms',
    };
  }

  static async come(t, program, relay) {
    const user = new User(t, program, relay);
    user.key = JSON.parse((await user.runs('id --json')).stdout).address;
    return user;
  }

  start(line, ...args) {
    return new Process(this.t, this.program, [...line.split(' '), ...args], this.env);
  }

  runs(line, ...args) {
    return this.start(line, ...args).exits(0);
  }
}
