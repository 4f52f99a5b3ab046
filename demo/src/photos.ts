// Which files are shown as pictures: those of raster formats, which cannot hold scripts.

/** Photos up to this size are fetched without asking. */
export const mostPhotoBytes = 10 << 20;

const signatures = { png: /^89504e470d0a1a0a/, jpeg: /^ffd8ff/, gif: /^474946383[79]61/, webp: /^52494646.{8}57454250/ };

/** Guesses from a sender's word whether a file is a photo that needs no question. */
export function seemsPhoto(file: { name: string; size: number; type?: string }): boolean {
  return file.size <= mostPhotoBytes && (/\.(png|jpe?g|gif|webp)$/i.test(file.name) || /^image\/(png|jpeg|gif|webp)$/.test(file.type ?? ''));
}

/** Returns a file with the type of image that its first bytes show, or else with one that browsers only download. */
export async function typedByContent(file: Blob): Promise<Blob> {
  const start = Array.from(new Uint8Array(await file.slice(0, 12).arrayBuffer()), (b) => b.toString(16).padStart(2, '0')).join('');
  const format = Object.entries(signatures).find(([, signature]) => signature.test(start))?.[0];
  return file.slice(0, file.size, format === undefined ? 'application/octet-stream' : `image/${format}`);
}
