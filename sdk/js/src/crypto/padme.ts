/**
 * Returns the smallest Padmé length that is n or more. A length of E bits keeps as
 * many leading bits as E takes to write, and is zero below: so a length tells at most
 * O(log log n) bits, and padding adds at most 12 %. (Nikitin et al., "Reducing
 * Metadata Leakage from Encrypted Files and Communication with PURBs", 2019.)
 */
export function padme(n: number): number {
  const mask = lowBits(n);
  return n + mask - ((n + mask) & mask);
}

/** Returns the largest Padmé length that is n or less. */
export function padmeFloor(n: number): number {
  return n - (n & lowBits(n));
}

/** Returns the mask of the bits that are zero in Padmé lengths of n's magnitude. */
function lowBits(n: number): number {
  if (n < 2) return 0;
  const exponent = 31 - Math.clz32(n);
  const kept = 32 - Math.clz32(exponent);
  return 2 ** Math.max(exponent - kept, 0) - 1;
}
