import { applyAwarenessUpdate, Awareness, encodeAwarenessUpdate, removeAwarenessStates } from 'y-protocols/awareness';
import type * as Y from 'yjs';
import { concat, hex, sha256, utf8 } from '../bytes.js';
import { check, optional, withMethod } from '../check.js';
import type { Client } from '../client.js';
import { asError, type SottoError } from '../errors.js';
import type { Group } from '../groups/group.js';
import type { Publication } from '../publications.js';

const interval = 100; // ms between publications

/** Shares awareness states over a topic of the group, whose name is blinded (spec logs.md, "Yjs"). */
class AwarenessTopic {
  private readonly topic: Promise<string>;
  private online = false;
  private changed = false;
  private asking = false; // the next publication asks the others for their states
  private sending = false;

  constructor(
    private readonly client: Client, private readonly group: Group, name: string, private readonly awareness: Awareness,
    private readonly signal: AbortSignal, private readonly onError: (err: SottoError) => void,
  ) {
    const onUpdate = (changes: Record<string, number[]>): void => {
      if (Object.values(changes).flat().includes(awareness.clientID)) void this.send();
    };
    awareness.on('update', onUpdate);
    signal.addEventListener('abort', () => {
      awareness.off('update', onUpdate);
      if (this.online) this.publish(encodeAwarenessUpdate(awareness, [awareness.clientID], new Map())).catch(() => undefined);
      this.disconnected();
    });
    this.topic = this.subscribe(name);
    this.topic.catch((err: unknown) => this.report(err));
  }

  private async subscribe(name: string): Promise<string> {
    const { group, signal } = this;
    const topic = `yjs/${hex(await sha256(utf8(name)))}`;
    const unsubscribe = await this.client.subscribe(topic, (p) => this.receive(p), { group, names: 'blinded', signal });
    const end = (): void => void unsubscribe().catch(() => undefined);
    if (signal.aborted) end();
    else signal.addEventListener('abort', end);
    return topic;
  }

  connected(): void {
    this.online = this.asking = true;
    this.renew();
  }

  disconnected(): void {
    this.online = false;
    removeAwarenessStates(this.awareness, [...this.awareness.getStates().keys()].filter((id) => id !== this.awareness.clientID), this);
  }

  /** Sends the local state with a new clock, since others ignore one that they have seen. */
  private renew(): void {
    this.awareness.setLocalState(this.awareness.getLocalState());
  }

  private receive({ bytes }: Publication): void {
    if (bytes.length === 0 || this.signal.aborted) return;
    applyAwarenessUpdate(this.awareness, bytes.subarray(1), this);
    if (bytes[0] === 1) this.renew();
  }

  private async send(): Promise<void> {
    this.changed = true;
    if (this.sending) return;
    this.sending = true;
    while (this.changed && this.online) {
      this.changed = false;
      await this.publish(encodeAwarenessUpdate(this.awareness, [this.awareness.clientID])).catch((err: unknown) => this.report(err));
      await new Promise((resolve) => setTimeout(resolve, interval));
    }
    this.sending = false;
  }

  private async publish(update: Uint8Array): Promise<void> {
    const body = concat(Uint8Array.of(this.asking ? 1 : 0), update);
    this.asking = false;
    await this.client.publish(await this.topic, body, { group: this.group, names: 'blinded' });
  }

  private report(err: unknown): void {
    if (!this.signal.aborted) this.onError(asError(err));
  }
}

/** A provider's awareness, which it shares while it is connected. */
export class SharedAwareness {
  readonly awareness: Awareness;
  private topic: AwarenessTopic | undefined;

  constructor(
    private readonly client: Client, private readonly group: Group, private readonly name: string, doc: Y.Doc,
    private readonly option: Awareness | false | undefined, private readonly onError: (err: SottoError) => void,
  ) {
    if (option !== false) check('the option awareness', option, optional(withMethod('getStates', 'an Awareness, or false')));
    this.awareness = option || new Awareness(doc);
  }

  /** Shares it until the signal is aborted. It may follow `destroy`. */
  start(signal: AbortSignal): void {
    if (this.option !== false) this.topic = new AwarenessTopic(this.client, this.group, this.name, this.awareness, signal, this.onError);
  }

  /** Called when the document has been read on a new connection. */
  connected(): void {
    this.topic?.connected();
  }

  disconnected(): void {
    this.topic?.disconnected();
  }

  destroy(): void {
    if (!this.option) this.awareness.destroy();
  }
}
