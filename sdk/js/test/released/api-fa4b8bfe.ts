// The declarations that commit fa4b8bfe exported, without private members. `npm test` compiles
// this file, and so fails if the API no longer fits them. Do not adapt them to a change.
// Methods are written as properties, since TypeScript would otherwise accept a narrowed parameter.

/* oxlint-disable max-lines, typescript/no-explicit-any */

import type { Awareness } from 'y-protocols/awareness';
import type * as Y from 'yjs';
import type { Client, ClientEvents, ClientOptions, Lifetimes, fingerprint, Identity, IdentityKeys, Key, parseKey, parseRelayURL,
    normalizeRelayURL, formatPairing, Pairing, parsePairing, MovedError, OwnCode, RelayCode, SottoError, ErrorDetail, Off,
    AcceptFile, FileOffer, FileProgress, SendFileOptions, ChangeOptions, Group, GroupName, parseGroupName, GroupTopics, Names,
    Suite, RelayInfo, IdentityRecords, RecordChange, RecordEvents, RecordOptions, Body, FileBody, JSONBody, Letter, Protection,
    Status, Presence, Watch, Gap, GroupOption, JoinedRoom, Publication, Room, RoomEvents, Outgoing, Receipt, SendOptions, Server,
    WebSocketClass, WebSocketLike, IndexedDBStorage, MemoryStorage, Storage, WebStorage, Persistence, persistence,
    requestPersistence, checkPlatform, loadIdentity, loadOrCreateIdentity, replaceIdentity, saveIdentity, formatRecoveryKey,
    parseRecoveryKey, ClockSkew, Unreadable, ExtraHeaders, Token, ShutdownError, Warning } from '../../src/index.js';
import type { CallContext, Handler, CallError, CallOutcome, Channel, CallOptions, Channels, ChannelsOptions, Allow, allow,
    allowAll, Listener } from '../../src/channel/index.js';
import type { Chat, ChatOptions, openChat, Deletion, chatLog, parseItem, ChatFile, encodeMessage, Message, messagesOf, ChatPage,
    Title, titleAfter, findToken, hideToken, Update } from '../../src/chat/index.js';
import type { followAttention, DeviceLog, DeviceLogEntry, SharedMap, SharedMapEvents } from '../../src/devices/index.js';
import type { typedByContent, preparePhoto, Spool, openFile, OpenFileOptions, StoredFile, FileContent, erasePublicFile,
    openPublicFile, putFile, PutFileOptions, FileRef, parseRef, eraseFile } from '../../src/files/index.js';
import type { Log, LogOptions, openLog, Pending, Page, Entry, AppendOptions } from '../../src/history/index.js';
import type { JsonClient, JsonClientEvents, JsonClientOptions, JsonMessage, JsonPublication,
    addressOfKey } from '../../src/json/index.js';
import type { Link, parseLink, PendingJoin, LinkEvents, LinkOptions, Links, LinkStatus, passOf, JoinError, JoinRequest,
    Refusal } from '../../src/links/index.js';
import type { FileStorage } from '../../src/node/index.js';
import type { Code, parseCode, Contact, exchangeContacts, devicePurpose, Offer, offerIdentity, OfferOptions, receiveIdentity,
    ReceiveOptions, UnconfirmedError, PurposeError, Confirm, Question, Invitation, invite, InviteOptions, join, JoinOptions,
    PairingOptions } from '../../src/pairing/index.js';
import type { PushEntry, PushHint, PushMessage, disablePush, enablePush, notify, onNotificationClick, PushState, pushState,
    resumePush, silenceOthers, updatePush, PushLog, PushOptions, admitNewcomers, Admission, ConnectOptions, connectWhenNeeded,
    handlePush, HandlePushOptions, PushNotification, WorkerConnection } from '../../src/push/index.js';
import type { ProviderEvents, ProviderOptions, SottoProvider } from '../../src/yjs/index.js';

type Fits<A extends B, B> = A;
type ConstructorOf<C extends new (...args: any) => unknown> = new (...args: ConstructorParameters<C>) => unknown;

