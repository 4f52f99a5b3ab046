// One banner at a time. A view marks its banner with `data-banner`, and hides, empties or removes it when the cause has gone.
// Of those that remain, the most urgent is shown, and the others wait for their turn.

/** The values of `data-banner`, the most urgent first. An outage can last, so it must not cover the buttons of a chat. */
const ranks = ['access', 'failure', 'ended', 'alert', 'chat', 'offline', 'backlog', 'offer'];

const rankOf = (banner: HTMLElement): number => ranks.indexOf(banner.dataset.banner!);

export function showOneBannerAtATime(): void {
  const changes = { subtree: true, childList: true, attributeFilter: ['hidden', 'data-banner'] };
  new MutationObserver(choose).observe(document.body, changes);
}

function choose(): void {
  const banners = [...document.querySelectorAll<HTMLElement>('[data-banner]')];
  const wanted = banners.filter((banner) => banner.hasChildNodes() && banner.closest('[hidden]') === null);
  const [first] = wanted.sort((a, b) => rankOf(a) - rankOf(b));
  for (const banner of banners) banner.toggleAttribute('data-waiting', banner !== first);
  document.body.classList.toggle('has-problem', first !== undefined && first.dataset.banner !== 'offer');
}
