// Photos lose their metadata and their excess pixels, unless the user sends the original.

import assert from 'node:assert/strict';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { crc32 } from 'node:zlib';
import { build } from 'esbuild';
import { auditPage, browser, buildSotto, launch, loadSDK, Person, png, Relay, scratch } from './kit.mjs';

const outfile = join(scratch(), 'metadata.mjs');
const source = fileURLToPath(new URL('../../sdk/js/src/photos/metadata.ts', import.meta.url));
await build({ entryPoints: [source], outfile, format: 'esm', bundle: true });
const { withoutMetadata } = await import(outfile);

const seed = Number(process.env.TEST_SEED ?? Math.floor(Math.random() * 2 ** 31) + 1);
console.log(`TEST_SEED=${seed}`);

const bytes = (...parts) => Buffer.concat(parts.map((part) => Buffer.from(part, 'latin1')));
const hex = (text) => Buffer.from(text.replaceAll(' ', ''), 'hex');
const u32 = (n) => hex(n.toString(16).padStart(8, '0'));
const place = 'Secret Street 7';

/** EXIF data that turns the picture to the right, and has a GPS directory with the name of a place. */
const exif = bytes('MM\0*', hex('00000008 0002 0112 0003 00000001 00060000 8825 0004 00000001 00000026 00000000'),
  hex('0001 001c 0007'), u32(place.length), hex('00000038 00000000'), place);

function taggedJPEG(jpeg) {
  const segment = (type, content) => bytes([0xff, type], u32(content.length + 2).subarray(2), content);
  const xmp = bytes('http://ns.adobe.com/xap/1.0/\0', place);
  return bytes(jpeg.subarray(0, 2), segment(0xe1, bytes('Exif\0\0', exif)), segment(0xe1, xmp), segment(0xfe, place), jpeg.subarray(2), place);
}

function taggedPNG(image) {
  const chunk = bytes('tEXt', 'Comment\0', place);
  return bytes(image.subarray(0, 33), u32(chunk.length - 4), chunk, u32(crc32(chunk)), image.subarray(33), place);
}

function animatedGIF(comment = '') {
  const frame = hex('21f904000a000000 2c000000000100010000 02024401 00');
  return bytes('GIF89a', hex('0100 0100 800000 000000 ffffff 21ff0b'), 'NETSCAPE2.0', hex('03010000 00'), frame, comment, frame, ';');
}

function animatedWebP(flags, ...more) {
  const chunk = (type, content) => bytes(type, u32(content.length).reverse(), content, Buffer.alloc(content.length % 2));
  const frame = chunk('ANMF', bytes(Buffer.alloc(12), hex('64000000'), chunk('VP8L', hex('2f00000010071011118888fe0700'))));
  const head = [chunk('VP8X', bytes([flags], Buffer.alloc(9))), chunk('ANIM', Buffer.alloc(6))];
  return chunk('RIFF', bytes('WEBP', ...head, frame, frame, ...more.map(([type, content]) => chunk(type, content))));
}

const plainJPEG = hex('ffd8 ffdb0003 00 ffda0003 00 12ff0034ffd056 ffd9');
const onlyOrientation = bytes(hex('ffe10022'), 'Exif\0\0MM\0*', hex('00000008 0001 0112 0003 00000001 00060000 00000000'));

/** Each has a format, a file with metadata, and the same without. */
const samples = [
  ['jpeg', taggedJPEG(plainJPEG), bytes(plainJPEG.subarray(0, 2), onlyOrientation, plainJPEG.subarray(2))],
  ['png', taggedPNG(png()), png()],
  ['gif', animatedGIF(bytes([0x21, 0xfe, place.length], place, [0])), animatedGIF()],
  ['webp', animatedWebP(0x1e, ['EXIF', exif], ['XMP ', place]), animatedWebP(0x12)],
];

const strip = (format, file) => {
  const result = withoutMetadata(format, new Uint8Array(file));
  return result && Buffer.concat(result.parts);
};

test('removing metadata leaves exactly the picture, also without a browser', async () => {
  const { preparePhoto } = await loadSDK();
  for (const [format, tagged, clean] of samples) {
    const prepared = await preparePhoto(new File([tagged], 'photo'));
    assert.deepEqual([prepared.type, Buffer.from(await prepared.arrayBuffer())], [`image/${format}`, clean]);
  }
  await assert.rejects(preparePhoto(plainJPEG), /must be a File/);
});

