// The declarations that commit 6ba59dc exported, without private members. `npm test` compiles
// this file, and so fails if the API no longer fits them. Do not adapt them to a change.

import type {
  AcceptFile, Body, Client, ClientEvents, ClientOptions, FileBody, FileOffer, FileProgress, fingerprint, formatPairing,
  Gap, Group, GroupOption, Identity, IdentityKeys, IndexedDBStorage, JSONBody, Key, Letter, loadIdentity,
  loadOrCreateIdentity, MemoryStorage, Names, Off, OwnCode, Pairing, parsePairing, Protection, Publication, Receipt,
  RelayCode, RelayInfo, Room, saveIdentity, SendFileOptions, SendOptions, Server, SottoError, Status, Storage,
  WebSocketClass, WebSocketLike, WebStorage,
} from '../../src/index.js';
import type {
  addressOfKey, JsonClient, JsonClientEvents, JsonClientOptions, JsonMessage, JsonPublication,
} from '../../src/json/index.js';

type Fits<A extends B, B> = A;

export type Checks = [
  Fits<typeof Client, typeof ReleasedClient>,
  Fits<ClientEvents, ReleasedClientEvents>,
  Fits<ReleasedClientOptions, ClientOptions>, Fits<keyof ReleasedClientOptions, keyof ClientOptions>,
  Fits<typeof fingerprint, typeof releasedFingerprint>,
  Fits<typeof Identity, Pick<typeof ReleasedIdentity, keyof typeof ReleasedIdentity>>,
  Fits<ReleasedIdentityKeys, IdentityKeys>, Fits<IdentityKeys, ReleasedIdentityKeys>, Fits<keyof ReleasedIdentityKeys, keyof IdentityKeys>,
  Fits<ReleasedKey, Key>, Fits<Key, ReleasedKey>,
  Fits<typeof formatPairing, typeof releasedFormatPairing>,
  Fits<ReleasedPairing, Pairing>, Fits<Pairing, ReleasedPairing>, Fits<keyof ReleasedPairing, keyof Pairing>,
  Fits<typeof parsePairing, typeof releasedParsePairing>,
  Fits<ReleasedOwnCode, OwnCode>, Fits<OwnCode, ReleasedOwnCode>,
  Fits<ReleasedRelayCode, RelayCode>, Fits<RelayCode, ReleasedRelayCode>,
  Fits<typeof SottoError, typeof ReleasedSottoError>,
  Fits<ReleasedOff, Off>, Fits<Off, ReleasedOff>,
  Fits<ReleasedAcceptFile, AcceptFile>,
  Fits<ReleasedFileOffer, FileOffer>, Fits<FileOffer, ReleasedFileOffer>,
  Fits<ReleasedFileProgress, FileProgress>, Fits<FileProgress, ReleasedFileProgress>, Fits<keyof ReleasedFileProgress, keyof FileProgress>,
  Fits<ReleasedSendFileOptions, SendFileOptions>, Fits<keyof ReleasedSendFileOptions, keyof SendFileOptions>,
  Fits<typeof Group, typeof ReleasedGroup>,
  Fits<ReleasedNames, Names>, Fits<Names, ReleasedNames>,
  Fits<ReleasedRelayInfo, RelayInfo>, Fits<RelayInfo, ReleasedRelayInfo>, Fits<keyof ReleasedRelayInfo, keyof RelayInfo>,
  Fits<ReleasedBody, Body>, Fits<Body, ReleasedBody>,
  Fits<ReleasedFileBody, FileBody>, Fits<FileBody, ReleasedFileBody>,
  Fits<ReleasedJSONBody, JSONBody>, Fits<JSONBody, ReleasedJSONBody>,
  Fits<typeof Letter, typeof ReleasedLetter>,
  Fits<ReleasedProtection, Protection>, Fits<Protection, ReleasedProtection>,
  Fits<ReleasedStatus, Status>, Fits<Status, ReleasedStatus>,
  Fits<ReleasedGap, Gap>, Fits<Gap, ReleasedGap>, Fits<keyof ReleasedGap, keyof Gap>,
  Fits<ReleasedGroupOption, GroupOption>, Fits<GroupOption, ReleasedGroupOption>,
  Fits<ReleasedPublication, Publication>, Fits<Publication, ReleasedPublication>,
  Fits<ReleasedRoom, Room>, Fits<Room, ReleasedRoom>,
  Fits<ReleasedReceipt, Receipt>, Fits<Receipt, ReleasedReceipt>,
  Fits<ReleasedSendOptions, SendOptions>, Fits<keyof ReleasedSendOptions, keyof SendOptions>,
  Fits<ReleasedServer, Server>, Fits<Server, ReleasedServer>, Fits<keyof ReleasedServer, keyof Server>,
  Fits<ReleasedWebSocketClass, WebSocketClass>, Fits<WebSocketClass, ReleasedWebSocketClass>,
  Fits<ReleasedWebSocketLike, WebSocketLike>, Fits<WebSocketLike, ReleasedWebSocketLike>, Fits<keyof ReleasedWebSocketLike, keyof WebSocketLike>,
  Fits<typeof IndexedDBStorage, typeof ReleasedIndexedDBStorage>,
  Fits<typeof loadIdentity, typeof releasedLoadIdentity>,
  Fits<typeof loadOrCreateIdentity, typeof releasedLoadOrCreateIdentity>,
  Fits<typeof MemoryStorage, typeof ReleasedMemoryStorage>,
  Fits<typeof saveIdentity, typeof releasedSaveIdentity>,
  Fits<ReleasedStorage, Storage>, Fits<Storage, ReleasedStorage>,
  Fits<typeof WebStorage, typeof ReleasedWebStorage>,
  Fits<typeof JsonClient, typeof ReleasedJsonClient>,
  Fits<JsonClientEvents, ReleasedJsonClientEvents>,
  Fits<ReleasedJsonClientOptions, JsonClientOptions>, Fits<keyof ReleasedJsonClientOptions, keyof JsonClientOptions>,
  Fits<ReleasedJsonMessage, JsonMessage>, Fits<JsonMessage, ReleasedJsonMessage>, Fits<keyof ReleasedJsonMessage, keyof JsonMessage>,
  Fits<ReleasedJsonPublication, JsonPublication>, Fits<JsonPublication, ReleasedJsonPublication>,
  Fits<typeof addressOfKey, typeof releasedAddressOfKey>,
];

