// Recognizes raster images by their content. Those cannot hold scripts.

import { hex } from '../util/bytes.js';
import { check, withMethod } from '../util/check.js';

/** The formats that every browser shows. */
const shown = { png: /^89504e470d0a1a0a/, jpeg: /^ffd8ff/, gif: /^474946383[79]61/, webp: /^52494646.{8}57454250/ };

/** Other formats in which cameras record a position. TIFF includes most raw formats, and HEIF includes HEIC and AVIF. */
const others = {
  heif: /^.{8}66747970(686569|686576|6d6966|6d7366|617669|637278)/, // ftyp, and hei, hev, mif, msf, avi or crx
  tiff: /^(49492a00|4d4d002a|4949524f|49495500|46554a4946494c4d)/,
  jxl: /^(ff0a|0000000c4a584c20)/,
};

export type Format = keyof typeof shown | keyof typeof others;

/** Returns the format of image that the first bytes of a file show, if any. */
export async function formatOf(file: Blob): Promise<Format | undefined> {
  check('the file', file, withMethod('arrayBuffer', 'a File or a Blob'));
  const start = hex(new Uint8Array(await file.slice(0, 12).arrayBuffer()));
  return Object.entries({ ...shown, ...others }).find(([, signature]) => signature.test(start))?.[0] as Format | undefined;
}

/** Returns a file with the type of image that its first bytes show, or else with one that browsers only download. */
export async function typedByContent(file: Blob): Promise<Blob> {
  const format = await formatOf(file);
  return file.slice(0, file.size, format !== undefined && format in shown ? `image/${format}` : 'application/octet-stream');
}
