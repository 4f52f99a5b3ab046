// Operations on lists. None modifies its arguments.

/** Returns a list that has none of the unwanted values. */
export function without<T>(list: readonly T[], unwanted: readonly T[]): T[] {
  const set = new Set(unwanted);
  return list.filter((value) => !set.has(value));
}

/** Returns the earliest of the times that are not zero, or zero. */
export function earliest(...times: number[]): number {
  const set = times.filter((time) => time !== 0);
  return set.length === 0 ? 0 : Math.min(...set);
}