test('a damaged file is refused, or yields one with nothing left to remove', () => {
  let state = seed;
  const below = (n) => (state = (state * 48271) % (2 ** 31 - 1)) % n;
  for (let run = 0; run < 4000; run++) {
    const [format, tagged] = samples[run % samples.length];
    const damaged = Buffer.from(tagged.subarray(0, below(4) === 0 ? below(tagged.length) + 1 : undefined));
    for (let left = below(3); left >= 0; left--) damaged[below(damaged.length)] = below(256);
    const result = strip(format, damaged);
    if (result !== undefined) assert.deepEqual(strip(format, result), result, `${format} ${damaged.toString('hex')}`);
  }
});

/** Runs in the page. It returns an image with detail at every scale, and the grain of a sensor. */
async function paint({ width, height, type, start, isOpaque = true }) {
  let state = start;
  const context = new OffscreenCanvas(width, height).getContext('2d');
  for (const [grain, alpha] of [[256, isOpaque ? 1 : 0.3], [64, 0.4], [16, 0.3], [6, 0.2], [3, 0.12], [1, 0.05]]) {
    const noise = new ImageData(Math.min(Math.ceil(width / grain), 1000), Math.min(Math.ceil(height / grain), 1000));
    const pixels = new Uint32Array(noise.data.buffer);
    for (let i = 0; i < pixels.length; i++) pixels[i] = (state = (state * 48271) % (2 ** 31 - 1)) | 0xff000000;
    context.globalAlpha = alpha;
    context.fillStyle = context.createPattern(await createImageBitmap(noise), 'repeat');
    context.setTransform(grain, 0, 0, grain, 0, 0);
    context.fillRect(0, 0, width, height);
  }
  const blob = await context.canvas.convertToBlob({ type, quality: 0.92 });
  return new Promise((resolve) => {
    const reader = new FileReader();
    reader.addEventListener('load', () => resolve(reader.result.split(',')[1]));
    reader.readAsDataURL(blob);
  });
}

