// Gives a further device a person's identity.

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
