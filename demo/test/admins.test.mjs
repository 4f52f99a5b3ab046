// The owner of a group appoints and dismisses admins.

import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { test } from 'node:test';
import { auditPage, browser, buildSotto, launch, Person, Relay } from './kit.mjs';

test('an admin can invite until the owner dismisses it', { skip: !existsSync(browser) && `there is no ${browser}` }, async (t) => {
  const relay = new Relay(buildSotto());
  const [chromium] = await Promise.all([launch(), relay.start()]);
  t.after(() => chromium.close().then(() => relay.stop()));
  const phone = { viewport: { width: 390, height: 760 } };
  const [ann, ben] = await Promise.all([Person.come(chromium, relay, phone), Person.come(chromium, relay, phone)]);
  await Promise.all([ann.add(ben, 'Ben'), ben.add(ann, 'Ann')]);
  const path = await ann.createGroup('Family');
  await ann.click('Add Ben');
  await ben.go('chats');
  await ben.page.getByRole('link', { name: /Family/ }).waitFor();
  await ben.go(`${path}/members`);

  await ann.page.getByRole('button', { name: /^Make admin/ }).click();
  await ben.click('Make a link');
  await ben.page.getByLabel('Invitation link', { exact: true }).waitFor();
  assert.equal(await ben.page.getByRole('button', { name: /admin/ }).count(), 0, 'only the owner chooses admins');
  await auditPage(ann, 'the members');

  await ann.page.getByRole('button', { name: /^Dismiss admin/ }).click();
  await ben.page.getByRole('button', { name: 'Make a link' }).waitFor({ state: 'hidden' });
  assert.deepEqual([...ann.faults, ...ben.faults], []);
});
