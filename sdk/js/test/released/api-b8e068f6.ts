// The declarations that commit b8e068f6 exported, without private members. `npm test` compiles
// this file, and so fails if the API no longer fits them. Do not adapt them to a change.

/* oxlint-disable max-lines, typescript/no-explicit-any */

import type { Awareness } from 'y-protocols/awareness';
import type * as Y from 'yjs';
import type {
  AcceptFile, Body, Client, ClientEvents, ClientOptions, ClockSkew, ExtraHeaders, FileBody, FileOffer, FileProgress,
  fingerprint, formatPairing, formatRecoveryKey, Gap, Group, GroupName, GroupOption, GroupTopics, Identity,
  IdentityKeys, IndexedDBStorage, JoinedRoom, JSONBody, Key, Letter, loadIdentity, loadOrCreateIdentity, MemoryStorage,
  Names, normalizeRelayURL, Off, OwnCode, Pairing, parseGroupName, parseKey, parsePairing, parseRecoveryKey,
  parseRelayURL, Presence, Protection, Publication, Receipt, RelayCode, RelayInfo, replaceIdentity, Room, RoomEvents,
  saveIdentity, SendFileOptions, SendOptions, Server, SottoError, Status, Storage, Suite, Token, Unreadable, Watch,
  WebSocketClass, WebSocketLike, WebStorage,
} from '../../src/index.js';
import type {
  addressOfKey, JsonClient, JsonClientEvents, JsonClientOptions, JsonMessage, JsonPublication,
} from '../../src/json/index.js';
import type {
  Allow, allow, allowAll, CallContext, CallError, CallOptions, CallOutcome, Channel, Channels, ChannelsOptions, Handler,
  Listener,
} from '../../src/channel/index.js';
import type {
  AppendOptions, Entry, Log, LogOptions, openLog, Page, Pending,
} from '../../src/history/index.js';
import type {
  Code, Contact, exchangeContacts, Invitation, invite, InviteOptions, join, JoinOptions, PairingOptions, parseCode,
  PurposeError,
} from '../../src/pairing/index.js';
import type {
  ProviderEvents, ProviderOptions, SottoProvider,
} from '../../src/yjs/index.js';
import type {
  FileStorage,
} from '../../src/node/index.js';
import type {
  eraseFile, FileContent, FileRef, openFile, OpenFileOptions, parseRef, putFile, PutFileOptions, StoredFile,
} from '../../src/files/index.js';
import type {
  JoinError, JoinRequest, Link, LinkEvents, LinkOptions, Links, LinkStatus, parseLink, PendingJoin, Refusal,
} from '../../src/links/index.js';
import type {
  disablePush, enablePush, handlePush, HandlePushOptions, notify, onNotificationClick, PushHint, PushLog, PushMessage,
  PushNotification, PushOptions, PushState, pushState, resumePush, updatePush,
} from '../../src/push/index.js';

type Fits<A extends B, B> = A;

