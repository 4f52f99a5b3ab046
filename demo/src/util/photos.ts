// Which files are taken for photos before their content is known.

/** Photos up to this size are fetched without asking. */
export const mostPhotoBytes = 10 << 20;

/** Guesses from a sender's word whether a file is a photo that needs no question. */
export function seemsPhoto(file: { name: string; size: number; type?: string }): boolean {
  return file.size <= mostPhotoBytes && (/\.(png|jpe?g|gif|webp)$/i.test(file.name) || /^image\/(png|jpeg|gif|webp)$/.test(file.type ?? ''));
}