declare class ReleasedClient extends Emitter<ClientEvents> {
  constructor(options: ClientOptions);
  get key(): Key;
  get connected(): boolean;
  connect(signal?: AbortSignal): Promise<void>;
  close(): Promise<void>;
  on<K extends keyof ClientEvents>(name: K, f: (value: ClientEvents[K]) => unknown): Off;
  send(to: Key, body: Body, options?: SendOptions): Promise<Receipt>;
  sendFile(to: Key, file: Blob, options?: SendFileOptions): Promise<void>;
  get groups(): Group[];
  createGroup(): Promise<Group>;
  invite(group: Group, member: Key): Promise<void>;
  expel(group: Group, member: Key): Promise<void>;
  subscribe(filter: string, f: (p: Publication) => void, options: GroupOption & { signal?: AbortSignal; }): Promise<() => Promise<void>>;
  publish(topic: string, body: string | Uint8Array, options: GroupOption & { retain?: boolean; }): Promise<void>;
  join(room: string, f: (p: Publication) => void, options: GroupOption & { signal?: AbortSignal; }): Promise<Room>;
  findMatch(game: string, signal?: AbortSignal): Promise<Key>;
  block(key: Key): Promise<void>;
  unblock(key: Key): Promise<void>;
  erase(): Promise<void>;
  capabilities(): Promise<Answer>;
  authorize(token: string): Promise<void>;
  cardSerial(): Promise<bigint>;
  promiseCard(contact: Key, serial: bigint): Promise<void>;
  forgetCard(contact: Key): Promise<void>;
  forgetRelay(url: string): Promise<void>;
  get servers(): Server[];
  get server(): Server;
  selectServer(url: string): Promise<void>;
  addServer(url: string, key?: Key): Promise<void>;
  removeServer(url: string): Promise<void>;
  suggestServer(url: string, signal?: AbortSignal): Promise<void>;
}
interface ReleasedClientEvents {
  connected: RelayInfo & { url: string; };
  disconnected: { error: SottoError; retryIn: number | undefined; };
  insecure: { url: string; };
  message: Letter;
  receipt: Receipt;
  refused: Receipt & { error: SottoError; };
  file: FileProgress;
  group: Group;
  gap: Gap;
  error: Error;
  serversChanged: Server[];
}
interface ReleasedClientOptions {
  identity: Identity;
  url: string | { url: string; key?: Key; }[];
  relay?: Key;
  storage?: Storage;
  WebSocket?: WebSocketClass;
  allowLegacy?: boolean;
  token?: string | (() => string | Promise<string>);
  x25519?(contact: Key): Bytes | undefined;
  acceptFile?: AcceptFile;
  acceptGroup?(owner: Key, id: string): boolean;
  backoff?: { min?: number; max?: number; };
  pending?: { messages?: number; bytes?: number; };
}
declare function releasedFingerprint(key: Key): Promise<string>;
declare class ReleasedIdentity {
  readonly key: Key;
  readonly public: Bytes;
  readonly derived: X25519Pair;
  readonly x25519: X25519Pair;
  static generate(options?: { extractable?: boolean; }): Promise<Identity>;
  static fromSeed(seed: Bytes, options?: { extractable?: boolean; }): Promise<Identity>;
  static fromKeys(keys: IdentityKeys): Identity;
  toKeys(): IdentityKeys;
  withX25519(secret: Bytes): Promise<Identity>;
  get extractable(): boolean;
  sign(msg: Bytes): Promise<Bytes>;
  cardSecret(number: bigint): Promise<Bytes>;
  export(): Promise<string>;
  static import(text: string, options?: { extractable?: boolean; }): Promise<Identity>;
  toJSON(): Key;
}
interface ReleasedIdentityKeys {
  public: Bytes;
  signing: CryptoKey;
  derived: CryptoKey;
  seed: CryptoKey;
  separate?: X25519Pair;
}
type ReleasedKey = string;
declare function releasedFormatPairing(p: Pairing): string;
interface ReleasedPairing {
  key: Key;
  url: string;
  relay?: Key;
  card?: bigint;
}
declare function releasedParsePairing(text: string): Pairing;
type ReleasedOwnCode = 'weak-key' | 'unopened' | 'unknown-key' | 'key-mismatch' | 'legacy-relay' | 'legacy-session' | 'card' | 'identity' | 'disconnected' | 'timeout' | 'aborted' | 'closed' | 'refused' | 'cancelled';
type ReleasedRelayCode = Exclude<(typeof relayCodes)[number], ''> | `code-${number}`;
declare class ReleasedSottoError extends Error {
  readonly code: RelayCode | OwnCode;
  readonly byRelay: boolean;
  readonly name = "SottoError";
  constructor(code: RelayCode | OwnCode, message: string, byRelay?: boolean);
}
type ReleasedOff = () => void;
type ReleasedAcceptFile = (o: FileOffer) => Decision | Promise<Decision>;
interface ReleasedFileOffer {
  from: Key;
  transfer: string;
  name: string;
  size: number;
}
interface ReleasedFileProgress extends FileOffer {
  done: number;
  whole: boolean;
  blob?: Blob;
  error?: SottoError;
}
interface ReleasedSendFileOptions {
  name?: string;
  onProgress?(done: number, size: number): void;
  signal?: AbortSignal;
}
declare class ReleasedGroup {
  readonly owner: Key;
  readonly id: string;
  constructor(
  owner: Key, 
  id: string);
  get epoch(): number;
  get members(): Key[];
}
type ReleasedNames = 'clear' | 'blinded' | 'flat';
interface ReleasedRelayInfo {
  key?: Key;
  version: 1 | 2;
  durable: boolean;
  firstContact: boolean;
}
type ReleasedBody = string | Uint8Array | JSONBody | FileBody;
interface ReleasedFileBody {
  name: string;
  bytes: Uint8Array;
}
interface ReleasedJSONBody {
  json: unknown;
}
declare class ReleasedLetter {
  readonly from: Key;
  readonly id: string;
  readonly protection: Protection;
  constructor(
  from: Key, 
  id: string, protection: Protection, content: Content);
  get type(): 'text' | 'json' | 'file' | 'raw';
  get bytes(): Bytes;
  get name(): string | undefined;
  get text(): string;
  json(): unknown;
}
type ReleasedProtection = 'sealed' | 'encrypted' | 'signed' | 'legacy' | 'unsigned' | 'clear';
type ReleasedStatus = 'queued' | 'written' | 'handed' | 'stored' | 'read';
interface ReleasedGap {
  topic?: string;
  room?: string;
}
type ReleasedGroupOption = {
  group: Group;
  names?: Names;
  clear?: false;
} | {
  clear: true;
  group?: undefined;
};
interface ReleasedPublication {
  name: string;
  from: Key;
  id: string;
  bytes: Bytes;
  text: string;
  retained: boolean;
}
interface ReleasedRoom {
  readonly name: string;
  readonly members: number;
  send(body: string | Uint8Array): Promise<void>;
  leave(): Promise<void>;
}
interface ReleasedReceipt {
  id: string;
  to: Key;
  status: Status;
}
interface ReleasedSendOptions {
  protection?: 'sealed' | 'signed' | 'clear';
  until?: Status;
  ephemeral?: boolean;
  signal?: AbortSignal;
}
interface ReleasedServer {
  url: string;
  key?: Key;
  discovered: boolean;
}
type ReleasedWebSocketClass = new (url: string) => WebSocketLike;
interface ReleasedWebSocketLike {
  binaryType: string;
  readonly bufferedAmount: number;
  send(data: Uint8Array<ArrayBuffer> | string): void;
  close(code?: number, reason?: string): void;
  // oxlint-disable-next-line no-explicit-any
  addEventListener(type: 'open' | 'message' | 'close' | 'error', listener: (event: any) => void): void;
}
declare class ReleasedIndexedDBStorage implements Storage {
  readonly holdsKeys = true;
  readonly persistent = true;
  constructor(name?: string, factory?: IDBFactory);
  get(name: string): Promise<unknown>;
  set(name: string, value: unknown): Promise<void>;
  add(name: string, value: unknown): Promise<boolean>;
  delete(name: string): Promise<void>;
  list(prefix: string): Promise<[string, unknown][]>;
}
declare function releasedLoadIdentity(storage: Storage, name?: string): Promise<Identity | undefined>;
declare function releasedLoadOrCreateIdentity(storage: Storage, options?: {
  name?: string;
  extractable?: boolean;
}): Promise<Identity>;
declare class ReleasedMemoryStorage implements Storage {
  readonly holdsKeys = true;
  readonly persistent: boolean;
  get(name: string): Promise<unknown>;
  set(name: string, value: unknown): Promise<void>;
  add(name: string, value: unknown): Promise<boolean>;
  delete(name: string): Promise<void>;
  list(prefix: string): Promise<[string, unknown][]>;
}
declare function releasedSaveIdentity(storage: Storage, identity: Identity, name?: string): Promise<boolean>;
interface ReleasedStorage {
  readonly holdsKeys: boolean;
  readonly persistent: boolean;
  get(name: string): Promise<unknown>;
  set(name: string, value: unknown): Promise<void>;
  add(name: string, value: unknown): Promise<boolean>;
  delete(name: string): Promise<void>;
  list(prefix: string): Promise<[name: string, value: unknown][]>;
}
declare class ReleasedWebStorage implements Storage {
  readonly holdsKeys = false;
  readonly persistent = true;
  constructor(area?: WebStorageArea, prefix?: string);
  get(name: string): Promise<unknown>;
  set(name: string, value: unknown): Promise<void>;
  add(name: string, value: unknown): Promise<boolean>;
  delete(name: string): Promise<void>;
  list(prefix: string): Promise<[string, unknown][]>;
}
declare class ReleasedJsonClient extends Emitter<JsonClientEvents> {
  address: string | undefined;
  constructor(options: JsonClientOptions);
  get key(): string;
  connect(signal?: AbortSignal): Promise<void>;
  close(): Promise<void>;
  send(to: string, body: string | Uint8Array, o?: { id?: string; acked?: boolean; signal?: AbortSignal; }): Promise<void>;
  announce(to: string, signal?: AbortSignal): Promise<void>;
  forget(address: string): Promise<void>;
  subscribe(filter: string, f: Listener): Promise<() => Promise<void>>;
  publish(topic: string, ct: string, o?: { retain?: boolean; }): Promise<void>;
  join(room: string, f: Listener): Promise<number>;
  sendRoom(room: string, ct: string): Promise<void>;
  leave(room: string): Promise<void>;
  findMatch(game: string, signal?: AbortSignal): Promise<string>;
  capabilities(): Promise<JsonObject>;
}
interface ReleasedJsonClientEvents {
  connected: { address: string; queued: number; proven: boolean; };
  disconnected: { error: SottoError; retryIn: number | undefined; };
  message: JsonMessage;
  queued: { to: string; id?: string; };
  ack: { from: string; id: string; };
  peer: { address: string; key: string; };
  gap: Gap;
  error: Error;
}
interface ReleasedJsonClientOptions {
  url: string;
  identity: Identity;
  address?: string;
  prove?: boolean;
  relay?: Key;
  token?: string;
  storage?: Storage;
  WebSocket?: WebSocketClass;
  cipher?: BoxCipher;
  backoff?: { min?: number; max?: number; };
}
interface ReleasedJsonMessage {
  from: string;
  id?: string;
  bytes: Bytes;
  text: string;
}
interface ReleasedJsonPublication {
  name: string;
  from: string;
  ct: string;
  retained: boolean;
}
declare function releasedAddressOfKey(key: Bytes): Promise<string>;
type Bytes = Uint8Array<ArrayBuffer>;
declare class Emitter<Events extends {
  error: Error;
}> {
  on<K extends keyof Events>(name: K, f: (value: Events[K]) => unknown): Off;
  once<K extends keyof Events>(name: K, f: (value: Events[K]) => unknown): Off;
}
type Answer = Record<string, unknown>;
interface Content {
  type: number;
  name?: string;
  data: Bytes;
}
type Decision = boolean | undefined | WritableStream<Uint8Array>;
declare const relayCodes: readonly ['', 'malformed', 'unsupported-version', 'not-authenticated', 'bad-signature', 'spoofed-sender', 'too-large', 'rate-limited', 'overloaded', 'quota', 'inbox-full', 'storage-full', 'not-here', 'not-in-room', 'invalid-topic', 'invalid-filter', 'retained-full', 'denied', 'replaced', 'going-away', 'hop-limit', 'not-found', 'unknown-verb', 'expired', 'internal'];
interface X25519Pair {
  public: Bytes;
  private: CryptoKey;
}
type WebStorageArea = Pick<globalThis.Storage, 'getItem' | 'setItem' | 'removeItem' | 'key' | 'length'>;
type JsonObject = Record<string, unknown>;
type Listener = (p: JsonPublication) => void;
type BoxCipher = 'xsalsa20' | 'xchacha20';
