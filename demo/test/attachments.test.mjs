// Attachments in chats between two, and deleting a message for both sides.

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { existsSync, readFileSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { link, records, recoveryKeyOf } from './devicekit.mjs';
import { auditPage, browser, buildSotto, launch, loadSDK, Person, png, programAt, Relay, scratch } from './kit.mjs';
import { until } from './pushkit.mjs';
import { Installation, releasesFrom } from './releasekit.mjs';

const videoBytes = process.env.TEST_FULL_SIZE ? 40 << 20 : (10 << 20) + 1;

const row = (p, text) => p.page.locator('.messages li').filter({ hasText: text });
const lacks = (p, text) => row(p, text).waitFor({ state: 'detached' });
const showsPhoto = (p, name) => p.page.getByRole('img', { name, exact: true }).waitFor();
const said = (p) => p.page.locator('.messages .said').allTextContents();
const letter = (name, ref) => `[File: ${name}]\nTo get it, reload this page, or run: sotto get ${ref}`;

function pick(p, name, content = png()) {
  const path = join(scratch(), name);
  writeFileSync(path, content);
  return p.page.setInputFiles('#pick', path);
}

async function download(p, name) {
  const button = p.page.getByRole('button', { name: `Download ${name}` });
  const [saved] = await Promise.all([p.page.waitForEvent('download'), button.dispatchEvent('click')]);
  return readFileSync(await saved.path());
}

/** Runs in a page, and returns the bytes of a short video. */
async function recordVideo() {
  const canvas = document.createElement('canvas');
  const stream = canvas.captureStream();
  const recorder = new MediaRecorder(stream, { mimeType: 'video/webm;codecs=vp8' });
  const parts = [];
  recorder.addEventListener('dataavailable', ({ data }) => parts.push(data));
  recorder.start(50);
  for (let frame = 0; parts.filter(({ size }) => size > 10).length < 3; frame++) {
    canvas.getContext('2d').fillStyle = `hsl(${frame * 9} 60% 50%)`;
    canvas.getContext('2d').fillRect(0, 0, canvas.width, canvas.height);
    await new Promise(requestAnimationFrame);
  }
  await new Promise((resolve) => {
    recorder.addEventListener('stop', resolve);
    recorder.stop();
  });
  return [...new Uint8Array(await new Blob(parts).arrayBuffer())];
}

/** Returns a second of silence as a WAV file. */
function silence() {
  const head = '52494646641f000057415645666d74201000000001000100401f0000401f00000100080064617461401f0000';
  return Buffer.concat([Buffer.from(head, 'hex'), Buffer.alloc(8000, 128)]);
}

const entriesOf = async (p) => (await records(p, 'talk')).flat();

/** Makes the page believe that the messages of its only chat have not arrived, as it does when their receipts are lost. */
async function markAsFailed(p) {
  await p.page.evaluate(() => new Promise((resolve) => {
    indexedDB.open('sotto').addEventListener('success', ({ target: { result: database } }) => {
      const transaction = database.transaction('values', 'readwrite');
      const request = transaction.objectStore('values').openCursor(IDBKeyRange.bound('demo/talk/', 'demo/talk0'));
      request.addEventListener('success', ({ target: { result: cursor } }) => {
        cursor.update(cursor.value.map((entry) => ({ ...entry, progress: 'failed' })));
      });
      transaction.addEventListener('complete', () => resolve());
      database.close();
    });
  }));
  await p.page.reload();
}

async function refOf(p, name) {
  let ref;
  await until(async () => (ref = (await entriesOf(p)).find(({ text }) => text === name)?.ref));
  return ref;
}

/** Closes the page of a shared identity once the relay has all that the other device needs. */
async function leave(p) {
  await until(async () => (await entriesOf(p)).every(({ copyPlaces }) => copyPlaces));
  await until(async () => (await records(p, 'retraction')).every((record) => record.letter));
  await until(async () => (await records(p, 'upload')).every(({ stage }) => stage === 'shared'));
  await until(async () => (await records(p, 'deletion')).length === 0);
  await p.page.close();
}

async function openChat(p, other) {
  await p.open();
  await p.go(`chats/${other.key}`);
}

describe('attachments', { skip: !existsSync(browser) && `there is no ${browser}` }, () => {
  let chromium, relay, sdk;

  before(async () => {
    relay = new Relay(buildSotto(), ['--limit', 'file-ttl=90d']); // a date beyond a year is not shown
    [chromium, sdk] = await Promise.all([launch(), loadSDK(), relay.start()]);
  });

  after(async () => {
    await chromium?.close();
    await relay?.stop();
  });

  async function come(t, count, at = relay) {
    const people = await Promise.all(Array.from({ length: count }, () => Person.come(chromium, at)));
    t.after(async () => {
      await Promise.all(people.map((p) => p.context.close()));
      assert.deepEqual(people.flatMap((p) => p.faults), []);
    });
    return people;
  }

  const befriend = (ann, bob) => Promise.all([ann.add(bob, 'Bob'), bob.add(ann, 'Ann')]);

  async function exists(client, ref) {
    try {
      await (await sdk.openFile(client, ref)).stream.cancel();
      return true;
    } catch (err) {
      assert.equal(err.code, 'not-found');
      return false;
    }
  }

  test('four devices that are never online together show texts, twelve photos and a video once each', async (t) => {
    const [ann, annLaptop, bob, bobLaptop] = await come(t, 4);
    const observer = await programAt(t, sdk, relay);
    await befriend(ann, bob);
    await Promise.all([link(ann, annLaptop), link(bob, bobLaptop)]);
    for (const [p, name] of [[annLaptop, 'Bob'], [bobLaptop, 'Ann']]) {
      await p.go('chats');
      await p.page.locator('.contacts').getByText(name).waitFor();
    }
    for (const p of [annLaptop, bob, bobLaptop]) await leave(p);

    const video = randomBytes(videoBytes);
    const photos = Array.from({ length: 12 }, (_, i) => `photo ${i}.png`);
    let expected = ['look', ...photos, 'a mistake', 'video.mp4'];
    await ann.go(`chats/${bob.key}`);
    await ann.say('look');
    for (const name of photos) await pick(ann, name);
    await ann.sees(photos.at(-1), '✓ sent');
    await ann.say('a mistake');
    await pick(ann, 'video.mp4', video);
    await ann.sees('video.mp4', /available until.*✓ sent/);
    const refs = await Promise.all([photos[0], photos[1], 'video.mp4'].map((name) => refOf(ann, name)));
    await leave(ann);

    for (const [p, other, answer] of [[bob, ann, 'lovely'], [bobLaptop, ann, 'again!'], [annLaptop, bob, 'thanks']]) {
      await openChat(p, other);
      for (const name of photos) await showsPhoto(p, name);
      assert.ok(video.equals(await download(p, 'video.mp4')));
      await p.sees(expected.at(-1));
      await p.say(answer);
      await p.sees(answer, '✓ sent');
      expected.push(answer);
      assert.deepEqual((await said(p)).toSorted(), expected.toSorted());
      if (p === bob) assert.deepEqual(await said(p), expected);
      assert.deepEqual((await entriesOf(p)).filter((e) => e.copyFiles || (e.ref && sdk.parseRef(e.ref).token)), []);
      if (p !== annLaptop) await leave(p);
    }

    await t.test('the author’s other device deletes for both while it is offline', async () => {
      const deleted = ['a mistake', photos[0]];
      await annLaptop.disconnect(`chats/${bob.key}`);
      for (const text of deleted) await annLaptop.choose('Delete for both', text);
      for (const text of deleted) await lacks(annLaptop, text);
      await annLaptop.page.reload();
      await until(async () => !(await exists(observer, refs[0])));
      await leave(annLaptop);
      expected = expected.filter((text) => !deleted.includes(text));
      for (const [p, other] of [[bobLaptop, ann], [bob, ann], [ann, bob]]) {
        await openChat(p, other);
        await p.sees('thanks');
        for (const text of deleted) await lacks(p, text);
        assert.deepEqual((await said(p)).toSorted(), expected.toSorted());
        await leave(p);
      }
    });

    await t.test('removing the chat erases no file, erasing the data does, and fetched photos stay', async () => {
      await openChat(annLaptop, bob);
      await annLaptop.click('Details');
      await annLaptop.click('Remove');
      await annLaptop.page.waitForURL(/#\/chats$/);
      await until(async () => (await records(annLaptop, 'deletion')).length === 0);
      assert.ok(await exists(observer, refs[1]));
      await annLaptop.go('relay');
      await annLaptop.click('Erase my data on the relay');
      await annLaptop.page.getByText('has erased your data').waitFor();
      for (const ref of refs) assert.equal(await exists(observer, ref), false);
      await openChat(bob, ann);
      await showsPhoto(bob, photos[1]);
    });
  });

  test('the attachments and deletions that the page of d6342203 has stored as texts take effect after an upgrade', async (t) => {
    const old = await Installation.start(t, chromium, 'd6342203');
    const [ann, bob] = await Promise.all([old.person(), old.program()]);
    await recoveryKeyOf(ann); // from now on, the page copies its letters
    await ann.add(bob, 'Bob');
    const sendPhoto = async (name) => {
      const ref = await old.sdk.putFile(bob, new Blob([png()]), { name, type: 'image/png' });
      return bob.send(ann.key, letter(name, ref), { until: 'read' });
    };
    await sendPhoto('kept.png');
    const { id } = await sendPhoto('regret.png');
    await bob.send(ann.key, `[Deleted message: ${id}]`, { until: 'read' });
    for (const text of ['[File: kept.png]', '[File: regret.png]', '[Deleted message']) await ann.sees(text);

    await old.upgrade();
    await openChat(ann, bob);
    await showsPhoto(ann, 'kept.png');
    for (const text of ['regret.png', '[Deleted']) await lacks(ann, text);
  });

  for (const release of releasesFrom('fa4b8bfe')) {
    test(`an attachment that the page of ${release} has deleted offline is erased after an upgrade`, async (t) => {
      const old = await Installation.start(t, chromium, release);
      const [ann, bob] = await Promise.all([old.person(), old.person()]);
      await befriend(ann, bob);
      for (const name of ['kept.png', 'regret.png']) {
        await pick(ann, name);
        await showsPhoto(bob, name);
        await ann.sees(name, '✓✓');
      }
      const ref = await refOf(ann, 'regret.png');
      await ann.disconnect(`chats/${bob.key}`);
      await ann.choose('Delete for both', 'regret.png');
      await lacks(ann, 'regret.png');
      assert.equal((await records(ann, 'retraction')).length, 1);

      await old.upgrade();
      const observer = await programAt(t, sdk, old.relay);
      assert.ok(await exists(observer, ref));
      await openChat(bob, ann);
      await showsPhoto(bob, 'regret.png');
      await openChat(ann, bob);
      await showsPhoto(ann, 'kept.png');
      await lacks(bob, 'regret.png');
      await until(async () => !(await exists(observer, ref)));
      await until(async () => (await records(ann, 'retraction')).length === 0);
    });
  }

  test('a reload during an upload, or after its letter, leaves one message and one file', async (t) => {
    const [ann, bob] = await come(t, 2);
    await befriend(ann, bob);
    // The page ends before it has noted that the upload is complete, that it has a reference, or that the letter is sent.
    for (const [i, lost] of ['"stage":"complete"', '"ref"', '"sentAs"'].entries()) {
      const name = `${i}.png`;
      await ann.page.evaluate((field) => {
        const { put } = IDBObjectStore.prototype;
        IDBObjectStore.prototype.put = function (value, key) {
          window.isCut ||= /^demo\/(talk|upload)\//.test(key) && JSON.stringify([value].flat().at(-1)).includes(field);
          if (window.isCut && field !== '"sentAs"') WebSocket.prototype.send = () => {};
          return window.isCut ? this.get(key) : put.call(this, value, key);
        };
      }, lost);
      await pick(ann, name);
      await until(() => ann.page.evaluate(() => window.isCut));
      if (lost === '"sentAs"') await showsPhoto(bob, name);
      await ann.page.reload();
      await ann.sees(name, '✓✓');
      await showsPhoto(bob, name);
    }
    for (const p of [ann, bob]) assert.deepEqual(await said(p), ['0.png', '1.png', '2.png']);
    await until(async () => (await records(ann, 'upload')).length === 3);
  });

  test('three videos hold up no photo or text, and a cancelled one can be sent again', async (t) => {
    const [ann, bob] = await come(t, 2);
    await befriend(ann, bob);
    await ann.page.evaluate(() => {
      const gate = new Promise((resolve) => (window.letVideosGo = resolve));
      const { slice } = Blob.prototype;
      Blob.prototype.slice = function (...range) {
        const part = slice.apply(this, range);
        if (this.size >= 2e6) part.arrayBuffer = () => gate.then(() => Blob.prototype.arrayBuffer.call(part));
        return part;
      };
    });
    const videos = ['1.mp4', '2.mp4', '3.mp4'];
    await ann.page.setInputFiles('#pick-original', videos.map((name) => ({ name, mimeType: '', buffer: Buffer.alloc(2e6) })));
    await pick(ann, 'next.png');
    await ann.say('and a text');
    await bob.sees('and a text');
    assert.deepEqual(await said(bob), ['next.png', 'and a text']);
    await ann.click('Cancel 1.mp4');
    await ann.sees('1.mp4', 'cancelled');
    await ann.page.evaluate(() => window.letVideosGo());
    await ann.click('Send again 1.mp4');
    for (const name of videos) await ann.sees(name, '✓✓');
    await until(async () => (await said(bob)).length === 5);
    assert.deepEqual(await said(ann), await said(bob));
  });

  test('video and audio play once they have been fetched, and photos show no size', async (t) => {
    const [ann, bob] = await come(t, 2);
    await befriend(ann, bob);
    const video = Buffer.from(await ann.page.evaluate(recordVideo));
    const unplayable = { 'list.mp4': '#EXTM3U\n', 'clip.html': video, 'broken.webm': video.subarray(0, 8) };
    for (const [name, content] of Object.entries({ ...unplayable, 'clip.WEBM': video, 'voice.wav': silence() })) {
      await pick(ann, name, content);
      await bob.sees(name, 'Download');
      assert.equal(await row(bob, name).locator('video, audio').count(), 0);
      assert.deepEqual(await download(bob, name), Buffer.from(content));
      await bob.page.getByRole('link', { name: `Save ${name}` }).waitFor();
    }
    for (const name of Object.keys(unplayable)) await row(bob, name).locator('video').waitFor({ state: 'detached' });
    const play = (player) => player.evaluate((e) => Object.assign(e, { loop: true, muted: true }).play());
    for (const kind of ['video', 'audio']) await play(bob.page.locator(`${kind}[controls]`));
    await pick(ann, 'photo.png');
    await showsPhoto(bob, 'photo.png');
    assert.deepEqual(await bob.page.locator('video').evaluate((e) => [e.paused, e.videoWidth]), [false, 300]);
    assert.equal(await row(bob, 'photo.png').locator('.state').textContent(), '');
    await auditPage(bob, 'players');

    await ann.go(await ann.createGroup('Family'));
    await pick(ann, 'group.png');
    await ann.page.locator('.messages li:not(.unsent)').filter({ hasText: 'group.png' }).waitFor();
    assert.doesNotMatch(await row(ann, 'group.png').textContent(), /bytes|kB/);
    await pick(ann, 'group.webm', video);
    await ann.click('Download');
    await play(row(ann, 'group.webm').locator('video'));
  });

  test('a file of over 256 MiB is refused for a page, and offered to a program', async (t) => {
    const [[ann, bob], program] = await Promise.all([come(t, 2), programAt(t, sdk, relay, { acceptFile: () => false })]);
    const [huge, small] = ['huge.mp4', 'small.png'].map((name) => join(scratch(), name));
    writeFileSync(huge, '');
    truncateSync(huge, (256 << 20) + 1);
    writeFileSync(small, png());
    await befriend(ann, bob);
    await until(() => program.fetchesFiles(bob.key));
    await ann.page.setInputFiles('#pick', [huge, small]);
    await showsPhoto(bob, 'small.png');
    await ann.page.getByText('huge.mp4 was not sent. They can take files of up to 268.4 MB.').waitFor();
    assert.deepEqual(await said(ann), ['small.png']);

    await ann.disconnect(`chats/${bob.key}`);
    await ann.page.setInputFiles('#pick', huge);
    await ann.sees('huge.mp4', 'waiting to be sent');
    await ann.go('relay');
    await ann.click('Connect');
    await ann.go(`chats/${bob.key}`);
    await ann.sees('huge.mp4', 'It is too large for them.');
    assert.deepEqual(await said(bob), ['small.png']);

    await ann.add(program, 'Program');
    await ann.page.setInputFiles('#pick', huge);
    await ann.sees('huge.mp4', 'They did not accept it.');
  });

  test('a file that the relay refuses travels as a live transfer', async (t) => {
    const small = new Relay(relay.program, ['--limit', 'file-bytes=100000']);
    await small.start();
    const [ann, bob] = await come(t, 2, small);
    t.after(() => small.stop());
    await befriend(ann, bob);
    await pick(ann, 'scan.pdf', Buffer.alloc(200_000));
    await bob.click('Accept scan.pdf');
    await ann.sees('scan.pdf', '✓✓');
    await until(async () => (await records(ann, 'upload')).length === 0);
  });

  test('a stranger’s photos wait for consent, or until the sender is a contact, and lost files are explained', async (t) => {
    const [[bob], eve] = await Promise.all([come(t, 1), programAt(t, sdk, relay)]);
    const send = async (name, content = png()) => {
      const ref = await sdk.putFile(eve, content);
      await eve.send(bob.key, letter(name, ref), { until: 'read' });
      return ref;
    };
    await bob.go(`chats/${eve.key}`);
    for (let i = 0; i < 6; i++) await send(`${i}.png`);
    await sdk.eraseFile(eve, await send('gone.png'));
    await send('huge.png', Buffer.alloc((10 << 20) + 1));
    await bob.click('Download 1.png');
    await showsPhoto(bob, '1.png');
    assert.equal((await records(bob, 'file')).length, 1);
    await auditPage(bob, 'a stranger’s files');
    await bob.add(eve, 'Eve');
    for (let i = 0; i < 6; i++) await showsPhoto(bob, `${i}.png`);
    await bob.sees('gone.png', 'This file has expired or was deleted.');
    await bob.sees('huge.png', /Download.*10\.5 MB · available until/);
    assert.equal((await records(bob, 'file')).length, 6);
  });

  test('deleting for both removes every attempt of a message, also from another device', async (t) => {
    const [ann, laptop, bob] = await come(t, 3);
    await befriend(ann, bob);
    await ann.say('regretted');
    await until(async () => (await entriesOf(ann))[0]?.progress === 'read');
    await markAsFailed(ann);
    await ann.page.getByRole('button', { name: /^Send again/ }).click();
    await ann.sees('regretted', '✓✓');
    await until(async () => (await said(bob)).length === 2);
    await link(ann, laptop);
    await laptop.go(`chats/${bob.key}`);
    await until(async () => (await records(laptop, 'fetches-files-v1')).length === 1);
    await laptop.choose('Delete for both', 'regretted');
    await until(async () => (await said(bob)).length === 0);
  });

  test('deleting for both erases a photo that was sent again', async (t) => {
    const [[ann, bob], observer] = await Promise.all([come(t, 2), programAt(t, sdk, relay)]);
    await befriend(ann, bob);
    await until(() => observer.fetchesFiles(bob.key));
    await pick(ann, 'twice.png');
    await until(async () => (await entriesOf(ann))[0]?.progress === 'read');
    await markAsFailed(ann);
    await ann.page.getByRole('button', { name: /^Send again/ }).click();
    await ann.sees('twice.png', '✓✓');
    await until(async () => (await records(bob, 'file')).length > 0);
    const ref = await refOf(ann, 'twice.png');
    await ann.choose('Delete for both', 'twice.png');
    await until(async () => (await row(bob, 'twice.png').count()) === 0);
    await until(async () => (await records(bob, 'file')).length === 0 && !(await exists(observer, ref)));
  });

  test('only its author deletes a message, also before it has arrived', async (t) => {
    const identity = await sdk.Identity.generate();
    const [[bob], ann, eve] = await Promise.all([come(t, 1), programAt(t, sdk, relay, { identity }), programAt(t, sdk, relay)]);
    const retract = (from, id) => from.send(bob.key, `[Deleted message: ${id}]`, { until: 'read' });
    const received = new Promise((resolve) => ann.on('message', resolve));
    await bob.add(ann, 'Ann');
    await bob.say('by Bob');
    await retract(ann, (await received).id);
    await retract(eve, (await ann.send(bob.key, 'by Ann')).id);
    await retract(ann, (await ann.send(bob.key, 'regretted')).id);

    ann.disconnect();
    const { id } = await ann.send(bob.key, 'late', { until: 'queued' });
    const twin = await programAt(t, sdk, relay, { identity });
    await retract(twin, id);
    await twin.close();
    await bob.page.reload();
    await ann.connect();
    await ann.send(bob.key, 'the end');
    await bob.sees('the end');
    assert.deepEqual(await said(bob), ['by Bob', 'by Ann', 'the end']);
  });
});
