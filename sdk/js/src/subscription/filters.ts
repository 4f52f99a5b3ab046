// Topics and filters of them (spec json.md, "topics").

/** Reports whether a filter matches a topic. `#` stands for the rest, and for the level above it. */
export function matches(filter: string, topic: string): boolean {
  const [f, t] = [filter.split('/'), topic.split('/')];
  for (const [i, level] of f.entries()) {
    if (level === '#') return true;
    if (i >= t.length || (level !== '+' && level !== t[i])) return false;
    if (i === t.length - 1 && i === f.length - 2 && f[i + 1] === '#') return true;
  }
  return f.length === t.length;
}

/**
 * Reports whether a filter may have lost publications when the relay reports a gap in another. The relay
 * names only one of the filters that a publication has matched: the exact one, if there is one.
 */
export function sharesGap(filter: string, reported: string): boolean {
  if (!/[+#]/.test(filter)) return filter === reported;
  const [a, b] = [filter.split('/'), reported.split('/')];
  for (let i = 0; i < Math.max(a.length, b.length); i++) {
    if (a[i] === '#' || b[i] === '#') return true;
    if (i >= a.length || i >= b.length || (a[i] !== b[i] && a[i] !== '+' && b[i] !== '+')) return false;
  }
  return true;
}
