// Which files the browser's player gets.

/** By the extension of the name. Browsers run no scripts in these types. */
const types = new Map(Object.entries({
  mp4: 'video/mp4', m4v: 'video/mp4', mov: 'video/quicktime', webm: 'video/webm',
  m4a: 'audio/mp4', mp3: 'audio/mpeg', aac: 'audio/aac', ogg: 'audio/ogg', oga: 'audio/ogg', opus: 'audio/ogg',
  wav: 'audio/wav', flac: 'audio/flac',
}));

/** The first bytes of those types, in hex: ftyp, EBML, ID3, a frame of MP3 or AAC, OggS, RIFF and fLaC. */
const signatures = /^(00.{6}66747970|1a45dfa3|494433|ff[ef]|4f676753|52494646|664c6143)/;

/**
 * Returns a file with its type of video or audio, or undefined if it is neither. Players go by the content, and some would
 * fetch the addresses in a playlist that is named like a video, so the first bytes must fit too.
 */
export async function playable(file: Blob, name: string): Promise<Blob | undefined> {
  const type = types.get(/\.(\w+)$/.exec(name.toLowerCase())?.[1] ?? '');
  if (type === undefined) return undefined;
  const start = new Uint8Array(await file.slice(0, 8).arrayBuffer());
  const hex = Array.from(start, (byte) => byte.toString(16).padStart(2, '0')).join('');
  return signatures.test(hex) ? file.slice(0, file.size, type) : undefined;
}
