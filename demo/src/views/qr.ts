import { encodeQR } from 'qr';
import { svg } from '../util/icons.js';

/** Draws a QR code of a text. */
export function qr(text: string, label: string): SVGElement {
  const bits = encodeQR(text, 'raw', { ecc: 'low', border: 3 });
  const path = bits.map((row, y) => row.map((on, x) => (on ? `M${x} ${y}h1v1h-1z` : '')).join('')).join('');
  const e = svg('svg', { viewBox: `0 0 ${bits.length} ${bits.length}`, role: 'img', 'aria-label': label, 'shape-rendering': 'crispEdges' });
  e.append(svg('path', { d: path }));
  return e;
}
