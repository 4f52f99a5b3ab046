// Removes the metadata of an image without decoding it. Only the parts that are known to make up the picture are copied.

import type { Bytes } from '../util/bytes.js';
import type { Format } from './format.js';

export interface Stripped {
  parts: Bytes[];
  isAnimated: boolean;
  /** The file has EXIF data that turns or mirrors the picture. A JPEG keeps that one value, and other formats lose it. */
  isTurned: boolean;
}

class Malformed extends Error {}

/** Returns the picture alone, or undefined if the file is damaged or of another format. */
export function withoutMetadata(format: Format, file: Bytes): Stripped | undefined {
  try {
    return strippers[format]?.(new Reader(file));
  } catch (err) {
    if (err instanceof Malformed) return undefined;
    throw err;
  }
}

const strippers: Partial<Record<Format, (file: Reader) => Stripped>> = {
  jpeg: stripJPEG, png: stripPNG, gif: stripGIF, webp: stripWebP,
};

class Reader {
  at = 0;

  constructor(readonly bytes: Bytes) {}

  take(count: number): Bytes {
    if (count < 0 || this.at + count > this.bytes.length) throw new Malformed();
    this.at += count;
    return this.since(this.at - count);
  }

  number(size: number, isLittleEndian = false): number {
    const digits = this.take(size);
    return (isLittleEndian ? digits.slice().reverse() : digits).reduce((sum, digit) => sum * 256 + digit, 0);
  }

  text(size: number): string {
    return String.fromCharCode(...this.take(size));
  }

  since(start: number): Bytes {
    return this.bytes.subarray(start, this.at);
  }
}

function startsWith(bytes: Bytes, text: string): boolean {
  return String.fromCharCode(...bytes.subarray(0, text.length)) === text;
}

const exifHeader = 'Exif\0\0';
const orientationTag = 0x0112;
const upright = 1;

function orientationIn(exif: Bytes): number {
  const tiff = new Reader(exif.subarray(startsWith(exif, exifHeader) ? exifHeader.length : 0));
  try {
    const isLittleEndian = tiff.text(4).startsWith('II');
    tiff.at = tiff.number(4, isLittleEndian);
    for (let left = tiff.number(2, isLittleEndian); left > 0; left--) {
      const field = new Reader(tiff.take(12));
      if (field.number(2, isLittleEndian) !== orientationTag) continue;
      field.take(6); // the type and the count
      const value = field.number(2, isLittleEndian);
      return value >= 1 && value <= 8 ? value : upright;
    }
  } catch {
    // Browsers ignore damaged EXIF data too.
  }
  return upright;
}

/** Returns a JPEG segment with EXIF data that has only an orientation. */
function orientationSegment(orientation: number): Bytes {
  const header = new TextEncoder().encode(`${exifHeader}MM\0*`);
  const field = [orientationTag >> 8, orientationTag & 0xff, 0, 3, 0, 0, 0, 1, 0, orientation, 0, 0];
  return Uint8Array.of(0xff, marker.exif, 0, 34, ...header, 0, 0, 0, 8, 0, 1, ...field, 0, 0, 0, 0);
}

const marker = {
  firstTable: 0xc0, firstRestart: 0xd0, lastRestart: 0xd7, end: 0xd9, scan: 0xda, lastTable: 0xdf,
  exif: 0xe1, profile: 0xe2, adobe: 0xee,
};

/** It stops at the end of the first picture. Phones append further ones, and videos, with metadata of their own. */
function stripJPEG(file: Reader): Stripped {
  const parts = [file.take(2)];
  let orientation = upright;
  for (;;) {
    if (file.number(1) !== 0xff) throw new Malformed();
    while (file.bytes[file.at] === 0xff) file.at++; // padding
    const start = file.at - 1;
    const type = file.number(1);
    if (type === marker.end) break;
    const content = file.take(file.number(2) - 2);
    if (type === marker.scan) skipScan(file);
    if (type === marker.exif && startsWith(content, exifHeader)) orientation = orientationIn(content);
    const describesColors = (type === marker.profile && startsWith(content, 'ICC_PROFILE\0')) ||
      (type === marker.adobe && startsWith(content, 'Adobe') && content.length === 12);
    if (describesColors || (type >= marker.firstTable && type <= marker.lastTable)) parts.push(file.since(start));
  }
  parts.push(Uint8Array.of(0xff, marker.end));
  if (orientation !== upright) parts.splice(1, 0, orientationSegment(orientation));
  return { parts, isAnimated: false, isTurned: orientation !== upright };
}