export type Checks = [
  Fits<Client, ReleasedClient>, Fits<keyof ReleasedClient, keyof Client>,
    Fits<typeof Client, ConstructorOf<typeof ReleasedClient>>,
  Fits<'Client', keyof typeof import('../../src/index.js')>,
  Fits<ClientEvents, ReleasedClientEvents>, Fits<keyof ReleasedClientEvents, keyof ClientEvents>,
  Fits<ReleasedClientOptions, ClientOptions>, Fits<keyof ReleasedClientOptions, keyof ClientOptions>,
  Fits<Lifetimes, ReleasedLifetimes>, Fits<keyof ReleasedLifetimes, keyof Lifetimes>,
  Fits<typeof fingerprint, typeof releasedFingerprint>,
  Fits<Identity, ReleasedIdentity>, Fits<keyof ReleasedIdentity, keyof Identity>,
    Fits<typeof Identity, Omit<typeof ReleasedIdentity, 'prototype'>>,
  Fits<'Identity', keyof typeof import('../../src/index.js')>,
  Fits<IdentityKeys, ReleasedIdentityKeys>, Fits<ReleasedIdentityKeys, IdentityKeys>,
    Fits<keyof ReleasedIdentityKeys, keyof IdentityKeys>,
  Fits<Key, ReleasedKey>, Fits<ReleasedKey, Key>,
  Fits<typeof parseKey, typeof releasedParseKey>,
  Fits<typeof parseRelayURL, typeof releasedParseRelayURL>,
  Fits<typeof normalizeRelayURL, typeof releasedNormalizeRelayURL>,
  Fits<typeof formatPairing, typeof releasedFormatPairing>,
  Fits<Pairing, ReleasedPairing>, Fits<ReleasedPairing, Pairing>, Fits<keyof ReleasedPairing, keyof Pairing>,
  Fits<typeof parsePairing, typeof releasedParsePairing>,
  Fits<MovedError, ReleasedMovedError>, Fits<keyof ReleasedMovedError, keyof MovedError>,
    Fits<typeof MovedError, ConstructorOf<typeof ReleasedMovedError>>,
  Fits<'MovedError', keyof typeof import('../../src/index.js')>,
  Fits<OwnCode, ReleasedOwnCode>, Fits<ReleasedOwnCode, OwnCode>,
  Fits<RelayCode, ReleasedRelayCode>, Fits<ReleasedRelayCode, RelayCode>,
  Fits<SottoError, ReleasedSottoError>, Fits<keyof ReleasedSottoError, keyof SottoError>,
    Fits<typeof SottoError, ConstructorOf<typeof ReleasedSottoError>>,
  Fits<'SottoError', keyof typeof import('../../src/index.js')>,
  Fits<ReleasedErrorDetail, ErrorDetail>,
  Fits<Off, ReleasedOff>, Fits<ReleasedOff, Off>,
  Fits<ReleasedAcceptFile, AcceptFile>,
  Fits<FileOffer, ReleasedFileOffer>, Fits<ReleasedFileOffer, FileOffer>, Fits<keyof ReleasedFileOffer, keyof FileOffer>,
  Fits<FileProgress, ReleasedFileProgress>, Fits<ReleasedFileProgress, FileProgress>,
    Fits<keyof ReleasedFileProgress, keyof FileProgress>,
  Fits<ReleasedSendFileOptions, SendFileOptions>, Fits<keyof ReleasedSendFileOptions, keyof SendFileOptions>,
  Fits<ReleasedChangeOptions, ChangeOptions>, Fits<keyof ReleasedChangeOptions, keyof ChangeOptions>,
  Fits<Group, ReleasedGroup>, Fits<keyof ReleasedGroup, keyof Group>,
  Fits<GroupName, ReleasedGroupName>, Fits<ReleasedGroupName, GroupName>, Fits<keyof ReleasedGroupName, keyof GroupName>,
  Fits<typeof parseGroupName, typeof releasedParseGroupName>,
  Fits<GroupTopics, ReleasedGroupTopics>, Fits<keyof ReleasedGroupTopics, keyof GroupTopics>,
  Fits<Names, ReleasedNames>, Fits<ReleasedNames, Names>,
  Fits<Suite, ReleasedSuite>, Fits<ReleasedSuite, Suite>,
  Fits<RelayInfo, ReleasedRelayInfo>, Fits<ReleasedRelayInfo, RelayInfo>, Fits<keyof ReleasedRelayInfo, keyof RelayInfo>,
  Fits<IdentityRecords, ReleasedIdentityRecords>, Fits<keyof ReleasedIdentityRecords, keyof IdentityRecords>,
  Fits<ReleasedRecordChange, RecordChange>,
  Fits<RecordEvents, ReleasedRecordEvents>, Fits<keyof ReleasedRecordEvents, keyof RecordEvents>,
  Fits<ReleasedRecordOptions, RecordOptions>, Fits<keyof ReleasedRecordOptions, keyof RecordOptions>,
  Fits<Body, ReleasedBody>, Fits<ReleasedBody, Body>,
  Fits<FileBody, ReleasedFileBody>, Fits<ReleasedFileBody, FileBody>, Fits<keyof ReleasedFileBody, keyof FileBody>,
  Fits<JSONBody, ReleasedJSONBody>, Fits<ReleasedJSONBody, JSONBody>, Fits<keyof ReleasedJSONBody, keyof JSONBody>,
  Fits<Letter, ReleasedLetter>, Fits<keyof ReleasedLetter, keyof Letter>,
    Fits<typeof Letter, ConstructorOf<typeof ReleasedLetter>>,
  Fits<'Letter', keyof typeof import('../../src/index.js')>,
  Fits<Protection, ReleasedProtection>, Fits<ReleasedProtection, Protection>,
  Fits<Status, ReleasedStatus>, Fits<ReleasedStatus, Status>,
  Fits<Presence, ReleasedPresence>, Fits<keyof ReleasedPresence, keyof Presence>,
  Fits<Watch, ReleasedWatch>, Fits<keyof ReleasedWatch, keyof Watch>,
  Fits<Gap, ReleasedGap>, Fits<ReleasedGap, Gap>, Fits<keyof ReleasedGap, keyof Gap>,
  Fits<GroupOption, ReleasedGroupOption>, Fits<ReleasedGroupOption, GroupOption>,
  Fits<JoinedRoom, ReleasedJoinedRoom>, Fits<keyof ReleasedJoinedRoom, keyof JoinedRoom>,
  Fits<Publication, ReleasedPublication>, Fits<ReleasedPublication, Publication>,
    Fits<keyof ReleasedPublication, keyof Publication>,
  Fits<Room, ReleasedRoom>, Fits<ReleasedRoom, Room>, Fits<keyof ReleasedRoom, keyof Room>,
  Fits<RoomEvents, ReleasedRoomEvents>, Fits<keyof ReleasedRoomEvents, keyof RoomEvents>,
  Fits<ReleasedOutgoing, Outgoing>, Fits<keyof ReleasedOutgoing, keyof Outgoing>,
  Fits<Receipt, ReleasedReceipt>, Fits<ReleasedReceipt, Receipt>, Fits<keyof ReleasedReceipt, keyof Receipt>,
  Fits<ReleasedSendOptions, SendOptions>, Fits<keyof ReleasedSendOptions, keyof SendOptions>,
  Fits<Server, ReleasedServer>, Fits<ReleasedServer, Server>, Fits<keyof ReleasedServer, keyof Server>,
  Fits<WebSocketClass, ReleasedWebSocketClass>, Fits<ReleasedWebSocketClass, WebSocketClass>,
  Fits<WebSocketLike, ReleasedWebSocketLike>, Fits<ReleasedWebSocketLike, WebSocketLike>,
    Fits<keyof ReleasedWebSocketLike, keyof WebSocketLike>,
  Fits<IndexedDBStorage, ReleasedIndexedDBStorage>, Fits<keyof ReleasedIndexedDBStorage, keyof IndexedDBStorage>,
    Fits<typeof IndexedDBStorage, ConstructorOf<typeof ReleasedIndexedDBStorage>>,
  Fits<'IndexedDBStorage', keyof typeof import('../../src/index.js')>,
  Fits<MemoryStorage, ReleasedMemoryStorage>, Fits<keyof ReleasedMemoryStorage, keyof MemoryStorage>,
  Fits<'MemoryStorage', keyof typeof import('../../src/index.js')>,
  Fits<Storage, ReleasedStorage>, Fits<ReleasedStorage, Storage>, Fits<keyof ReleasedStorage, keyof Storage>,
  Fits<WebStorage, ReleasedWebStorage>, Fits<keyof ReleasedWebStorage, keyof WebStorage>,
    Fits<typeof WebStorage, ConstructorOf<typeof ReleasedWebStorage>>,
  Fits<'WebStorage', keyof typeof import('../../src/index.js')>,
  Fits<Persistence, ReleasedPersistence>, Fits<ReleasedPersistence, Persistence>,
  Fits<typeof persistence, typeof releasedPersistence>,
  Fits<typeof requestPersistence, typeof releasedRequestPersistence>,
  Fits<typeof checkPlatform, typeof releasedCheckPlatform>,
  Fits<typeof loadIdentity, typeof releasedLoadIdentity>,
  Fits<typeof loadOrCreateIdentity, typeof releasedLoadOrCreateIdentity>,
  Fits<typeof replaceIdentity, typeof releasedReplaceIdentity>,
  Fits<typeof saveIdentity, typeof releasedSaveIdentity>,
  Fits<typeof formatRecoveryKey, typeof releasedFormatRecoveryKey>,
  Fits<typeof parseRecoveryKey, typeof releasedParseRecoveryKey>,
  Fits<ClockSkew, ReleasedClockSkew>, Fits<keyof ReleasedClockSkew, keyof ClockSkew>,
  Fits<Unreadable, ReleasedUnreadable>, Fits<keyof ReleasedUnreadable, keyof Unreadable>,
  Fits<ReleasedExtraHeaders, ExtraHeaders>,
  Fits<ReleasedToken, Token>,
  Fits<ShutdownError, ReleasedShutdownError>, Fits<keyof ReleasedShutdownError, keyof ShutdownError>,
  Fits<'ShutdownError', keyof typeof import('../../src/index.js')>,
  Fits<Warning, ReleasedWarning>, Fits<keyof ReleasedWarning, keyof Warning>,
  Fits<CallContext, ReleasedCallContext>, Fits<keyof ReleasedCallContext, keyof CallContext>,
  Fits<ReleasedHandler, Handler>,
  Fits<CallError, ReleasedCallError>, Fits<keyof ReleasedCallError, keyof CallError>,
  Fits<'CallError', keyof typeof import('../../src/channel/index.js')>,
  Fits<CallOutcome, ReleasedCallOutcome>, Fits<ReleasedCallOutcome, CallOutcome>,
  Fits<Channel, ReleasedChannel>, Fits<keyof ReleasedChannel, keyof Channel>,
  Fits<ReleasedCallOptions, CallOptions>, Fits<keyof ReleasedCallOptions, keyof CallOptions>,
  Fits<Channels, ReleasedChannels>, Fits<keyof ReleasedChannels, keyof Channels>,
    Fits<typeof Channels, ConstructorOf<typeof ReleasedChannels>>,
  Fits<'Channels', keyof typeof import('../../src/channel/index.js')>,
  Fits<ReleasedChannelsOptions, ChannelsOptions>, Fits<keyof ReleasedChannelsOptions, keyof ChannelsOptions>,
  Fits<ReleasedAllow, Allow>,
  Fits<typeof allow, typeof releasedAllow>,
  Fits<typeof allowAll, typeof releasedAllowAll>,
  Fits<Listener, ReleasedListener>, Fits<keyof ReleasedListener, keyof Listener>,
  Fits<Chat, ReleasedChat>, Fits<keyof ReleasedChat, keyof Chat>,
  Fits<ReleasedChatOptions, ChatOptions>, Fits<keyof ReleasedChatOptions, keyof ChatOptions>,
  Fits<typeof openChat, typeof releasedOpenChat>,
  Fits<Deletion, ReleasedDeletion>, Fits<keyof ReleasedDeletion, keyof Deletion>,
  Fits<typeof chatLog, typeof releasedChatLog>,
  Fits<typeof parseItem, typeof releasedParseItem>,
  Fits<ChatFile, ReleasedChatFile>, Fits<ReleasedChatFile, ChatFile>, Fits<keyof ReleasedChatFile, keyof ChatFile>,
  Fits<typeof encodeMessage, typeof releasedEncodeMessage>,
  Fits<Message, ReleasedMessage>, Fits<ReleasedMessage, Message>, Fits<keyof ReleasedMessage, keyof Message>,
  Fits<typeof messagesOf, typeof releasedMessagesOf>,
  Fits<ChatPage, ReleasedChatPage>, Fits<keyof ReleasedChatPage, keyof ChatPage>,
  Fits<Title, ReleasedTitle>, Fits<ReleasedTitle, Title>, Fits<keyof ReleasedTitle, keyof Title>,
  Fits<typeof titleAfter, typeof releasedTitleAfter>,
  Fits<typeof findToken, typeof releasedFindToken>,
  Fits<typeof hideToken, typeof releasedHideToken>,
  Fits<Update, ReleasedUpdate>, Fits<keyof ReleasedUpdate, keyof Update>,
  Fits<typeof followAttention, typeof releasedFollowAttention>,
  Fits<DeviceLog, ReleasedDeviceLog>, Fits<keyof ReleasedDeviceLog, keyof DeviceLog>,
    Fits<typeof DeviceLog, ConstructorOf<typeof ReleasedDeviceLog>>,
  Fits<'DeviceLog', keyof typeof import('../../src/devices/index.js')>,
  Fits<DeviceLogEntry, ReleasedDeviceLogEntry>, Fits<keyof ReleasedDeviceLogEntry, keyof DeviceLogEntry>,
  Fits<SharedMap, ReleasedSharedMap>, Fits<keyof ReleasedSharedMap, keyof SharedMap>,
    Fits<typeof SharedMap, Omit<typeof ReleasedSharedMap, 'prototype'>>,
  Fits<'SharedMap', keyof typeof import('../../src/devices/index.js')>,
  Fits<SharedMapEvents, ReleasedSharedMapEvents>, Fits<keyof ReleasedSharedMapEvents, keyof SharedMapEvents>,
  Fits<typeof typedByContent, typeof releasedTypedByContent>,
  Fits<typeof preparePhoto, typeof releasedPreparePhoto>,
  Fits<Spool, ReleasedSpool>, Fits<keyof ReleasedSpool, keyof Spool>,
    Fits<typeof Spool, Omit<typeof ReleasedSpool, 'prototype'>>,
  Fits<'Spool', keyof typeof import('../../src/files/index.js')>,
  Fits<typeof openFile, typeof releasedOpenFile>,
  Fits<ReleasedOpenFileOptions, OpenFileOptions>, Fits<keyof ReleasedOpenFileOptions, keyof OpenFileOptions>,
  Fits<StoredFile, ReleasedStoredFile>, Fits<keyof ReleasedStoredFile, keyof StoredFile>,
  Fits<ReleasedFileContent, FileContent>,
  Fits<typeof erasePublicFile, typeof releasedErasePublicFile>,
  Fits<typeof openPublicFile, typeof releasedOpenPublicFile>,
  Fits<typeof putFile, typeof releasedPutFile>,
  Fits<ReleasedPutFileOptions, PutFileOptions>, Fits<keyof ReleasedPutFileOptions, keyof PutFileOptions>,
  Fits<FileRef, ReleasedFileRef>, Fits<keyof ReleasedFileRef, keyof FileRef>,
  Fits<typeof parseRef, typeof releasedParseRef>,
  Fits<typeof eraseFile, typeof releasedEraseFile>,
  Fits<Log, ReleasedLog>, Fits<keyof ReleasedLog, keyof Log>,
  Fits<ReleasedLogOptions, LogOptions>, Fits<keyof ReleasedLogOptions, keyof LogOptions>,
  Fits<typeof openLog, typeof releasedOpenLog>,
  Fits<Pending, ReleasedPending>, Fits<keyof ReleasedPending, keyof Pending>,
  Fits<Page, ReleasedPage>, Fits<keyof ReleasedPage, keyof Page>,
  Fits<Entry, ReleasedEntry>, Fits<keyof ReleasedEntry, keyof Entry>,
  Fits<ReleasedAppendOptions, AppendOptions>, Fits<keyof ReleasedAppendOptions, keyof AppendOptions>,
  Fits<JsonClient, ReleasedJsonClient>, Fits<keyof ReleasedJsonClient, keyof JsonClient>,
    Fits<typeof JsonClient, ConstructorOf<typeof ReleasedJsonClient>>,
  Fits<'JsonClient', keyof typeof import('../../src/json/index.js')>,
  Fits<JsonClientEvents, ReleasedJsonClientEvents>, Fits<keyof ReleasedJsonClientEvents, keyof JsonClientEvents>,
  Fits<ReleasedJsonClientOptions, JsonClientOptions>, Fits<keyof ReleasedJsonClientOptions, keyof JsonClientOptions>,
  Fits<JsonMessage, ReleasedJsonMessage>, Fits<ReleasedJsonMessage, JsonMessage>,
    Fits<keyof ReleasedJsonMessage, keyof JsonMessage>,
  Fits<JsonPublication, ReleasedJsonPublication>, Fits<ReleasedJsonPublication, JsonPublication>,
    Fits<keyof ReleasedJsonPublication, keyof JsonPublication>,
  Fits<typeof addressOfKey, typeof releasedAddressOfKey>,
  Fits<ExtraHeaders, import('../../src/json/index.js').ExtraHeaders>,
  Fits<Token, import('../../src/json/index.js').Token>,
  Fits<Link, ReleasedLink>, Fits<keyof ReleasedLink, keyof Link>,
  Fits<typeof parseLink, typeof releasedParseLink>,
  Fits<PendingJoin, ReleasedPendingJoin>, Fits<keyof ReleasedPendingJoin, keyof PendingJoin>,
  Fits<LinkEvents, ReleasedLinkEvents>, Fits<keyof ReleasedLinkEvents, keyof LinkEvents>,
  Fits<ReleasedLinkOptions, LinkOptions>, Fits<keyof ReleasedLinkOptions, keyof LinkOptions>,
  Fits<Links, ReleasedLinks>, Fits<keyof ReleasedLinks, keyof Links>, Fits<typeof Links, ConstructorOf<typeof ReleasedLinks>>,
  Fits<'Links', keyof typeof import('../../src/links/index.js')>,
  Fits<LinkStatus, ReleasedLinkStatus>, Fits<keyof ReleasedLinkStatus, keyof LinkStatus>,
  Fits<typeof passOf, typeof releasedPassOf>,
  Fits<JoinError, ReleasedJoinError>, Fits<keyof ReleasedJoinError, keyof JoinError>,
    Fits<typeof JoinError, ConstructorOf<typeof ReleasedJoinError>>,
  Fits<'JoinError', keyof typeof import('../../src/links/index.js')>,
  Fits<JoinRequest, ReleasedJoinRequest>, Fits<keyof ReleasedJoinRequest, keyof JoinRequest>,
  Fits<Refusal, ReleasedRefusal>,
  Fits<FileStorage, ReleasedFileStorage>, Fits<keyof ReleasedFileStorage, keyof FileStorage>,
    Fits<typeof FileStorage, Omit<typeof ReleasedFileStorage, 'prototype'>>,
  Fits<'FileStorage', keyof typeof import('../../src/node/index.js')>,
  Fits<Code, ReleasedCode>, Fits<keyof ReleasedCode, keyof Code>,
  Fits<typeof parseCode, typeof releasedParseCode>,
  Fits<Contact, ReleasedContact>, Fits<ReleasedContact, Contact>, Fits<keyof ReleasedContact, keyof Contact>,
  Fits<typeof exchangeContacts, typeof releasedExchangeContacts>,
  Fits<typeof devicePurpose, typeof releasedDevicePurpose>,
  Fits<Offer, ReleasedOffer>, Fits<keyof ReleasedOffer, keyof Offer>,
  Fits<typeof offerIdentity, typeof releasedOfferIdentity>,
  Fits<ReleasedOfferOptions, OfferOptions>, Fits<keyof ReleasedOfferOptions, keyof OfferOptions>,
  Fits<typeof receiveIdentity, typeof releasedReceiveIdentity>,
  Fits<ReleasedReceiveOptions, ReceiveOptions>, Fits<keyof ReleasedReceiveOptions, keyof ReceiveOptions>,
  Fits<UnconfirmedError, ReleasedUnconfirmedError>, Fits<keyof ReleasedUnconfirmedError, keyof UnconfirmedError>,
    Fits<typeof UnconfirmedError, ConstructorOf<typeof ReleasedUnconfirmedError>>,
  Fits<'UnconfirmedError', keyof typeof import('../../src/pairing/index.js')>,
  Fits<PurposeError, ReleasedPurposeError>, Fits<keyof ReleasedPurposeError, keyof PurposeError>,
    Fits<typeof PurposeError, ConstructorOf<typeof ReleasedPurposeError>>,
  Fits<'PurposeError', keyof typeof import('../../src/pairing/index.js')>,
  Fits<ReleasedConfirm, Confirm>,
  Fits<Question, ReleasedQuestion>, Fits<keyof ReleasedQuestion, keyof Question>,
  Fits<Invitation, ReleasedInvitation>, Fits<keyof ReleasedInvitation, keyof Invitation>,
  Fits<typeof invite, typeof releasedInvite>,
  Fits<ReleasedInviteOptions, InviteOptions>, Fits<keyof ReleasedInviteOptions, keyof InviteOptions>,
  Fits<typeof join, typeof releasedJoin>,
  Fits<ReleasedJoinOptions, JoinOptions>, Fits<keyof ReleasedJoinOptions, keyof JoinOptions>,
  Fits<ReleasedPairingOptions, PairingOptions>, Fits<keyof ReleasedPairingOptions, keyof PairingOptions>,
  Fits<PushEntry, ReleasedPushEntry>,
  Fits<PushHint, ReleasedPushHint>, Fits<keyof ReleasedPushHint, keyof PushHint>,
  Fits<PushMessage, ReleasedPushMessage>,
  Fits<typeof disablePush, typeof releasedDisablePush>,
  Fits<typeof enablePush, typeof releasedEnablePush>,
  Fits<typeof notify, typeof releasedNotify>,
  Fits<typeof onNotificationClick, typeof releasedOnNotificationClick>,
  Fits<PushState, ReleasedPushState>, Fits<keyof ReleasedPushState, keyof PushState>,
  Fits<typeof pushState, typeof releasedPushState>,
  Fits<typeof resumePush, typeof releasedResumePush>,
  Fits<typeof silenceOthers, typeof releasedSilenceOthers>,
  Fits<typeof updatePush, typeof releasedUpdatePush>,
  Fits<ReleasedPushLog, PushLog>, Fits<keyof ReleasedPushLog, keyof PushLog>,
  Fits<ReleasedPushOptions, PushOptions>, Fits<keyof ReleasedPushOptions, keyof PushOptions>,
  Fits<typeof admitNewcomers, typeof releasedAdmitNewcomers>,
  Fits<Admission, ReleasedAdmission>, Fits<keyof ReleasedAdmission, keyof Admission>,
  Fits<ReleasedConnectOptions, ConnectOptions>, Fits<keyof ReleasedConnectOptions, keyof ConnectOptions>,
  Fits<typeof connectWhenNeeded, typeof releasedConnectWhenNeeded>,
  Fits<typeof handlePush, typeof releasedHandlePush>,
  Fits<ReleasedHandlePushOptions, HandlePushOptions>, Fits<keyof ReleasedHandlePushOptions, keyof HandlePushOptions>,
  Fits<ReleasedPushNotification, PushNotification>, Fits<keyof ReleasedPushNotification, keyof PushNotification>,
  Fits<WorkerConnection, ReleasedWorkerConnection>, Fits<keyof ReleasedWorkerConnection, keyof WorkerConnection>,
  Fits<ProviderEvents, ReleasedProviderEvents>, Fits<keyof ReleasedProviderEvents, keyof ProviderEvents>,
  Fits<ReleasedProviderOptions, ProviderOptions>, Fits<keyof ReleasedProviderOptions, keyof ProviderOptions>,
  Fits<SottoProvider, ReleasedSottoProvider>, Fits<keyof ReleasedSottoProvider, keyof SottoProvider>,
    Fits<typeof SottoProvider, Omit<typeof ReleasedSottoProvider, 'prototype'>>,
    Fits<typeof SottoProvider, ConstructorOf<typeof ReleasedSottoProvider>>,
  Fits<'SottoProvider', keyof typeof import('../../src/yjs/index.js')>,
];