export type Checks = [
  Fits<typeof Client, typeof ReleasedClient>,
  Fits<ClientEvents, ReleasedClientEvents>,
  Fits<ReleasedClientOptions, ClientOptions>, Fits<keyof ReleasedClientOptions, keyof ClientOptions>,
  Fits<typeof fingerprint, typeof releasedFingerprint>,
  Fits<typeof Identity, Pick<typeof ReleasedIdentity, keyof typeof ReleasedIdentity>>,
  Fits<ReleasedIdentityKeys, IdentityKeys>, Fits<IdentityKeys, ReleasedIdentityKeys>, Fits<keyof ReleasedIdentityKeys, keyof IdentityKeys>,
  Fits<ReleasedKey, Key>, Fits<Key, ReleasedKey>,
  Fits<typeof parseKey, typeof releasedParseKey>,
  Fits<typeof parseRelayURL, typeof releasedParseRelayURL>,
  Fits<typeof normalizeRelayURL, typeof releasedNormalizeRelayURL>,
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
  Fits<GroupName, ReleasedGroupName>,
  Fits<typeof parseGroupName, typeof releasedParseGroupName>,
  Fits<GroupTopics, ReleasedGroupTopics>,
  Fits<ReleasedNames, Names>, Fits<Names, ReleasedNames>,
  Fits<ReleasedSuite, Suite>, Fits<Suite, ReleasedSuite>,
  Fits<ReleasedRelayInfo, RelayInfo>, Fits<RelayInfo, ReleasedRelayInfo>, Fits<keyof ReleasedRelayInfo, keyof RelayInfo>,
  Fits<ReleasedBody, Body>, Fits<Body, ReleasedBody>,
  Fits<ReleasedFileBody, FileBody>, Fits<FileBody, ReleasedFileBody>,
  Fits<ReleasedJSONBody, JSONBody>, Fits<JSONBody, ReleasedJSONBody>,
  Fits<typeof Letter, typeof ReleasedLetter>,
  Fits<ReleasedProtection, Protection>, Fits<Protection, ReleasedProtection>,
  Fits<ReleasedStatus, Status>, Fits<Status, ReleasedStatus>,
  Fits<Presence, ReleasedPresence>,
  Fits<Watch, ReleasedWatch>,
  Fits<ReleasedGap, Gap>, Fits<Gap, ReleasedGap>, Fits<keyof ReleasedGap, keyof Gap>,
  Fits<ReleasedGroupOption, GroupOption>, Fits<GroupOption, ReleasedGroupOption>,
  Fits<JoinedRoom, ReleasedJoinedRoom>,
  Fits<ReleasedPublication, Publication>, Fits<Publication, ReleasedPublication>,
  Fits<ReleasedRoom, Room>, Fits<Room, ReleasedRoom>,
  Fits<RoomEvents, ReleasedRoomEvents>,
  Fits<ReleasedReceipt, Receipt>, Fits<Receipt, ReleasedReceipt>,
  Fits<ReleasedSendOptions, SendOptions>, Fits<keyof ReleasedSendOptions, keyof SendOptions>,
  Fits<ReleasedServer, Server>, Fits<Server, ReleasedServer>, Fits<keyof ReleasedServer, keyof Server>,
  Fits<ReleasedWebSocketClass, WebSocketClass>, Fits<WebSocketClass, ReleasedWebSocketClass>,
  Fits<ReleasedWebSocketLike, WebSocketLike>, Fits<WebSocketLike, ReleasedWebSocketLike>, Fits<keyof ReleasedWebSocketLike, keyof WebSocketLike>,
  Fits<typeof IndexedDBStorage, typeof ReleasedIndexedDBStorage>,
  Fits<typeof MemoryStorage, typeof ReleasedMemoryStorage>,
  Fits<ReleasedStorage, Storage>, Fits<Storage, ReleasedStorage>,
  Fits<typeof WebStorage, typeof ReleasedWebStorage>,
  Fits<typeof loadIdentity, typeof releasedLoadIdentity>,
  Fits<typeof loadOrCreateIdentity, typeof releasedLoadOrCreateIdentity>,
  Fits<typeof replaceIdentity, typeof releasedReplaceIdentity>,
  Fits<typeof saveIdentity, typeof releasedSaveIdentity>,
  Fits<typeof formatRecoveryKey, typeof releasedFormatRecoveryKey>,
  Fits<typeof parseRecoveryKey, typeof releasedParseRecoveryKey>,
  Fits<ClockSkew, ReleasedClockSkew>,
  Fits<Unreadable, ReleasedUnreadable>,
  Fits<ReleasedExtraHeaders, ExtraHeaders>,
  Fits<ReleasedToken, Token>,
  Fits<typeof JsonClient, typeof ReleasedJsonClient>,
  Fits<JsonClientEvents, ReleasedJsonClientEvents>,
  Fits<ReleasedJsonClientOptions, JsonClientOptions>, Fits<keyof ReleasedJsonClientOptions, keyof JsonClientOptions>,
  Fits<ReleasedJsonMessage, JsonMessage>, Fits<JsonMessage, ReleasedJsonMessage>, Fits<keyof ReleasedJsonMessage, keyof JsonMessage>,
  Fits<ReleasedJsonPublication, JsonPublication>, Fits<JsonPublication, ReleasedJsonPublication>,
  Fits<typeof addressOfKey, typeof releasedAddressOfKey>,
  Fits<CallContext, ReleasedCallContext>,
  Fits<ReleasedHandler, Handler>,
  Fits<CallError, ReleasedCallError>,
  Fits<ReleasedCallOutcome, CallOutcome>, Fits<CallOutcome, ReleasedCallOutcome>,
  Fits<Channel, ReleasedChannel>,
  Fits<ReleasedCallOptions, CallOptions>, Fits<keyof ReleasedCallOptions, keyof CallOptions>,
  Fits<Channels, ReleasedChannels>, Fits<typeof Channels, typeof ReleasedChannels>,
  Fits<ReleasedChannelsOptions, ChannelsOptions>, Fits<keyof ReleasedChannelsOptions, keyof ChannelsOptions>,
  Fits<ReleasedAllow, Allow>,
  Fits<typeof allow, typeof releasedAllow>,
  Fits<typeof allowAll, typeof releasedAllowAll>,
  Fits<Listener, ReleasedListener>,
  Fits<Log, ReleasedLog>,
  Fits<ReleasedLogOptions, LogOptions>, Fits<keyof ReleasedLogOptions, keyof LogOptions>,
  Fits<typeof openLog, typeof releasedOpenLog>,
  Fits<Pending, ReleasedPending>,
  Fits<Page, ReleasedPage>,
  Fits<Entry, ReleasedEntry>,
  Fits<ReleasedAppendOptions, AppendOptions>, Fits<keyof ReleasedAppendOptions, keyof AppendOptions>,
  Fits<Code, ReleasedCode>,
  Fits<typeof parseCode, typeof releasedParseCode>,
  Fits<ReleasedContact, Contact>, Fits<Contact, ReleasedContact>,
  Fits<typeof exchangeContacts, typeof releasedExchangeContacts>,
  Fits<PurposeError, ReleasedPurposeError>,
  Fits<Invitation, ReleasedInvitation>,
  Fits<typeof invite, typeof releasedInvite>,
  Fits<ReleasedInviteOptions, InviteOptions>, Fits<keyof ReleasedInviteOptions, keyof InviteOptions>,
  Fits<typeof join, typeof releasedJoin>,
  Fits<ReleasedJoinOptions, JoinOptions>, Fits<keyof ReleasedJoinOptions, keyof JoinOptions>,
  Fits<ReleasedPairingOptions, PairingOptions>, Fits<keyof ReleasedPairingOptions, keyof PairingOptions>,
  Fits<ProviderEvents, ReleasedProviderEvents>,
  Fits<ReleasedProviderOptions, ProviderOptions>, Fits<keyof ReleasedProviderOptions, keyof ProviderOptions>,
  Fits<SottoProvider, ReleasedSottoProvider>, Fits<typeof SottoProvider, typeof ReleasedSottoProvider>,
  Fits<FileStorage, ReleasedFileStorage>, Fits<typeof FileStorage, Pick<typeof ReleasedFileStorage, keyof typeof ReleasedFileStorage>>,
  Fits<typeof openFile, typeof releasedOpenFile>,
  Fits<ReleasedOpenFileOptions, OpenFileOptions>, Fits<keyof ReleasedOpenFileOptions, keyof OpenFileOptions>,
  Fits<StoredFile, ReleasedStoredFile>,
  Fits<ReleasedFileContent, FileContent>,
  Fits<typeof putFile, typeof releasedPutFile>,
  Fits<ReleasedPutFileOptions, PutFileOptions>, Fits<keyof ReleasedPutFileOptions, keyof PutFileOptions>,
  Fits<FileRef, ReleasedFileRef>,
  Fits<typeof parseRef, typeof releasedParseRef>,
  Fits<typeof eraseFile, typeof releasedEraseFile>,
  Fits<Link, ReleasedLink>,
  Fits<typeof parseLink, typeof releasedParseLink>,
  Fits<PendingJoin, ReleasedPendingJoin>,
  Fits<LinkEvents, ReleasedLinkEvents>,
  Fits<ReleasedLinkOptions, LinkOptions>, Fits<keyof ReleasedLinkOptions, keyof LinkOptions>,
  Fits<Links, ReleasedLinks>, Fits<typeof Links, typeof ReleasedLinks>,
  Fits<LinkStatus, ReleasedLinkStatus>,
  Fits<JoinError, ReleasedJoinError>, Fits<typeof JoinError, typeof ReleasedJoinError>,
  Fits<JoinRequest, ReleasedJoinRequest>,
  Fits<Refusal, ReleasedRefusal>,
  Fits<PushHint, ReleasedPushHint>,
  Fits<PushMessage, ReleasedPushMessage>,
  Fits<typeof disablePush, typeof releasedDisablePush>,
  Fits<typeof enablePush, typeof releasedEnablePush>,
  Fits<typeof notify, typeof releasedNotify>,
  Fits<typeof onNotificationClick, typeof releasedOnNotificationClick>,
  Fits<PushState, ReleasedPushState>,
  Fits<typeof pushState, typeof releasedPushState>,
  Fits<typeof resumePush, typeof releasedResumePush>,
  Fits<typeof updatePush, typeof releasedUpdatePush>,
  Fits<ReleasedPushLog, PushLog>, Fits<keyof ReleasedPushLog, keyof PushLog>,
  Fits<ReleasedPushOptions, PushOptions>, Fits<keyof ReleasedPushOptions, keyof PushOptions>,
  Fits<typeof handlePush, typeof releasedHandlePush>,
  Fits<ReleasedHandlePushOptions, HandlePushOptions>, Fits<keyof ReleasedHandlePushOptions, keyof HandlePushOptions>,
  Fits<ReleasedPushNotification, PushNotification>, Fits<keyof ReleasedPushNotification, keyof PushNotification>,
];