/** Moves to the marker that follows the compressed data. */
function skipScan(file: Reader): void {
  for (;;) {
    file.at = file.bytes.indexOf(0xff, file.at);
    if (file.at < 0) throw new Malformed();
    const next = file.bytes[file.at + 1] ?? marker.end;
    if (next !== 0 && (next < marker.firstRestart || next > marker.lastRestart)) return;
    file.at += 2;
  }
}

const pngChunks = ['IHDR', 'PLTE', 'IDAT', 'IEND', 'tRNS', 'gAMA', 'cHRM', 'sRGB', 'iCCP', 'cICP', 'sBIT', 'acTL', 'fcTL', 'fdAT'];

function stripPNG(file: Reader): Stripped {
  const result: Stripped = { parts: [file.take(8)], isAnimated: false, isTurned: false };
  for (;;) {
    const start = file.at;
    const size = file.number(4);
    const type = file.text(4);
    const content = file.take(size);
    file.take(4); // the checksum
    if (pngChunks.includes(type)) result.parts.push(file.since(start));
    if (type === 'acTL') result.isAnimated = true;
    if (type === 'eXIf') result.isTurned = orientationIn(content) !== upright;
    if (type === 'IEND') return result;
  }
}

const gif = { extension: 0x21, image: 0x2c, end: 0x3b, timing: 0xf9, application: 0xff };

function stripGIF(file: Reader): Stripped {
  const skipPalette = (flags: number): unknown => file.take(flags & 0x80 ? 6 << (flags & 7) : 0);
  const skipBlocks = (): void => {
    for (let size = file.number(1); size > 0; size = file.number(1)) file.take(size);
  };
  skipPalette(file.take(13)[10]!);
  const parts = [file.since(0)];
  let images = 0;
  for (let type = file.number(1); type !== gif.end; type = file.number(1)) {
    const start = file.at - 1;
    if (type === gif.image) {
      skipPalette(file.take(9)[8]!);
      file.take(1); // the size of the codes
      skipBlocks();
      parts.push(file.since(start));
      images++;
    } else if (type === gif.extension) {
      const label = file.number(1);
      const isLoopCount = label === gif.application && startsWith(file.bytes.subarray(file.at), '\x0bNETSCAPE2.0');
      skipBlocks();
      if (label === gif.timing || isLoopCount) parts.push(file.since(start));
    } else {
      throw new Malformed();
    }
  }
  parts.push(Uint8Array.of(gif.end));
  return { parts, isAnimated: images > 1, isTurned: false };
}

const webpChunks = ['VP8X', 'VP8 ', 'VP8L', 'ALPH', 'ICCP', 'ANIM', 'ANMF'];
const webpMetadataFlags = 0x0c;

function stripWebP(file: Reader): Stripped {
  const header = file.take(12).slice();
  const fields = new DataView(header.buffer);
  const end = 8 + fields.getUint32(4, true);
  const result: Stripped = { parts: [header], isAnimated: false, isTurned: false };
  while (file.at < end) {
    const start = file.at;
    const type = file.text(4);
    const size = file.number(4, true);
    const content = file.take(size + (size % 2));
    const chunk = file.since(start).slice();
    if (type === 'VP8X' && size > 0) chunk[8]! &= ~webpMetadataFlags;
    if (webpChunks.includes(type)) result.parts.push(chunk);
    if (type === 'ANIM') result.isAnimated = true;
    if (type === 'EXIF') result.isTurned = orientationIn(content) !== upright;
  }
  fields.setUint32(4, result.parts.reduce((sum, part) => sum + part.length, 0) - 8, true);
  return result;
}