declare class ReleasedClient extends Emitter<ClientEvents> {
  readonly records: IdentityRecords;
  constructor(options: ClientOptions);
  get key(): Key;
  get connected(): boolean;
  get secondary(): boolean;
  claimPrimary: () => Promise<void>;
  connect: (signal?: AbortSignal) => Promise<void>;
  disconnect: () => void;
  flush: (signal?: AbortSignal) => Promise<void>;
  shutdown: (signal?: AbortSignal) => Promise<void>;
  close: () => Promise<void>;
  on: <K extends keyof ClientEvents>(name: K, f: (value: ClientEvents[K]) => unknown) => Off;
  send: (to: Key, body: Body, options?: SendOptions) => Promise<Receipt>;
  sendBatch: (messages: Outgoing[], signal?: AbortSignal) => Promise<Receipt[]>;
  retryAfter: (letter: Letter, delay: number) => void;
  skip: (letter: Letter) => void;
  acknowledgeAfter: (letter: Letter, work: Promise<unknown>) => void;
  discard: (letter: Letter) => void;
  sendFile: (to: Key, file: Blob, options?: SendFileOptions) => Promise<void>;
  get groups(): Group[];
  group: (name: string | GroupName) => Group;
  topics: (group: Group, names?: Names) => GroupTopics;
  createGroup: (options?: { readOnly?: boolean; }) => Promise<Group>;
  invite: (group: Group, members: Key | Key[], options?: ChangeOptions) => Promise<void>;
  expel: (group: Group, member: Key, options?: ChangeOptions) => Promise<void>;
  setAdmins: (group: Group, admins: Key[], options?: ChangeOptions) => Promise<void>;
  moveGroup: (group: Group, options?: ChangeOptions) => Promise<void>;
  announceMove: (group: Group, former: Client, url: string, signal?: AbortSignal) => Promise<Key[]>;
  leaveGroup: (group: Group) => Promise<void>;
  acceptedGroups: (options?: RecordOptions) => Promise<{ group: Group; alias: string; }[]>;
  setGroupAlias: (group: Group, alias: string, options?: RecordOptions) => Promise<void>;
  subscribe: (filter: string, f: (p: Publication) => void, options: GroupOption & { signal?: AbortSignal;
    }) => Promise<() => Promise<void>>;
  publish: (topic: string, body: string | Uint8Array, options: GroupOption & { retain?: boolean; }) => Promise<void>;
  join: (room: string, f: (p: Publication) => void, options: GroupOption & { signal?: AbortSignal; }) => Promise<JoinedRoom>;
  setVisible: (visible: boolean) => Promise<void>;
  watch: (key: Key, signal?: AbortSignal) => Promise<Watch>;
  findMatch: (game: string, signal?: AbortSignal) => Promise<Key>;
  block: (key: Key) => Promise<void>;
  unblock: (key: Key) => Promise<void>;
  reserve: (contact: Key) => Promise<void>;
  unreserve: (contact: Key) => Promise<void>;
  erase: () => Promise<void>;
  capabilities: () => Promise<Answer>;
  lifetimes: () => Promise<Lifetimes>;
  authorize: (token: string) => Promise<void>;
  cardSerial: () => Promise<bigint>;
  promiseCard: (contact: Key, serial: bigint) => Promise<void>;
  isLegacy: (contact: Key) => Promise<boolean>;
  fetchesFiles: (contact: Key, signal?: AbortSignal) => Promise<boolean>;
  forgetCard: (contact: Key) => Promise<void>;
  forgetRelay: (url: string) => Promise<void>;
  get servers(): Server[];
  get server(): Server;
  selectServer: (url: string, key?: Key) => Promise<void>;
  addServer: (url: string, key?: Key) => Promise<void>;
  removeServer: (url: string) => Promise<void>;
  suggestServer: (url: string, signal?: AbortSignal) => Promise<void>;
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
  warning: Warning;
  error: Error;
  serversChanged: Server[];
}
interface ReleasedClientOptions {
  identity: Identity;
  url: string | { url: string; key?: Key; }[];
  relay?: Key;
  storage?: Storage;
  secondary?: boolean;
  standby?: boolean;
  sharedIdentity?: boolean;
  visible?: boolean;
  lateReceipts?: boolean;
  fetchesFiles?: boolean;
  sealedOnly?: boolean;
  mayRepeat?: number;
  WebSocket?: WebSocketClass;
  allowLegacy?: boolean;
  token?: Token;
  headers?: ExtraHeaders;
  x25519?(contact: Key): Bytes | undefined;
  acceptFile?: AcceptFile;
  acceptGroup?(owner: Key, id: string, inviter: Key): boolean | Promise<boolean>;
  backoff?: { min?: number; max?: number; };
  retryTimeout?: number;
  pending?: { messages?: number; bytes?: number; };
}
interface ReleasedLifetimes {
  letters: number;
  logs: number | undefined;
  files: number | undefined;
}
declare function releasedFingerprint(key: Key): Promise<string>;
declare class ReleasedIdentity {
  readonly key: Key;
  readonly public: Bytes;
  readonly derived: X25519Pair;
  readonly x25519: X25519Pair;
  private constructor();
  static generate: (options?: { extractable?: boolean; }) => Promise<Identity>;
  static fromSeed: (seed: Bytes, options?: { extractable?: boolean; }) => Promise<Identity>;
  static fromKeys: (keys: IdentityKeys) => Identity;
  toKeys: () => IdentityKeys;
  withX25519: (secret: Bytes) => Promise<Identity>;
  get extractable(): boolean;
  sign: (msg: Bytes) => Promise<Bytes>;
  cardSecret: (number: bigint) => Promise<Bytes>;
  export: () => Promise<string>;
  static import: (text: string, options?: { extractable?: boolean; }) => Promise<Identity>;
  toJSON: () => Key;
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
declare class ReleasedMovedError extends SottoError {
  readonly url: string;
  readonly relayKey: string;
  constructor(url: string, relayKey: string);
}
type ReleasedOwnCode = 'weak-key' | 'unopened' | 'unknown-key' | 'key-mismatch' | 'legacy-relay' | 'legacy-session' | 'card' |
    'identity' | 'disconnected' | 'timeout' | 'aborted' | 'closed' | 'refused' | 'cancelled';
type ReleasedRelayCode = Exclude<(typeof relayCodes)[number], ''> | `code-${number}`;
declare class ReleasedSottoError extends Error {
  readonly code: RelayCode | OwnCode;
  readonly byRelay: boolean;
  readonly name = "SottoError";
  readonly detail?: ErrorDetail;
  constructor(code: RelayCode | OwnCode, message: string, byRelay?: boolean, detail?: ErrorDetail);
}
type ReleasedErrorDetail = 'token-expired' | 'banned' | 'kicked' | 'in-use' | 'invitation' | 'device-code' | 'applicant' |
    'no-logs' | 'read-only' | 'loses-history' | 'several-links' | 'card-expired' | 'deadline' | 'not-sealed';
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
  onStart?(id: string): void;
  onOffered?(): void;
  onStored?(id: string): void;
  until?: 'stored' | 'read';
  signal?: AbortSignal;
}
interface ReleasedChangeOptions {
  acceptLoss?: boolean;
}
declare class ReleasedGroup {
  readonly owner: Key;
  readonly id: string;
  constructor(owner: Key, id: string, self?: Key);
  get name(): string;
  toString: () => string;
  get epoch(): number;
  get members(): Key[];
  get admins(): Key[];
  get readOnly(): boolean;
  get canWrite(): boolean;
  get moved(): MovedError | undefined;
}
interface ReleasedGroupName {
  readonly owner: Key;
  readonly id: string;
}
declare function releasedParseGroupName(text: string): GroupName;
interface ReleasedGroupTopics {
  publish: (topic: string, body: string | Uint8Array, options?: { retain?: boolean; }) => Promise<void>;
  subscribe: (filter: string, f: ((p: Publication) => void), options?: { signal?: AbortSignal;
    }) => Promise<() => Promise<void>>;
  join: (room: string, f: ((p: Publication) => void), options?: { signal?: AbortSignal; }) => Promise<JoinedRoom>;
}
type ReleasedNames = 'clear' | 'blinded' | 'flat';
type ReleasedSuite = 2 | 3;
interface ReleasedRelayInfo {
  key?: Key;
  version: 1 | 2;
  durable: boolean;
  firstContact: boolean;
}
declare class ReleasedIdentityRecords extends Emitter<RecordEvents> {
  on: <K extends keyof RecordEvents>(name: K, f: (value: RecordEvents[K]) => unknown) => Off;
  cached: () => Promise<Map<string, Bytes>>;
  read: (name: string, options?: RecordOptions) => Promise<Bytes | undefined>;
  update: (name: string, change: RecordChange, options?: RecordOptions) => Promise<void>;
  delete: (name: string, options?: RecordOptions) => Promise<void>;
}
type ReleasedRecordChange = (old: Bytes | undefined) => Uint8Array | undefined;
interface ReleasedRecordEvents {
  change: { name: string; data: Bytes | undefined; };
  error: Error;
}
interface ReleasedRecordOptions {
  signal?: AbortSignal;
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
  readonly deadline?: Date | undefined;
  readonly attempt: number;
  readonly time: Date;
  constructor(from: Key, id: string, protection: Protection, content: Content, suite?: Suite | undefined, time?: Date,
    deadline?: Date | undefined, attempt?: number);
  get type(): 'text' | 'json' | 'file' | 'raw';
  get bytes(): Bytes;
  get name(): string | undefined;
  get text(): string;
  json: () => unknown;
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
  on: (name: 'presence', f: (p: Presence) => unknown) => Off;
  close: () => void;
}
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
interface ReleasedJoinedRoom extends Room {
  readonly present: Key[];
  on: <K extends keyof RoomEvents>(name: K, f: (value: RoomEvents[K]) => unknown) => Off;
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
  send: (body: string | Uint8Array) => Promise<void>;
  leave: () => Promise<void>;
}
interface ReleasedRoomEvents {
  presence: Presence;
  members: number;
}
interface ReleasedOutgoing extends Omit<SendOptions, 'until' | 'signal'> {
  to: Key;
  body: Body;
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
  deadline?: Date;
  idempotencyKey?: string;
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
  send: (data: Uint8Array<ArrayBuffer> | string) => void;
  close: (code?: number, reason?: string) => void;
  addEventListener: (type: 'open' | 'message' | 'close' | 'error', listener: (event: any) => void) => void;
}
declare class ReleasedIndexedDBStorage implements Storage {
  readonly holdsKeys = true;
  readonly persistent = true;
  constructor(name?: string, factory?: IDBFactory);
  get: (name: string) => Promise<unknown>;
  set: (name: string, value: unknown) => Promise<void>;
  add: (name: string, value: unknown) => Promise<boolean>;
  delete: (name: string) => Promise<void>;
  list: (prefix: string) => Promise<[string, unknown][]>;
}
declare class ReleasedMemoryStorage implements Storage {
  readonly holdsKeys = true;
  readonly persistent: boolean;
  get: (name: string) => Promise<unknown>;
  set: (name: string, value: unknown) => Promise<void>;
  add: (name: string, value: unknown) => Promise<boolean>;
  delete: (name: string) => Promise<void>;
  list: (prefix: string) => Promise<[string, unknown][]>;
}
interface ReleasedStorage {
  readonly holdsKeys: boolean;
  readonly persistent: boolean;
  get: (name: string) => Promise<unknown>;
  set: (name: string, value: unknown) => Promise<void>;
  add: (name: string, value: unknown) => Promise<boolean>;
  delete: (name: string) => Promise<void>;
  list: (prefix: string) => Promise<[name: string, value: unknown][]>;
}
declare class ReleasedWebStorage implements Storage {
  readonly holdsKeys = false;
  readonly persistent = true;
  constructor(area?: WebStorageArea, prefix?: string);
  get: (name: string) => Promise<unknown>;
  set: (name: string, value: unknown) => Promise<void>;
  add: (name: string, value: unknown) => Promise<boolean>;
  delete: (name: string) => Promise<void>;
  list: (prefix: string) => Promise<[string, unknown][]>;
}
type ReleasedPersistence = 'granted' | 'denied' | 'prompt';
declare function releasedPersistence(): Promise<Persistence>;
declare function releasedRequestPersistence(): Promise<'granted' | 'denied'>;
declare function releasedCheckPlatform(alsoNeeded?: Record<string, unknown>): Promise<void>;
declare function releasedLoadIdentity(storage: Storage, name?: string): Promise<Identity | undefined>;
declare function releasedLoadOrCreateIdentity(storage: Storage, options?: {
  name?: string;
  extractable?: boolean;
}): Promise<Identity>;
declare function releasedReplaceIdentity(storage: Storage, identity: Identity, name?: string): Promise<void>;
declare function releasedSaveIdentity(storage: Storage, identity: Identity, name?: string): Promise<boolean>;
declare function releasedFormatRecoveryKey(identity: Identity): Promise<string>;
declare function releasedParseRecoveryKey(text: string, options?: {
  extractable?: boolean;
}): Promise<Identity>;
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
declare class ReleasedShutdownError extends SottoError {
  readonly running: number;
  readonly stored: number;
  readonly dropped: number;
}
interface ReleasedWarning {
  kind: 'offline' | 'online' | 'dropped';
  message: string;
  error: SottoError;
}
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
  send: (message: Uint8Array | string, signal?: AbortSignal) => Promise<void>;
  receive: (signal?: AbortSignal) => Promise<Bytes | undefined>;
  [Symbol.asyncIterator](): AsyncIterator<Bytes, undefined>;
  get readable(): ReadableStream<Bytes>;
  get writable(): WritableStream<Uint8Array>;
  closeWrite: (signal?: AbortSignal) => Promise<void>;
  close: () => Promise<void>;
  abort: () => void;
}
interface ReleasedCallOptions {
  timeout?: number;
  signal?: AbortSignal;
}
declare class ReleasedChannels {
  constructor(client: Client, options?: ChannelsOptions);
  dial: (key: Key, service: string, signal?: AbortSignal) => Promise<Channel>;
  listen: (service: string, allow: Allow, signal?: AbortSignal) => Promise<Listener>;
  call: (key: Key, service: string, body: Uint8Array | string, options?: CallOptions) => Promise<Bytes>;
  close: () => Promise<void>;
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
  accept: (signal?: AbortSignal) => Promise<Channel>;
  [Symbol.asyncIterator](): AsyncIterator<Channel>;
  serve: (handler: Handler) => Promise<void>;
  close: () => void;
}
declare class ReleasedChat {
  readonly end: string;
  name: string;
  get title(): Title;
  rename: (text: string, signal?: AbortSignal) => Promise<void>;
  introduce: (signal?: AbortSignal) => Promise<void>;
  updates: (cursor?: string | null, signal?: AbortSignal) => AsyncGenerator<Update, void>;
  read: (cursor?: string | null, signal?: AbortSignal) => AsyncGenerator<Message & { readonly cursor: string; }, void>;
  latest: (n: number, signal?: AbortSignal) => Promise<ChatPage>;
  upTo: (cursor: string, n: number, signal?: AbortSignal) => Promise<ChatPage>;
  after: (id: string, signal?: AbortSignal) => Promise<string>;
  post: (text: string) => Promise<Message>;
  postFile: (content: FileContent, options?: PutFileOptions) => Promise<Message>;
  upload: (content: FileContent, options?: PutFileOptions) => Promise<{ file: ChatFile; ref: FileRef; }>;
  queue: (text: string, file?: ChatFile) => Promise<Pending>;
  delete: (message: Pick<Message, 'id' | 'from' | 'file'> | Message, signal?: AbortSignal) => Promise<boolean>;
  deleteByID: (ids: string | string[], signal?: AbortSignal) => Promise<Deletion[]>;
  erase: (signal?: AbortSignal) => Promise<void>;
}
interface ReleasedChatOptions {
  name?: string;
  title?: string;
  knownTitle?: Title;
  lazy?: boolean;
  signal?: AbortSignal;
}
declare function releasedOpenChat(client: Client, group: Group, options?: ChatOptions): Promise<Chat>;
interface ReleasedDeletion {
  id: string;
  erased: number;
  kept: { file: ChatFile; reason: string; }[];
}
declare const releasedChatLog = "chat";
declare function releasedParseItem(item: string): Record<string, unknown>;
interface ReleasedChatFile {
  ref: string;
  name: string;
  size: number;
  type: string;
  erase?: string | undefined;
}
declare function releasedEncodeMessage({ name, title, text, file }: Partial<Pick<Message, 'name' | 'title' | 'text' |
    'file'>>): string;