describe('photos', { skip: !existsSync(browser) && `there is no ${browser}` }, () => {
  let chromium, relay, ann, ben, small;

  const image = async (options) => Buffer.from(await ann.page.evaluate(paint, { type: 'image/jpeg', start: seed, ...options }), 'base64');
  const file = (name, buffer) => ({ name, mimeType: 'application/octet-stream', buffer });
  const preview = (name) => ben.page.getByRole('button', { name: `Enlarge ${name}` });

  async function pick(choice, ...files) {
    await ann.click('Send files');
    const [chooser] = await Promise.all([ann.page.waitForEvent('filechooser'), ann.page.getByRole('button', { name: choice }).click()]);
    await chooser.setFiles(files);
  }

  /** Enlarges a photo with the keyboard, and saves it. */
  async function received(name) {
    await preview(name).press('Enter');
    const dialog = ben.page.getByRole('dialog', { name });
    const size = await dialog.getByRole('img').evaluate((e) => e.decode().then(() => [e.naturalWidth, e.naturalHeight]));
    const [download] = await Promise.all([ben.page.waitForEvent('download'), dialog.getByRole('link', { name: 'Save' }).click()]);
    await ben.page.keyboard.press('Escape');
    await dialog.waitFor({ state: 'detached' });
    return { size, content: readFileSync(await download.path()) };
  }

  before(async () => {
    relay = new Relay(buildSotto());
    [chromium] = await Promise.all([launch(), relay.start()]);
    const phone = { viewport: { width: 390, height: 760 }, hasTouch: true };
    [ann, ben] = await Promise.all([Person.come(chromium, relay, phone), Person.come(chromium, relay, phone)]);
    await Promise.all([ann.add(ben, 'Ben'), ben.add(ann, 'Ann')]);
    small = taggedJPEG(await image({ width: 300, height: 200 }));
  });

  after(async () => {
    await chromium?.close();
    await relay?.stop();
  });

  test('12 megapixels travel upright, without their place, in a fifth of the bytes, and before a later text', async (t) => {
    const original = taggedJPEG(await image({ width: 4032, height: 3024 }));
    // A shared identity uploads no second copy for its other devices.
    await ann.go('me');
    await ann.click('Show my recovery key');
    await ann.page.locator('#recovery-key').waitFor();
    await ann.go(`chats/${ben.key}`);
    ann.sent = [];
    await pick('Photo or file', file('large.jpg', original), file('small.jpg', small));
    await ann.say('two photos');
    await ben.sees('two photos');
    const large = await received('large.jpg');
    await ann.sees('two photos', '✓✓');
    const sent = Buffer.concat(ann.sent).length;
    ann.sent = undefined;
    t.diagnostic(`${sent} bytes were sent for ${original.length}`);
    assert.ok(sent <= original.length / 5 && sent < 1.5 * large.content.length);
    const unscaled = await received('small.jpg');
    assert.deepEqual([large.size, unscaled.size], [[1200, 1600], [200, 300]]);
    for (const { content } of [large, unscaled]) assert.ok(!content.includes(place) && !content.includes('Exif'));
    assert.deepEqual(await ben.page.locator('.said').allTextContents(), ['large.jpg', 'small.jpg', 'two photos']);
    assert.deepEqual(await ben.page.locator('.said:visible').allTextContents(), ['two photos']);
  });

  test('while photos are being prepared, the page counts them and warns of leaving', async () => {
    const warns = () => ann.page.evaluate(() => !dispatchEvent(new Event('beforeunload', { cancelable: true })));
    await ann.page.evaluate(() => {
      const decode = createImageBitmap;
      const gate = new Promise((resolve) => (window.letPhotosGo = resolve));
      window.createImageBitmap = (...args) => gate.then(() => decode(...args));
    });
    await pick('Photo or file', file('first.jpg', small), file('last.jpg', small));
    const status = ann.page.getByText('Preparing 2 files. Keep this page open.');
    const during = [await status.isVisible(), await warns()];
    await ann.page.evaluate(() => window.letPhotosGo());
    await preview('last.jpg').waitFor();
    assert.deepEqual([...during, await status.isVisible(), await warns()], [true, true, false, false]);
  });

  test('the menu and the enlarged photo are accessible, and a tap beside the photo closes it', async () => {
    await ann.click('Send files');
    await auditPage(ann, 'the menu');
    await ann.page.keyboard.press('Escape');
    await preview('large.jpg').tap();
    await auditPage(ben, 'the enlarged photo');
    await ben.page.touchscreen.tap(200, 750);
    await ben.page.getByRole('dialog').waitFor({ state: 'detached' });
  });

  test('the original is the same byte for byte', async () => {
    await pick('Original as a file', file('original.jpg', small));
    assert.deepEqual((await received('original.jpg')).content, small);
  });

  test('screenshots and animations keep their pixels, and a large PNG its transparency', async () => {
    const glass = await image({ width: 3200, height: 40, type: 'image/png', isOpaque: false });
    const kept = samples.slice(1);
    await pick('Photo or file', ...kept.map(([format, tagged]) => file(`kept.${format}`, tagged)), file('glass.png', taggedPNG(glass)));
    for (const [format, , clean] of kept) assert.deepEqual((await received(`kept.${format}`)).content, clean, format);
    const { content } = await received('glass.png');
    assert.ok(!content.includes(place));
    assert.equal(content[25], 6, 'the color type of a PNG with an alpha channel');
  });

  test('in a group too, a photo loses its place', async () => {
    const path = await ann.createGroup('Family');
    await ann.click('Add Ben');
    await ann.go(path);
    await pick('Photo or file', file('group.jpg', small));
    await ben.go(path);
    const { size, content } = await received('group.jpg');
    assert.deepEqual(size, [200, 300]);
    assert.ok(!content.includes(place));
  });

  test('a photo that cannot be decoded goes only with consent', async () => {
    const heic = bytes(u32(16), 'ftypheic', u32(0), exif);
    ann.agrees = false;
    await Promise.all([ann.page.waitForEvent('dialog'), pick('Photo or file', file('refused.heic', heic))]);
    assert.match(ann.asked, /cannot remove details such as the location from refused\.heic/);
    ann.agrees = true;
    await pick('Photo or file', file('agreed.heic', heic));
    await ann.sees('agreed.heic');
    assert.equal(await ann.page.getByText('refused.heic').count(), 0);
  });

  test('a pasted image is sent, unless it only depicts a text', async () => {
    const paste = (name, text) => ann.page.getByLabel('Message', { exact: true }).evaluate((field, clip) => {
      const clipboardData = new DataTransfer();
      clipboardData.items.add(new File([new Uint8Array(clip.content)], clip.name));
      clipboardData.setData('text/plain', clip.text);
      return field.dispatchEvent(new ClipboardEvent('paste', { clipboardData, bubbles: true, cancelable: true }));
    }, { name, text, content: [...taggedPNG(png())] });
    assert.equal(await paste('paragraph.png', 'Dear Ben'), true, 'the browser may paste the text');
    assert.equal(await paste('pasted.png', ''), false);
    assert.deepEqual((await received('pasted.png')).content, png());
    assert.equal(await preview('paragraph.png').count(), 0);
  });

  test('a browser that falsifies its canvas sends the whole picture, still without its place', async () => {
    await ann.page.evaluate(() => {
      CanvasRenderingContext2D.prototype.getImageData = (x, y, width, height) =>
        new ImageData(new Uint8ClampedArray(4 * width * height).fill(255), width);
    });
    await pick('Photo or file', file('guarded.jpg', small));
    assert.deepEqual(await received('guarded.jpg'), { size: [200, 300], content: strip('jpeg', small) });
    assert.deepEqual([...ann.faults, ...ben.faults], []);
  });
});
