// Gives a page a long chat, and reads what it has stored.

/**
 * Stores a chat in one record, as d6342203 does, and reloads the page. It makes blocks when the chat next changes.
 * Returns the ids of the letters.
 */
export async function storeChat(p, key, count) {
  await p.page.goto(new URL('/demo/manifest.json', p.relay.url).href);
  const ids = await p.page.evaluate(async ([self, other, length]) => {
    const start = Date.now() - (length + 10) * 60_000;
    const talk = Array.from({ length }, (_, n) => ({
      id: `${other}/${crypto.randomUUID().replaceAll('-', '')}`, mine: n % 2 === 0, at: start + n * 60_000, kind: 'text',
      text: `<${n}> Shall we meet at the station at half past six, or is that too early for you?`,
      ...(n % 2 === 0 ? { progress: 'read', sentAs: crypto.randomUUID() } : { progress: 'received' }),
    }));
    const contact = { key: other, name: 'Mum', known: true, unread: 0, last: talk.at(-1).at };
    const db = await new Promise((resolve) => indexedDB.open('sotto').addEventListener('success', (e) => resolve(e.target.result)));
    const tx = db.transaction('values', 'readwrite');
    tx.objectStore('values').put(contact, `demo/contact/${self}/${other}`);
    tx.objectStore('values').put(talk, `demo/talk/${self}/${other}`);
    await new Promise((resolve) => tx.addEventListener('complete', resolve));
    return talk.map(({ id }) => id.split('/')[1]);
  }, [p.key, key, count]);
  await p.page.goto(new URL(`/demo/#/chats/${key}`, p.relay.url).href);
  await p.connected();
  return ids;
}

/** Waits until the page has stored so many entries of its only chat, and has no write under way. */
export async function waitForStored(p, count) {
  const countStored = () => p.page.evaluate(async () => {
    const result = (request) => new Promise((resolve) => request.addEventListener('success', () => resolve(request.result)));
    const store = (await result(indexedDB.open('sotto'))).transaction('values').objectStore('values');
    const read = (kind) => result(store.get(IDBKeyRange.bound(`demo/${kind}/`, `demo/${kind}0`)));
    const [recent = [], { blocks = [], isMoving } = {}] = await Promise.all([read('talk'), read('blocklist')]);
    return isMoving ? NaN : blocks.reduce((sum, block) => sum + block.count, recent.length);
  });
  const deadline = Date.now() + 120_000 + 30 * count;
  for (let stored = await countStored(); stored !== count; stored = await countStored()) {
    if (Date.now() > deadline) throw new Error(`the page has stored ${stored} entries instead of ${count}`);
    await p.page.waitForTimeout(500);
  }
}
