// Prepares a photo for sending: without metadata, upright, and no larger than a screen needs.

import { check } from '../util/check.js';
import { type Format, formatOf } from './format.js';
import { type Stripped, withoutMetadata } from './metadata.js';

/** In pixels. A panorama or a long screenshot may exceed the long side, so that its short side stays legible. */
const longSide = 1600;
const shortSide = 720;
const mostPixels = 8e6;

const quality = 0.7;

/** A drawing or a screenshot within these limits keeps its pixels, because scaling and JPEG would blur its text. */
const lossless = { bytes: 1 << 20, longSide: 3000 };

/** Larger files are not read into memory. */
const mostBytesToStrip = 128 << 20;

/**
 * Returns the file to send in place of one that the user has picked, which is the same unless it is an image. An image loses its
 * metadata, such as its location. In a page, it is also scaled down to about 1,600 pixels; Node and workers keep its size.
 *
 * It returns undefined for an image whose metadata it cannot remove, such as HEIC in a browser that cannot decode that.
 */
export async function preparePhoto(file: File): Promise<File | undefined> {
  check('the file', file, { wanted: 'a File', test: (value) => typeof (value as File | undefined)?.name === 'string' });
  const format = await formatOf(file);
  if (format === undefined) return file;
  const stripped = file.size > mostBytesToStrip ? undefined : withoutMetadata(format, new Uint8Array(await file.arrayBuffer()));
  const redrawn = stripped?.isAnimated ? undefined : await redraw(file, format, stripped).catch(() => undefined);
  if (redrawn === undefined) {
    // The parts are joined, because Firefox may not recognize an image whose first part is short.
    return stripped && new File([await new Blob(stripped.parts).arrayBuffer()], file.name, { type: `image/${format}` });
  }
  const ending = redrawn.type === 'image/png' ? '.png' : '.jpg';
  const name = redrawn.type === `image/${format}` ? file.name : file.name.replace(/\.\w{1,5}$/, '') + ending;
  return new File([redrawn], name, { type: redrawn.type });
}

/** Returns the picture as a new JPEG, or as a PNG if it is transparent. It returns undefined if the old pixels should stay. */
async function redraw(file: Blob, format: Format, stripped: Stripped | undefined): Promise<Blob | undefined> {
  if (typeof document === 'undefined' || !isCanvasFaithful()) return undefined;
  const picture = await createImageBitmap(file); // which applies the orientation
  const canvas = document.createElement('canvas');
  try {
    const long = Math.max(picture.width, picture.height);
    const short = Math.min(picture.width, picture.height);
    const isSmall = file.size <= lossless.bytes && long <= lossless.longSide;
    if (format !== 'jpeg' && isSmall && stripped?.isTurned === false) return undefined;
    const scale = Math.min(1, Math.max(longSide / long, shortSide / short), Math.sqrt(mostPixels / (long * short)));
    canvas.width = Math.round(picture.width * scale);
    canvas.height = Math.round(picture.height * scale);
    const context = canvas.getContext('2d', { willReadFrequently: true })!;
    context.imageSmoothingQuality = 'high';
    context.drawImage(picture, 0, 0, canvas.width, canvas.height);
    const { isBlank, isOpaque } = coverage(context.getImageData(0, 0, canvas.width, canvas.height));
    if (isBlank) return undefined; // as when a phone lacks the memory
    const type = isOpaque ? 'image/jpeg' : 'image/png';
    return (await new Promise<Blob | null>((resolve) => canvas.toBlob(resolve, type, quality))) ?? undefined;
  } finally {
    picture.close();
    canvas.width = 0; // Safari frees the memory late otherwise
  }
}

/** Some browsers change the lowest bits of a canvas against fingerprinting, which does a photo no harm. */
const tolerance = 8;

function coverage({ data }: ImageData): { isBlank: boolean; isOpaque: boolean } {
  let least = 255;
  let most = 0;
  for (let alpha = 3; alpha < data.length; alpha += 4) {
    least = Math.min(least, data[alpha]!);
    most = Math.max(most, data[alpha]!);
  }
  return { isBlank: most <= tolerance, isOpaque: least >= 255 - tolerance };
}

/** Reports whether a canvas gives back what was drawn. Against fingerprinting, some browsers give white or random pixels. */
function isCanvasFaithful(): boolean {
  const color = [200, 100, 30, 255];
  const context = document.createElement('canvas').getContext('2d', { willReadFrequently: true })!;
  context.fillStyle = `rgb(${color.slice(0, 3).join()})`;
  context.fillRect(0, 0, 16, 16);
  return context.getImageData(0, 0, 16, 16).data.every((value, i) => Math.abs(value - color[i % 4]!) <= tolerance);
}