declare class ReleasedClient extends Emitter<ClientEvents> {
  constructor(options: ClientOptions);
  get key(): Key;
  get connected(): boolean;
  get secondary(): boolean;
  connect(signal?: AbortSignal): Promise<void>;
  disconnect(): void;
  close(): Promise<void>;
  on<K extends keyof ClientEvents>(name: K, f: (value: ClientEvents[K]) => unknown): Off;
  send(to: Key, body: Body, options?: SendOptions): Promise<Receipt>;
  skip(letter: Letter): void;
  discard(letter: Letter): void;
  sendFile(to: Key, file: Blob, options?: SendFileOptions): Promise<void>;
  get groups(): Group[];
  group(name: string | GroupName): Group;
  topics(group: Group, names?: Names): GroupTopics;
  createGroup(): Promise<Group>;
  invite(group: Group, members: Key | Key[]): Promise<void>;
  expel(group: Group, member: Key): Promise<void>;
  setAdmins(group: Group, admins: Key[]): Promise<void>;
  moveGroup(group: Group): Promise<void>;
  leaveGroup(group: Group): Promise<void>;
  subscribe(filter: string, f: (p: Publication) => void, options: GroupOption & { signal?: AbortSignal; }): Promise<() => Promise<void>>;
  publish(topic: string, body: string | Uint8Array, options: GroupOption & { retain?: boolean; }): Promise<void>;
  join(room: string, f: (p: Publication) => void, options: GroupOption & { signal?: AbortSignal; }): Promise<JoinedRoom>;
  setVisible(visible: boolean): Promise<void>;
  watch(key: Key, signal?: AbortSignal): Promise<Watch>;
  findMatch(game: string, signal?: AbortSignal): Promise<Key>;
  block(key: Key): Promise<void>;
  unblock(key: Key): Promise<void>;
  reserve(contact: Key): Promise<void>;
  unreserve(contact: Key): Promise<void>;
  erase(): Promise<void>;
  capabilities(): Promise<Answer>;
  authorize(token: string): Promise<void>;
  cardSerial(): Promise<bigint>;
  promiseCard(contact: Key, serial: bigint): Promise<void>;
  isLegacy(contact: Key): Promise<boolean>;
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
  unreadable: Unreadable;
  clock: ClockSkew;
  file: FileProgress;
  group: Group;
  groupWaiting: Group;
  groupMembers: Group;
  groupRemoved: Group;
  gap: Gap;
  error: Error;
  serversChanged: Server[];
}
interface ReleasedClientOptions {
  identity: Identity;
  url: string | { url: string; key?: Key; }[];
  relay?: Key;
  storage?: Storage;
  secondary?: boolean;
  visible?: boolean;
  lateReceipts?: boolean;
  WebSocket?: WebSocketClass;
  allowLegacy?: boolean;
  token?: Token;
  headers?: ExtraHeaders;
  x25519?(contact: Key): Bytes | undefined;
  acceptFile?: AcceptFile;
  acceptGroup?(owner: Key, id: string, inviter: Key): boolean | Promise<boolean>;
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
declare function releasedParseKey(text: string): Key;
declare function releasedParseRelayURL(text: string): string;
declare function releasedNormalizeRelayURL(url: string): string;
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
  time?: Date;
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
  onOffered?(): void;
  onStored?(id: string): void;
  until?: 'stored' | 'read';
  signal?: AbortSignal;
}
declare class ReleasedGroup {
  readonly owner: Key;
  readonly id: string;
  constructor(owner: Key, id: string);
  get name(): string;
  toString(): string;
  get epoch(): number;
  get members(): Key[];
  get admins(): Key[];
}
interface ReleasedGroupName {
  readonly owner: Key;
  readonly id: string;
}
declare function releasedParseGroupName(text: string): GroupName;
interface ReleasedGroupTopics {
  publish(topic: string, body: string | Uint8Array, options?: { retain?: boolean; }): Promise<void>;
  subscribe(filter: string, f: (p: Publication) => void, options?: { signal?: AbortSignal; }): Promise<() => Promise<void>>;
  join(room: string, f: (p: Publication) => void, options?: { signal?: AbortSignal; }): Promise<JoinedRoom>;
}
type ReleasedNames = 'clear' | 'blinded' | 'flat';
type ReleasedSuite = 2 | 3;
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
  readonly suite?: Suite | undefined;
  readonly time: Date;
  constructor(from: Key, id: string, protection: Protection, content: Content, suite?: Suite | undefined, time?: Date);
  get type(): 'text' | 'json' | 'file' | 'raw';
  get bytes(): Bytes;
  get name(): string | undefined;
  get text(): string;
  json(): unknown;
}
type ReleasedProtection = 'sealed' | 'encrypted' | 'signed' | 'legacy' | 'unsigned' | 'clear';
type ReleasedStatus = 'queued' | 'written' | 'handed' | 'stored' | 'read';
interface ReleasedPresence {
  key: Key;
  online: boolean;
}
interface ReleasedWatch {
  readonly key: Key;
  readonly online: boolean;
  on(name: 'presence', f: (p: Presence) => unknown): Off;
  close(): void;
}
interface ReleasedGap {
  topic?: string;
  room?: string;
}
type ReleasedGroupOption = { group: Group; names?: Names; clear?: false; } | { clear: true; group?: undefined; };
interface ReleasedJoinedRoom extends Room {
  readonly present: Key[];
  on<K extends keyof RoomEvents>(name: K, f: (value: RoomEvents[K]) => unknown): Off;
}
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
interface ReleasedRoomEvents {
  presence: Presence;
  members: number;
}
interface ReleasedReceipt {
  id: string;
  to: Key;
  status: Status;
  suite?: Suite;
}
interface ReleasedSendOptions {
  protection?: 'sealed' | 'signed' | 'clear';
  until?: Status;
  ephemeral?: boolean;
  quiet?: boolean;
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
declare class ReleasedMemoryStorage implements Storage {
  readonly holdsKeys = true;
  readonly persistent: boolean;
  get(name: string): Promise<unknown>;
  set(name: string, value: unknown): Promise<void>;
  add(name: string, value: unknown): Promise<boolean>;
  delete(name: string): Promise<void>;
  list(prefix: string): Promise<[string, unknown][]>;
}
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
declare function releasedLoadIdentity(storage: Storage, name?: string): Promise<Identity | undefined>;
declare function releasedLoadOrCreateIdentity(storage: Storage, options?: { name?: string; extractable?: boolean; }): Promise<Identity>;
declare function releasedReplaceIdentity(storage: Storage, identity: Identity, name?: string): Promise<void>;
declare function releasedSaveIdentity(storage: Storage, identity: Identity, name?: string): Promise<boolean>;
declare function releasedFormatRecoveryKey(identity: Identity): Promise<string>;
declare function releasedParseRecoveryKey(text: string, options?: { extractable?: boolean; }): Promise<Identity>;
interface ReleasedClockSkew {
  skew: number;
  message: string;
}
interface ReleasedUnreadable {
  from: Key;
  id: string;
  error: SottoError;
}
type ReleasedExtraHeaders = Record<string, string> | Iterable<readonly [string, string]>;
type ReleasedToken = string | ((url: string) => string | undefined | Promise<string | undefined>);
declare class ReleasedJsonClient extends Emitter<JsonClientEvents> {
  address: string | undefined;
  constructor(options: JsonClientOptions);
  get key(): string;
  connect(signal?: AbortSignal): Promise<void>;
  close(): Promise<void>;
  send(to: string, body: string | Uint8Array, o?: { id?: string; acked?: boolean; signal?: AbortSignal; }): Promise<void>;
  announce(to: string, signal?: AbortSignal): Promise<void>;
  forget(address: string): Promise<void>;
  subscribe(filter: string, f: (p: JsonPublication) => void): Promise<() => Promise<void>>;
  publish(topic: string, ct: string, o?: { retain?: boolean; }): Promise<void>;
  join(room: string, f: (p: JsonPublication) => void): Promise<number>;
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
  token?: Token;
  headers?: ExtraHeaders;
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
interface ReleasedCallContext {
  peer: Key;
  signal: AbortSignal;
}
type ReleasedHandler = (body: Bytes, context: CallContext) => Uint8Array | string | void | Promise<Uint8Array | string | void>;
declare class ReleasedCallError extends SottoError {
  readonly outcome: CallOutcome;
  readonly remoteMessage: string | undefined;
}
type ReleasedCallOutcome = 'not-delivered' | 'unknown' | 'remote-error';
declare class ReleasedChannel implements AsyncIterable<Bytes> {
  get peer(): Key;
  get buffered(): number;
  send(message: Uint8Array | string, signal?: AbortSignal): Promise<void>;
  receive(signal?: AbortSignal): Promise<Bytes | undefined>;
  [Symbol.asyncIterator](): AsyncIterator<Bytes, undefined>;
  get readable(): ReadableStream<Bytes>;
  get writable(): WritableStream<Uint8Array>;
  closeWrite(signal?: AbortSignal): Promise<void>;
  close(): Promise<void>;
  abort(): void;
}
interface ReleasedCallOptions {
  timeout?: number;
  signal?: AbortSignal;
}
declare class ReleasedChannels {
  constructor(client: Client, options?: ChannelsOptions);
  dial(key: Key, service: string, signal?: AbortSignal): Promise<Channel>;
  listen(service: string, allow: Allow, signal?: AbortSignal): Promise<Listener>;
  call(key: Key, service: string, body: Uint8Array | string, options?: CallOptions): Promise<Bytes>;
  close(): Promise<void>;
}
interface ReleasedChannelsOptions {
  timeout?: number;
  maxChannels?: number;
  maxChannelsPerPeer?: number;
  dialWait?: number;
}
type ReleasedAllow = (peer: Key) => boolean | Promise<boolean>;
declare function releasedAllow(...keys: Key[]): Allow;
declare const releasedAllowAll: Allow;
declare class ReleasedListener implements AsyncIterable<Channel> {
  accept(signal?: AbortSignal): Promise<Channel>;
  [Symbol.asyncIterator](): AsyncIterator<Channel>;
  serve(handler: Handler): Promise<void>;
  close(): void;
}
declare class ReleasedLog {
  append(items: string | Uint8Array | (string | Uint8Array)[], options?: AbortSignal | AppendOptions): Promise<void>;
  post(items: string | Uint8Array | (string | Uint8Array)[], options?: AbortSignal | AppendOptions): Promise<Pending>;
  delete(ids: string | string[], signal?: AbortSignal): Promise<void>;
  latest(n: number, signal?: AbortSignal): Promise<Page>;
  upTo(cursor: string, n: number, signal?: AbortSignal): Promise<Page>;
  read(cursor?: string | null, signal?: AbortSignal): AsyncGenerator<Entry, void>;
  snapshot(cursor: string, state: string | Uint8Array, signal?: AbortSignal): Promise<void>;
  erase(signal?: AbortSignal): Promise<void>;
}
interface ReleasedLogOptions {
  document?: boolean;
  signal?: AbortSignal;
}
declare function releasedOpenLog(client: Client, group: Group, name: string, options?: LogOptions): Promise<Log>;
interface ReleasedPending {
  id: string;
  stored: Promise<void>;
}
interface ReleasedPage {
  entries: Entry[];
  cursor: string;
  more: boolean;
  earlier(n: number, signal?: AbortSignal): Promise<Page>;
}
interface ReleasedEntry {
  id: string;
  from: Key;
  time: Date;
  items: Bytes[];
  readonly texts: string[];
  readonly cursor: string;
  deleted: string;
  gap: boolean;
  snapshot: boolean;
  former: boolean;
  caughtUp: boolean;
  snapshotWanted: boolean;
}
interface ReleasedAppendOptions {
  quiet?: boolean;
  signal?: AbortSignal;
}
declare class ReleasedCode {
  readonly relay: string | undefined;
  toString(): string;
}
declare function releasedParseCode(text: string): Code;
interface ReleasedContact {
  pairing: Pairing;
  name: string;
}
declare function releasedExchangeContacts(channel: Channel, own: Contact, signal?: AbortSignal): Promise<Contact>;
declare class ReleasedPurposeError extends SottoError {
  readonly purpose: string;
  constructor(purpose: string);
}
interface ReleasedInvitation {
  readonly code: Code;
  readonly expires: number;
  wait(signal?: AbortSignal): Promise<Channel>;
}
declare function releasedInvite(client: Client, options?: InviteOptions): Invitation;
interface ReleasedInviteOptions extends PairingOptions {
  relay?: string;
}
declare function releasedJoin(client: Client, code: Code | string, options?: JoinOptions): Promise<Channel>;
interface ReleasedJoinOptions extends PairingOptions {
  signal?: AbortSignal;
}
interface ReleasedPairingOptions {
  purpose?: string;
  timeout?: number;
  channels?: Channels;
}
interface ReleasedProviderEvents {
  synced: boolean;
  sync: boolean;
  status: { status: 'connecting' | 'connected' | 'disconnected'; };
  unsaved: boolean;
  warning: Error;
  error: Error;
}
interface ReleasedProviderOptions {
  awareness?: Awareness | false;
  connect?: boolean;
  keepHistory?: boolean;
}
declare class ReleasedSottoProvider extends Emitter<ProviderEvents> {
  readonly name: string;
  readonly doc: Y.Doc;
  readonly awareness: Awareness;
  constructor(client: Client, group: Group, name: string, doc: Y.Doc, options?: ProviderOptions);
  static listUnsaved(client: Client, group: Group): Promise<string[]>;
  get synced(): boolean;
  get unsaved(): boolean;
  get status(): ProviderEvents['status']['status'];
  off<K extends keyof ProviderEvents>(name: K, f: (value: ProviderEvents[K]) => unknown): void;
  connect(): void;
  disconnect(): void;
  flush(): Promise<void>;
  acceptLoss(): Promise<void>;
  destroy(): void;
}
declare class ReleasedFileStorage implements Storage {
  readonly holdsKeys = false;
  readonly persistent = true;
  static open(directory: string): Promise<FileStorage>;
  get(name: string): Promise<unknown>;
  set(name: string, value: unknown): Promise<void>;
  add(name: string, value: unknown): Promise<boolean>;
  delete(name: string): Promise<void>;
  list(prefix: string): Promise<[name: string, value: unknown][]>;
  close(): Promise<void>;
}
declare function releasedOpenFile(client: Client, ref: FileRef | string, options?: OpenFileOptions): Promise<StoredFile>;
interface ReleasedOpenFileOptions {
  onProgress?(done: number, size: number): void;
  signal?: AbortSignal;
}
interface ReleasedStoredFile {
  readonly name: string;
  readonly type: string;
  readonly size: number;
  readonly stream: ReadableStream<Uint8Array<ArrayBuffer>>;
  blob(): Promise<Blob>;
}
type ReleasedFileContent = Blob | ArrayBuffer | ArrayBufferView | ReadableStream<Uint8Array> | AsyncIterable<Uint8Array>;
declare function releasedPutFile(client: Client, content: FileContent, options?: PutFileOptions): Promise<FileRef>;
interface ReleasedPutFileOptions {
  name?: string;
  type?: string;
  size?: number;
  ttl?: number;
  onProgress?(done: number, size: number | undefined): void;
  signal?: AbortSignal;
}
declare class ReleasedFileRef {
  readonly relay: Key;
  readonly size: number;
  readonly expires: number;
  get token(): string | undefined;
  toString(): string;
  toJSON(): string;
  toStringWithToken(): string;
}
declare function releasedParseRef(text: string): FileRef;
declare function releasedEraseFile(client: Client, file: FileRef | string, options?: { signal?: AbortSignal; }): Promise<void>;
interface ReleasedLink {
  readonly url: string;
  readonly id: string;
  readonly name: string;
  readonly group: string;
  readonly relay: string;
  readonly relayKey: Key;
  readonly maker: Key;
  readonly expires: Date;
  readonly approval: boolean;
}
declare function releasedParseLink(text: string): Link;
interface ReleasedPendingJoin {
  link: Link;
  error: JoinError | undefined;
  wait(signal?: AbortSignal): Promise<Group>;
  cancel(): Promise<void>;
}
interface ReleasedLinkEvents {
  request: JoinRequest;
  admitted: JoinRequest;
  joined: Group;
  refused: PendingJoin;
  change: undefined;
  error: Error;
}
interface ReleasedLinkOptions {
  name?: string;
  lifetime?: number;
  uses?: number;
  approval?: boolean;
  relay?: string;
  page?: string;
  signal?: AbortSignal;
}
declare class ReleasedLinks extends Emitter<LinkEvents> {
  constructor(client: Client);
  create(group: Group, options?: LinkOptions): Promise<Link>;
  list(group: Group): Promise<LinkStatus[]>;
  revoke(group: Group, id: string): Promise<void>;
  requests(group?: Group): Promise<JoinRequest[]>;
  approve(group: Group, key: Key): Promise<void>;
  decline(group: Group, key: Key): Promise<void>;
  join(link: Link | string, options?: { name?: string; signal?: AbortSignal; }): Promise<PendingJoin>;
  pending(): Promise<PendingJoin[]>;
}
interface ReleasedLinkStatus {
  link: Link;
  uses: number;
  used: number;
  status: 'open' | 'used-up' | 'expired' | 'revoked';
}
declare class ReleasedJoinError extends SottoError {
  readonly reason: Refusal;
  constructor(reason: Refusal);
}
interface ReleasedJoinRequest {
  group: string;
  link: string;
  from: Key;
  name: string;
  time: Date;
}
type ReleasedRefusal = (typeof refusals)[number];
interface ReleasedPushHint {
  count: number;
  claimedFrom: Key | undefined;
  claimedGroup: string | undefined;
  claimedLog: string | undefined;
}
type ReleasedPushMessage = PushContent & { from: Key; count: number; };
declare function releasedDisablePush(client: Client, registration: ServiceWorkerRegistration): Promise<void>;
declare function releasedEnablePush(client: Client, registration: ServiceWorkerRegistration, options?: PushOptions): Promise<void>;
declare function releasedNotify(registration: ServiceWorkerRegistration, { title, url, ...others }: PushNotification): Promise<void>;
declare function releasedOnNotificationClick(f: (url: string) => void): Off;
interface ReleasedPushState {
  status: 'on' | 'off' | 'blocked' | 'unsupported' | 'failed';
  error?: SottoError;
  logs: PushLog[];
  muted: Key[];
}
declare function releasedPushState(client: Client, registration: ServiceWorkerRegistration): Promise<PushState>;
declare function releasedResumePush(client: Client, registration: ServiceWorkerRegistration): Promise<PushState>;
declare function releasedUpdatePush(client: Client, registration: ServiceWorkerRegistration, options: PushOptions): Promise<void>;
interface ReleasedPushLog {
  group: string;
  name: string;
  document?: boolean;
}
interface ReleasedPushOptions {
  title?: string;
  url?: string;
  logs?: (Log | PushLog)[];
  muted?: Key[];
  signal?: AbortSignal;
}
declare function releasedHandlePush(options: HandlePushOptions): void;
interface ReleasedHandlePushOptions {
  storage: Storage;
  identityName?: string;
  show(message: PushMessage): Shown | Promise<Shown>;
  fallback?(hint: PushHint): Shown | Promise<Shown>;
}
interface ReleasedPushNotification extends Omit<NotificationOptions, 'data'> {
  title?: string | undefined;
  url?: string | undefined;
}
declare class Emitter<Events extends { error: Error; }> {
  on<K extends keyof Events>(name: K, f: (value: Events[K]) => unknown): Off;
  once<K extends keyof Events>(name: K, f: (value: Events[K]) => unknown): Off;
}
type Answer = Record<string, unknown>;
type Bytes = Uint8Array<ArrayBuffer>;
interface X25519Pair {
  public: Bytes;
  private: CryptoKey;
}
declare const relayCodes: readonly ['', 'malformed', 'unsupported-version', 'not-authenticated', 'bad-signature', 'spoofed-sender', 'too-large', 'rate-limited', 'overloaded', 'quota', 'inbox-full', 'storage-full', 'not-here', 'not-in-room', 'invalid-topic', 'invalid-filter', 'retained-full', 'denied', 'replaced', 'going-away', 'hop-limit', 'not-found', 'unknown-verb', 'expired', 'internal'];
type Decision = boolean | undefined | 'later' | WritableStream<Uint8Array>;
interface Content {
  type: number;
  name?: string;
  data: Bytes;
}
type WebStorageArea = Pick<globalThis.Storage, 'getItem' | 'setItem' | 'removeItem' | 'key' | 'length'>;
type JsonObject = Record<string, unknown>;
type BoxCipher = 'xsalsa20' | 'xchacha20';
declare const refusals: readonly ['used-up', 'expired', 'revoked', 'declined', 'full'];
type PushContent = { kind: 'letter'; letter: Letter; text: string | undefined; } | { kind: 'entry'; group: string; log: string; id: string; items: Bytes[]; text: string | undefined; } | { kind: 'invitation'; group: string | undefined; text?: undefined; } | { kind: 'file'; name: string; size: number; text?: undefined; } | { kind: 'joinRequest'; group: string; name: string; text?: undefined; } | { kind: 'joinRefusal'; group: string; reason: Refusal; text?: undefined; };
type Shown = PushNotification | undefined;
