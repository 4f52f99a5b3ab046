import type { TestContext } from 'node:test';

/** Returns a generator of integers in [0, n) that is the same in every run. Set TEST_SEED to a number to try others. */
export function seeded(t: TestContext): (n: number) => number {
  const seed = Number(process.env.TEST_SEED ?? 1);
  t.diagnostic(`TEST_SEED=${seed}`);
  let state = Math.imul(seed, 0x9e3779b1);
  return (n) => {
    state = (Math.imul(state, 1664525) + 1013904223) >>> 0;
    return Math.floor((state / 2 ** 32) * n);
  };
}
