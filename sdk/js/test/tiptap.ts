// A real Tiptap editor in Node. Importing this module installs a DOM in the global scope.

import { Editor } from '@tiptap/core';
import { Collaboration } from '@tiptap/extension-collaboration';
import { Document } from '@tiptap/extension-document';
import { Image } from '@tiptap/extension-image';
import { Paragraph } from '@tiptap/extension-paragraph';
import { Text } from '@tiptap/extension-text';
import { Window } from 'happy-dom';
import type * as Y from 'yjs';

const window = new Window();
Object.assign(globalThis, {
  window,
  document: window.document,
  getComputedStyle: window.getComputedStyle.bind(window),
  requestAnimationFrame: window.requestAnimationFrame.bind(window),
});
if (!('navigator' in globalThis)) Object.assign(globalThis, { navigator: window.navigator }); // Node 21 has its own

/** Returns an editor for the document's fragment `default`, with undo and base64 images. The caller destroys it. */
export function newEditor(doc: Y.Doc): Editor {
  return new Editor({
    element: document.body.appendChild(document.createElement('div')),
    extensions: [Document, Paragraph, Text, Image.configure({ allowBase64: true }), Collaboration.configure({ document: doc })],
  });
}
