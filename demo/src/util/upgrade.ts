// A relay refuses a page from an older release. The relay normally serves the page too, so a reload upgrades it.

/** Marks a tab that has been reloaded for this reason, and has not logged in since. */
const mark = 'sotto-demo/reloaded-for-upgrade';

/** Reloads the page, unless that has been tried already. It reports whether it does. */
export function reloadOnce(): boolean {
  if (sessionStorage.getItem(mark) !== null) return false;
  sessionStorage.setItem(mark, '');
  location.reload();
  return true;
}

/** Lets the relay's next upgrade reload the page again. */
export function allowReload(): void {
  sessionStorage.removeItem(mark);
}
