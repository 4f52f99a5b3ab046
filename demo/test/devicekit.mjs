// Gives a further device a person's identity, and reaches into a device's storage and clock.

export async function enter(p, codeOrKey) {
  await p.go('me/link');
  await p.page.getByLabel('Device code or recovery key').fill(codeOrKey);
  await p.click('Continue');
}

export async function link(old, fresh) {
  await old.go('me');
  await old.click('Link a device');
  await enter(fresh, await old.page.locator('#device-code').textContent());
  await old.click('The words match').catch(async (cause) => {
    const shown = await Promise.all([old, fresh].map(({ page }) => page.locator('#devices, #new-device').allTextContents()));
    throw new Error(`the devices have not met, and show:\n${shown.join('\n')}`, { cause });
  });
  await Promise.all([fresh.page.waitForEvent('load'), fresh.click('The words match')]);
  await old.page.getByText('The other device is linked.').waitFor();
  fresh.key = old.key;
}

export async function recoveryKeyOf(p) {
  await p.go('me');
  await p.click('Show my recovery key');
  return p.page.locator('#recovery-key').textContent();
}

/** Returns the page's stored records of a kind. */
export function records(p, kind) {
  return p.page.evaluate((prefix) => new Promise((resolve) => {
    indexedDB.open('sotto').addEventListener('success', ({ target: { result: database } }) => {
      const all = database.transaction('values').objectStore('values').getAll(IDBKeyRange.bound(`${prefix}/`, `${prefix}0`));
      all.addEventListener('success', () => resolve(all.result));
      database.close();
    });
  }), `demo/${kind}`);
}

/** Runs in a test or a page, once for each time that has passed. */
export function advanceClock(ms) {
  const { now } = Date;
  Date.now = () => now() + ms;
}
