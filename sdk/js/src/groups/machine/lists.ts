// Operations on lists. None modifies its arguments.

/** Returns a list that has none of the unwanted values. */
export function without<T>(list: readonly T[], unwanted: readonly T[]): T[] {
  const set = new Set(unwanted);
  return list.filter((value) => !set.has(value));
}