interface ReleasedMessage {
  id: string;
  from: Key;
  time: Date;
  former?: boolean;
  gap?: boolean;
  name: string | undefined;
  title: string;
  text: string;
  file: ChatFile | undefined;
}
declare function releasedMessagesOf(entry: Entry): Message[];
interface ReleasedChatPage {
  updates: Update[];
  messages: Message[];
  cursor: string;
  more: boolean;
  expired: boolean;
  earlier: (n: number, signal?: AbortSignal) => Promise<ChatPage>;
}
interface ReleasedTitle {
  readonly text: string;
  readonly serial: number;
  readonly byOwner: boolean;
}
declare function releasedTitleAfter(known: Title, fields: Record<string, unknown>, byOwner: boolean): Title;
declare function releasedFindToken(client: Client, author: Key, { ref, erase }: {
  ref: string;
  erase?: string | undefined;
}): Promise<string | undefined>;
declare function releasedHideToken(client: Client, group: Group, ref: FileRef | string): Promise<string>;
interface ReleasedUpdate {
  id: string;
  from: Key;
  time: Date;
  former: boolean;
  name: string | undefined;
  messages: Message[];
  deleted: string;
  gap: boolean;
  expired: boolean;
  caughtUp: boolean;
  readonly cursor: string;
}
declare function releasedFollowAttention(client: Client): void;
declare class ReleasedDeviceLog {
  constructor(client: Client, name: string);
  append: (data: string | Uint8Array, options?: { notify?: boolean; }) => Promise<string>;
  delete: (ids: string[]) => Promise<void>;
  erase: () => Promise<void>;
  follow: (take: Take, signal?: AbortSignal) => void;
}
interface ReleasedDeviceLogEntry {
  id: string;
  data: Bytes;
}
declare class ReleasedSharedMap extends Emitter<SharedMapEvents> {
  private constructor();
  static open: (client: Client, name: string) => Promise<SharedMap>;
  get: (key: string) => unknown;
  isDeleted: (key: string) => boolean;
  keys: () => string[];
  set: (key: string, value: unknown) => Promise<void>;
  setDefault: (key: string, value: unknown) => Promise<void>;
  flush: (signal?: AbortSignal) => Promise<void>;
}
interface ReleasedSharedMapEvents {
  change: { keys: string[]; };
  error: Error;
}
declare function releasedTypedByContent(file: Blob): Promise<Blob>;
declare function releasedPreparePhoto(file: File): Promise<File | undefined>;
declare class ReleasedSpool {
  readonly isOnDisk: boolean;
  readonly stream: WritableStream<Uint8Array<ArrayBufferLike>>;
  private constructor();
  static open: (size: number) => Promise<Spool>;
  blob: (type?: string) => Blob;
  discard: () => Promise<void>;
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
  blob: () => Promise<Blob>;
}
type ReleasedFileContent = Blob | ArrayBuffer | ArrayBufferView | ReadableStream<Uint8Array> | AsyncIterable<Uint8Array>;
declare function releasedErasePublicFile(url: string, ref: FileRef | string, options?: {
  signal?: AbortSignal;
}): Promise<void>;
declare function releasedOpenPublicFile(url: string, ref: FileRef | string, options?: OpenFileOptions): Promise<StoredFile>;
declare function releasedPutFile(client: Client, content: FileContent, options?: PutFileOptions): Promise<FileRef>;
interface ReleasedPutFileOptions {
  name?: string;
  type?: string;
  size?: number;
  ttl?: number;
  link?: boolean;
  onStart?(token: string): unknown;
  onProgress?(done: number, size: number | undefined): void;
  signal?: AbortSignal;
}
declare class ReleasedFileRef {
  readonly relay: Key;
  readonly size: number;
  readonly expires: number;
  get token(): string | undefined;
  toString: () => string;
  toJSON: () => string;
  toStringWithToken: () => string;
}
declare function releasedParseRef(text: string): FileRef;
declare function releasedEraseFile(client: Client, file: FileRef | string, options?: {
  signal?: AbortSignal;
}): Promise<void>;
declare class ReleasedLog {
  append: (items: string | Uint8Array | (string | Uint8Array)[], options?: AbortSignal | AppendOptions) => Promise<void>;
  post: (items: string | Uint8Array | (string | Uint8Array)[], options?: AbortSignal | AppendOptions) => Promise<Pending>;
  delete: (ids: string | string[], signal?: AbortSignal) => Promise<void>;
  latest: (n: number, signal?: AbortSignal) => Promise<Page>;
  upTo: (cursor: string, n: number, signal?: AbortSignal) => Promise<Page>;
  after: (id: string, signal?: AbortSignal) => Promise<string>;
  read: (cursor?: string | null, signal?: AbortSignal) => AsyncGenerator<Entry, void>;
  snapshot: (cursor: string, state: string | Uint8Array, signal?: AbortSignal) => Promise<void>;
  erase: (signal?: AbortSignal) => Promise<void>;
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
  expired: boolean;
  earlier: (n: number, signal?: AbortSignal) => Promise<Page>;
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
  expired: boolean;
  snapshot: boolean;
  former: boolean;
  caughtUp: boolean;
  snapshotWanted: boolean;
}
interface ReleasedAppendOptions {
  quiet?: boolean;
  signal?: AbortSignal;
}
declare class ReleasedJsonClient extends Emitter<JsonClientEvents> {
  address: string | undefined;
  constructor(options: JsonClientOptions);
  get key(): string;
  connect: (signal?: AbortSignal) => Promise<void>;
  close: () => Promise<void>;
  send: (to: string, body: string | Uint8Array, o?: { id?: string; acked?: boolean; signal?: AbortSignal; }) => Promise<void>;
  announce: (to: string, signal?: AbortSignal) => Promise<void>;
  forget: (address: string) => Promise<void>;
  subscribe: (filter: string, f: ((p: JsonPublication) => void)) => Promise<() => Promise<void>>;
  publish: (topic: string, ct: string, o?: { retain?: boolean; }) => Promise<void>;
  join: (room: string, f: ((p: JsonPublication) => void)) => Promise<number>;
  sendRoom: (room: string, ct: string) => Promise<void>;
  leave: (room: string) => Promise<void>;
  findMatch: (game: string, signal?: AbortSignal) => Promise<string>;
  capabilities: () => Promise<JsonObject>;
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
  readonly readOnly: boolean;
}
declare function releasedParseLink(text: string): Link;
interface ReleasedPendingJoin {
  link: Link;
  error: JoinError | undefined;
  wait: (signal?: AbortSignal) => Promise<Group>;
  cancel: () => Promise<void>;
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
  create: (group: Group, options?: LinkOptions) => Promise<Link>;
  whyNoPass: (signal?: AbortSignal) => Promise<string | undefined>;
  list: (group: Group) => Promise<LinkStatus[]>;
  revoke: (group: Group, id: string) => Promise<void>;
  requests: (group?: Group) => Promise<JoinRequest[]>;
  approve: (group: Group, key: Key) => Promise<void>;
  decline: (group: Group, key: Key) => Promise<void>;
  join: (link: Link | string, options?: { name?: string; signal?: AbortSignal; }) => Promise<PendingJoin>;
  pending: () => Promise<PendingJoin[]>;
  deadline: (request: PendingJoin) => Promise<Date>;
}
interface ReleasedLinkStatus {
  link: Link;
  uses: number;
  used: number;
  admitted: JoinRequest[];
  status: 'open' | 'used-up' | 'expired' | 'revoked';
  shared: boolean;
}
declare function releasedPassOf(link: Link | string): string;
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
declare class ReleasedFileStorage implements Storage {
  readonly holdsKeys = false;
  readonly persistent = true;
  private constructor();
  static open: (directory: string) => Promise<FileStorage>;
  get: (name: string) => Promise<unknown>;
  set: (name: string, value: unknown) => Promise<void>;
  add: (name: string, value: unknown) => Promise<boolean>;
  delete: (name: string) => Promise<void>;
  list: (prefix: string) => Promise<[name: string, value: unknown][]>;
  close: () => Promise<void>;
}
declare class ReleasedCode {
  readonly relay: string | undefined;
  get pass(): string | undefined;
  toString: () => string;
}
declare function releasedParseCode(text: string): Code;
interface ReleasedContact {
  pairing: Pairing;
  name: string;
}
declare function releasedExchangeContacts(channel: Channel, own: Contact, signal?: AbortSignal): Promise<Contact>;
declare const releasedDevicePurpose = "sotto/device/1";
interface ReleasedOffer {
  readonly code: Code;
  readonly expires: number;
  handOver: (signal?: AbortSignal) => Promise<void>;
}
declare function releasedOfferIdentity(client: Client, options: OfferOptions): Offer;
interface ReleasedOfferOptions extends Omit<InviteOptions, 'purpose'> {
  confirm: Confirm;
}
declare function releasedReceiveIdentity(client: Client, code: Code | string, options: ReceiveOptions): Promise<Identity>;
interface ReleasedReceiveOptions extends Omit<JoinOptions, 'purpose'> {
  confirm: Confirm;
  store: (identity: Identity) => Promise<void | boolean>;
  extractable?: boolean;
}
declare class ReleasedUnconfirmedError extends SottoError {
  constructor(cause: unknown);
}
declare class ReleasedPurposeError extends SottoError {
  readonly purpose: string;
  constructor(purpose: string);
}
type ReleasedConfirm = (question: Question) => boolean | Promise<boolean>;
interface ReleasedQuestion {
  words: string;
  warning: string;
  identity: Key;
  signal: AbortSignal;
}
interface ReleasedInvitation {
  readonly code: Code;
  readonly expires: number;
  wait: (signal?: AbortSignal) => Promise<Channel>;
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
type ReleasedPushEntry = Extract<PushMessage, {
  kind: 'entry';
}>;
interface ReleasedPushHint {
  count: number;
  claimedFrom: Key | undefined;
  claimedGroup: string | undefined;
  claimedLog: string | undefined;
}
type ReleasedPushMessage = PushContent & {
  from: Key;
  count: number;
};
declare function releasedDisablePush(client: Client, registration: ServiceWorkerRegistration): Promise<void>;
declare function releasedEnablePush(client: Client, registration: ServiceWorkerRegistration,
    options?: PushOptions): Promise<void>;
declare function releasedNotify(registration: ServiceWorkerRegistration, { title, url,
    ...others }: PushNotification): Promise<void>;
declare function releasedOnNotificationClick(f: (url: string) => void): Off;
interface ReleasedPushState {
  status: 'on' | 'off' | 'blocked' | 'unsupported' | 'failed';
  error?: SottoError;
  logs: PushLog[];
  muted: Key[];
}
declare function releasedPushState(client: Client, registration: ServiceWorkerRegistration): Promise<PushState>;
declare function releasedResumePush(client: Client, registration: ServiceWorkerRegistration): Promise<PushState>;
declare function releasedSilenceOthers(client: Client, signal?: AbortSignal): Promise<number>;
declare function releasedUpdatePush(client: Client, registration: ServiceWorkerRegistration,
    options: PushOptions): Promise<void>;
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
declare function releasedAdmitNewcomers(): Admission;
interface ReleasedAdmission {
}
interface ReleasedConnectOptions extends Pick<ClientOptions, 'relay' | 'token' | 'WebSocket'> {
  url: ClientOptions['url'] | (() => Promise<ClientOptions['url']>);
  logs?(group: string): string[] | Promise<string[]>;
  acceptGroup?(owner: Key, id: string, inviter: Key, subscribed: string[]): boolean | Promise<boolean>;
  isLoud?(entry: PushEntry): boolean;
  stopped?: PushNotification;
  admit?: Admission;
}
declare function releasedConnectWhenNeeded(options: ConnectOptions): WorkerConnection;
declare function releasedHandlePush(options: HandlePushOptions): void;
interface ReleasedHandlePushOptions {
  storage: Storage;
  identityName?: string;
  sealedOnly?: boolean;
  show: (message: PushMessage) => Shown | Promise<Shown>;
  fallback?(hint: PushHint): Shown | Promise<Shown>;
  connect?: WorkerConnection;
}
interface ReleasedPushNotification extends Omit<NotificationOptions, 'data'> {
  title?: string | undefined;
  url?: string | undefined;
}
interface ReleasedWorkerConnection {
  readonly keyTime: number;
}
interface ReleasedProviderEvents {
  synced: boolean;
  sync: boolean;
  status: { status: 'connecting' | 'connected' | 'disconnected'; };
  unsaved: boolean;
  readOnly: boolean;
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
  static listUnsaved: (client: Client, group: Group) => Promise<string[]>;
  get synced(): boolean;
  get unsaved(): boolean;
  get readOnly(): boolean;
  get status(): ProviderEvents['status']['status'];
  off: <K extends keyof ProviderEvents>(name: K, f: (value: ProviderEvents[K]) => unknown) => void;
  connect: () => void;
  disconnect: () => void;
  flush: () => Promise<void>;
  acceptLoss: () => Promise<void>;
  destroy: () => void;
  discard: () => Promise<void>;
}
declare class Emitter<Events extends {
  error: Error;
}> {
  on: <K extends keyof Events>(name: K, f: (value: Events[K]) => unknown) => Off;
  once: <K extends keyof Events>(name: K, f: (value: Events[K]) => unknown) => Off;
}
type Answer = Record<string, unknown>;
type Bytes = Uint8Array<ArrayBuffer>;
interface X25519Pair {
  public: Bytes;
  private: CryptoKey;
}
declare const relayCodes: readonly ['', 'malformed', 'unsupported-version', 'not-authenticated', 'bad-signature',
    'spoofed-sender', 'too-large', 'rate-limited', 'overloaded', 'quota', 'inbox-full', 'storage-full', 'not-here',
    'not-in-room', 'invalid-topic', 'invalid-filter', 'retained-full', 'denied', 'replaced', 'going-away', 'hop-limit',
    'not-found', 'unknown-verb', 'expired', 'internal'];
type Decision = boolean | undefined | 'later' | WritableStream<Uint8Array>;
interface Content {
  type: number;
  name?: string;
  data: Bytes;
}
type WebStorageArea = Pick<globalThis.Storage, 'getItem' | 'setItem' | 'removeItem' | 'key' | 'length'>;
type Take = (entries: DeviceLogEntry[], hasGap: boolean) => unknown;
type JsonObject = Record<string, unknown>;
type BoxCipher = 'xsalsa20' | 'xchacha20';
declare const refusals: readonly ['used-up', 'expired', 'revoked', 'declined', 'full'];
type PushContent = {
  kind: 'letter';
  letter: Letter;
  text: string | undefined;
} | {
  kind: 'entry';
  group: string;
  log: string;
  id: string;
  items: Bytes[];
  text: string | undefined;
} | {
  kind: 'invitation';
  group: string | undefined;
  text?: undefined;
} | {
  kind: 'file';
  name: string;
  size: number;
  text?: undefined;
} | {
  kind: 'joinRequest';
  group: string;
  name: string;
  admitted?: boolean;
  text?: undefined;
} | {
  kind: 'joinRefusal';
  group: string;
  reason: Refusal;
  text?: undefined;
};
type Shown = PushNotification | undefined;
