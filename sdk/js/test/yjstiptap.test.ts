import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as Y from 'yjs';
import { World } from './historykit.js';
import { until } from './relay.js';
import { newEditor } from './tiptap.js';
import { edit, MiB, storedBytes } from './yjskit.js';

test('a photo that is pasted into Tiptap and undone does not keep later edits from being saved', async (t) => {
  const w = await World.start(t);
  const [ann, bob] = [edit(t, w.ann), edit(t, w.bob)];
  const [writer, reader] = [newEditor(ann.doc), newEditor(bob.doc)];
  t.after(() => [writer, reader].forEach((editor) => editor.destroy()));
  const paste = (size: number) => writer.commands.setImage({ src: `data:image/jpeg;base64,${Buffer.alloc(size, 7).toString('base64')}` });
  const undoAndType = async (word: string) => {
    writer.commands.undo();
    writer.commands.insertContent(word);
    await ann.provider.flush();
    await until(() => reader.getText().includes(word));
    assert.equal(reader.getHTML(), writer.getHTML());
    writer.state.plugins.map((plugin) => plugin.getState(writer.state)?.undoManager).find(Boolean).stopCapturing();
  };
  await ann.shows('');

  paste(20_000_000);
  await assert.rejects(ann.provider.flush(), { code: 'too-large' });
  await undoAndType('first');
  assert.ok(Y.encodeStateAsUpdate(ann.doc).length > 20 * MiB, 'the undo history keeps the photo');
  assert.ok((await storedBytes(w.ann)) < 1000);

  paste(3_300_000);
  await until(() => reader.getHTML().length > 4_400_000);
  await undoAndType('second');
  assert.doesNotMatch(reader.getHTML(), /<img/);
});
