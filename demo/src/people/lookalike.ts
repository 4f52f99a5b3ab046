// Which names a reader could take for each other. The program has the same rules, in cmd/sotto/internal/account/lookalike.go.

import confusables from 'confusables.json' with { type: 'json' };

/** White space, and what looks like it. */
export const blanks = /[\s\u2800\u115f\u1160\u3164\uffa0]+/g;

/** The marks that a reader may overlook. Vowel signs, as in Hindi and Thai, and Japanese voicing marks make another name. */
const accents = /(?=\p{M})(?![\u3099\u309a])[\p{sc=Inherited}\p{sc=Cyrl}\p{sc=Hebr}\p{sc=Arab}]/gu;

/**
 * Matches a skeleton of Latin letters or digits. It excludes a macron, because the skeleton of Б is b with a macron, and Б must
 * not become the same as В.
 */
const latin = /^[a-z\d]+(?!\u0304)\p{M}*$/iu;

const prototypes = new Map(Object.entries(confusables.lookalikes).flatMap(([prototype, letters]) =>
  Array.from(letters, (letter) => [letter, prototype])));

/** A cache of outlines. The list of chats compares each stranger with all contacts whenever it is drawn. */
const remembered = new Map<string, string[]>();
const mostRemembered = 10_000;

/** Returns the outlines of a name. Two names resemble each other if they share at least one outline. */
export function outlinesOf(name: string): string[] {
  if (remembered.size >= mostRemembered) remembered.clear();
  if (!remembered.has(name)) remembered.set(name, computeOutlines(name));
  return remembered.get(name)!;
}

function computeOutlines(name: string): string[] {
  const visible = name.replace(blanks, '').replace(/\p{Default_Ignorable_Code_Point}/gu, '');
  const outlines = [skeleton(visible), looseSkeleton(visible), looseSkeleton(visible.toUpperCase())];
  return outlines.filter((outline) => outline !== '');
}

/** Returns the skeleton of UTS #39. The table omits what follows from NFKD, hence the second pass. */
function skeleton(text: string): string {
  return toPrototypes(toPrototypes(text.normalize('NFD')));
}

function toPrototypes(text: string): string {
  return Array.from(text, (letter) => prototypes.get(letter) ?? letter).join('').normalize('NFKD');
}

/** Returns a skeleton without case, accents and punctuation. */
function looseSkeleton(text: string): string {
  const letters = Array.from(text.normalize('NFD').replace(accents, ''), foldLetter).join('');
  const plain = letters.replace(/(?<=[a-z\d]|^)\p{M}+/gu, '');
  return plain.replaceAll('i', 'l').replaceAll('rn', 'm').replaceAll('vv', 'w');
}

/**
 * Returns the Latin letters that a character resembles in upper or lower case, or else the character's skeleton. The result is in
 * lower case, and is empty for punctuation.
 */
function foldLetter(letter: string): string {
  const own = skeleton(letter);
  if (!/[\p{L}\p{N}\p{M}]/u.test(letter + own)) return '';
  if (latin.test(own)) return own.toLowerCase();
  const others = [letter.toLowerCase(), letter.toUpperCase()].map(skeleton);
  return (others.find((other) => latin.test(other)) ?? own).toLowerCase();
}
