// The tokens that erase the user's attachments (spec messenger.md, "Erasing attachments"). They are kept apart from the chats,
// which they outlive, and cannot open a file.

import { DeviceLog } from '../../../sdk/js/src/devices/index.js';
import { eraseFile } from '../../../sdk/js/src/files/index.js';
import type { Client, Key, Storage } from '../../../sdk/js/src/index.js';
import { serial } from '../util/serial.js';
import { isUnsupported } from '../util/problems.js';
import { hasCode } from '../util/storedfiles.js';

interface Upload {
  /** That of its message. */
  id: string;
  token: string;
  relay: Key;
  /** In ms since 1970. It is unknown until the upload is complete. The relay may keep the file for longer. */
  expires?: number;
}

interface UploadRecord extends Upload {
  version: 1;
  /** It is `shared` once the device log has it. */
  stage: 'begun' | 'complete' | 'shared' | 'unwanted';
}

type Item = ({ type: 'upload' } & Upload) | { type: 'erase'; id: string };

export class FileTokens {
  private client!: Client;
  private log: DeviceLog | undefined;
  private relay: Key = '';
  private loading: Promise<Map<string, UploadRecord>> | undefined;

  /** Does what the records call for. What fails is tried again after the next change or login. */
  private readonly settle = serial(async () => {
    const records = await this.records().catch(this.onError);
    await Promise.all([...(records?.values() ?? [])].map((record) => this.advance(record).catch(this.onError)));
  });

  constructor(private readonly storage: Storage, private readonly self: Key, private readonly onError: (err: unknown) => void) {}

  listen(client: Client, isShared: boolean): void {
    this.client = client;
    this.log = isShared ? new DeviceLog(client, 'messenger.uploads') : undefined;
    this.log?.follow(async (entries) => {
      for (const { data } of entries) await this.apply(decodeUploadItem(data));
    });
    client.on('connected', ({ key }) => {
      this.relay = key!;
      this.settle();
    });
  }

  /** Stores a token before its upload begins. Earlier uploads for the same message are erased first, to free their room. */
  async begin(id: string, token: string): Promise<void> {
    const earlier = await this.markUnwanted(id);
    await Promise.all(earlier.map((record) => this.advance(record).catch(this.onError)));
    await this.put({ version: 1, id, token, relay: this.relay, stage: 'begun' });
  }

  async complete(upload: Required<Upload>): Promise<void> {
    if ((await this.records()).get(upload.token)?.stage === 'begun') await this.put({ version: 1, ...upload, stage: 'complete' });
    this.settle();
  }

  /** Erases the file of a message, now or after a later login, if this device has its token. */
  async discard(id: string): Promise<void> {
    await this.markUnwanted(id);
    this.settle();
  }

  /** Like `discard`, but also if only another device has the token so far. It waits for a connection. */
  async erase(id: string): Promise<void> {
    await this.discard(id);
    await this.append({ type: 'erase', id });
  }

  /** Erases all attachments at the present relay. */
  async eraseAll(): Promise<void> {
    await this.client.capabilities(); // it waits for a login, which shows which relay that is
    const records = [...(await this.records()).values()].filter(({ relay }) => relay === this.relay);
    await Promise.all(records.map((record) => this.eraseNow(record)));
    await this.log?.erase().catch(ignoreMissingLogs);
  }

  private async markUnwanted(id: string): Promise<UploadRecord[]> {
    const records = [...(await this.records()).values()].filter((record) => record.id === id);
    await Promise.all(records.map((record) => this.put(Object.assign(record, { stage: 'unwanted' }))));
    return records;
  }

  private async advance(record: UploadRecord): Promise<void> {
    const { id, token, relay, expires, stage } = record;
    if (relay !== this.relay) return;
    if (stage === 'unwanted') return this.eraseNow(record);
    if (stage !== 'complete' || this.log === undefined) return;
    await this.append({ type: 'upload', id, token, relay, expires: expires! });
    if (record.stage === 'complete') await this.put(Object.assign(record, { stage: 'shared' }));
  }

  private async eraseNow(record: UploadRecord): Promise<void> {
    try {
      await eraseFile(this.client, record.token);
    } catch (err) {
      // A relay that takes no files from this user also refuses to erase the upload that it has refused.
      const wasRefused = record.expires === undefined && hasCode(err, 'unsupported-version', 'denied');
      if (!wasRefused && !hasCode(err, 'not-found')) throw err;
    }
    if (record.relay === this.relay) await this.forget(record); // the user may have selected another meanwhile
  }

  private async append(item: Item): Promise<void> {
    await this.log?.append(JSON.stringify({ version: 1, ...item })).catch(ignoreMissingLogs);
  }

  private async apply(item: Item | undefined): Promise<void> {
    if (item === undefined) return;
    if (item.type === 'erase') return this.discard(item.id);
    const { id, token, relay, expires } = item;
    if (!(await this.records()).has(token)) await this.put({ version: 1, id, token, relay, expires: expires!, stage: 'shared' });
  }

  /** Returns the records by their tokens. */
  private records(): Promise<Map<string, UploadRecord>> {
    this.loading ??= this.load().catch((err: unknown) => {
      this.loading = undefined;
      throw err;
    });
    return this.loading;
  }

  private async load(): Promise<Map<string, UploadRecord>> {
    const records = new Map<string, UploadRecord>();
    for (const [, record] of (await this.storage.list(this.place(''))) as [string, UploadRecord | null][]) {
      if (record?.version !== 1) continue;
      if (record.stage === 'begun') record.stage = 'unwanted'; // the page has ended during the upload
      records.set(record.token, record);
    }
    return records;
  }

  private async put(record: UploadRecord): Promise<void> {
    (await this.records()).set(record.token, record);
    await this.storage.set(this.place(record.token), record);
  }

  private async forget({ token }: UploadRecord): Promise<void> {
    (await this.records()).delete(token);
    await this.storage.delete(this.place(token));
  }

  private place(token: string): string {
    return `demo/upload/${this.self}/${token}`;
  }
}

/** Returns undefined for what is damaged, or from a later version. */
export function decodeUploadItem(data: Uint8Array): Item | undefined {
  let item: Record<string, unknown> | null;
  try {
    item = JSON.parse(new TextDecoder().decode(data)) as typeof item;
  } catch {
    return undefined;
  }
  if (item?.version !== 1 || typeof item.id !== 'string') return undefined;
  const hasToken = typeof item.token === 'string' && /^[0-9a-f]{32}$/.test(item.token);
  const isUpload = item.type === 'upload' && hasToken && typeof item.relay === 'string' && typeof item.expires === 'number';
  return isUpload || item.type === 'erase' ? (item as Item) : undefined;
}

function ignoreMissingLogs(err: unknown): void {
  if (!isUnsupported(err)) throw err;
}
