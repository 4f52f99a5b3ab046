// Icons, drawn here so that they look the same whatever fonts there are. They decorate:
// what they stand for is said in words beside them.

/** Paths on a square of 24. */
const paths = {
  chats: 'M4 5h16v11H10l-4 4v-4H4z',
  rooms: 'M10 4 8 20M16 4l-2 16M5 9h15M4 15h15',
  games: 'M7 8h10a5 5 0 0 1 4.5 6.5c-.8 3-3.5 3-5 .5l-.7-1H8.2l-.7 1c-1.5 2.5-4.2 2.5-5-.5A5 5 0 0 1 7 8zM7 10v3M5.5 11.5h3M16.5 10.8v.1M18.2 12.5v.1',
  me: 'M12 12a4 4 0 1 0 0-8 4 4 0 0 0 0 8zM4 20.5c.7-4.5 3.5-6 8-6s7.3 1.5 8 6',
  relay: 'M4 8h15m-4-4 4 4-4 4M20 16H5m4-4-4 4 4 4',
  people: 'M8.5 11a3 3 0 1 0 0-6 3 3 0 0 0 0 6zM3 19c.5-4 2.5-5.5 5.5-5.5S13.5 15 14 19M15.5 11a3 3 0 0 0 0-6M17 13.7c2.4.5 3.6 2.2 4 5.3',
  more: 'M4.5 4.5h6v6h-6zM13.5 4.5h6v6h-6zM4.5 13.5h6v6h-6zM13.5 13.5h6v6h-6z',
  dots: 'M12 5a.7.7 0 1 0 0 1.4.7.7 0 0 0 0-1.4zM12 11.3a.7.7 0 1 0 0 1.4.7.7 0 0 0 0-1.4zM12 17.6a.7.7 0 1 0 0 1.4.7.7 0 0 0 0-1.4z',
  info: 'M12 21a9 9 0 1 0 0-18 9 9 0 0 0 0 18zM12 11v5.5M12 7.7v.1',
  back: 'm14.5 5-7 7 7 7',
  plus: 'M12 5v14M5 12h14',
  send: 'M12 19V5m-6 6 6-6 6 6',
  clip: 'm20 11-8 8a5 5 0 0 1-7-7l8.5-8.5a3.3 3.3 0 0 1 4.7 4.7L10 16.5a1.6 1.6 0 0 1-2.3-2.3L15 7',
  file: 'M6 3h8l5 5v13H6zM14 3v5h5',
  save: 'M12 4v11m-4.5-4.5L12 15l4.5-4.5M5 19.5h14',
  rock: 'M5 16.5 4 11l4-5.5 6-1.5 5 3.5 1.5 6-3 5-6.5 1.5zM8 5.5l2 4.5 5-1 4-1.5M10 10l-1 5 5 4.5',
  paper: 'M6 3h12v18H6zM9 8h6M9 12h6M9 16h4',
  scissors: 'M6.5 9a2.7 2.7 0 1 0 0-5.4 2.7 2.7 0 0 0 0 5.4zM6.5 20.4a2.7 2.7 0 1 0 0-5.4 2.7 2.7 0 0 0 0 5.4zM8.7 7.8 20 18M8.7 16.2 20 6',
} as const;

export type Icon = keyof typeof paths;

export function icon(name: Icon): SVGElement {
  const e = svg('svg', { viewBox: '0 0 24 24', class: 'icon', 'aria-hidden': 'true' });
  e.append(svg('path', { d: paths[name] }));
  return e;
}

/** Makes an element of SVG. */
export function svg(tag: string, attributes: Record<string, string>): SVGElement {
  const e = document.createElementNS('http://www.w3.org/2000/svg', tag) as SVGElement;
  for (const [name, value] of Object.entries(attributes)) e.setAttribute(name, value);
  return e;
}
