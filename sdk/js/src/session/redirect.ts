// HTTP redirects, which the SDK reports and never follows.

/**
 * Matches an element of a path that is long enough for a token or a file's id, and whatever follows an unusual character, as in
 * a query that lacks its question mark.
 */
const maybeSecret = /[\w.~-]{16,}|[^\w.~/-].*/g;

const maxShown = 400;

/** Describes a redirect from a URL, without what may be secret. Browsers hide the location. */
export function describeRedirect(from: string, location?: string | null): string {
  const target = location ? targetOf(from, location) : undefined;
  if (target === undefined) return 'the server redirects, and redirects are not followed; run sotto doctor URL to see the target';
  return `the server redirects to ${target}, and redirects are not followed; if the relay has moved there, use its new URL`;
}

function targetOf(from: string, location: string): string | undefined {
  try {
    const { origin, pathname } = new URL(location, from);
    if (origin === 'null') return undefined;
    return (origin + pathname.replace(maybeSecret, '...')).slice(0, maxShown);
  } catch {
    return undefined;
  }
}
