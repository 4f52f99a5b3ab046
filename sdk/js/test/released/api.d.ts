// The declarations that commit 68a70bdd exported, without private members. releasedapi.test.ts compiles
// this file, to find where the API no longer fits them. Do not adapt them to a change; list it in tools/breaks.txt.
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
    parseRecoveryKey, ClockSkew, Unreadable, ExtraHeaders, Token, ShutdownError, DeadLetter, deadLetters, deleteDead, revive,
    Warning } from '../../src/index.js';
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
import type { maxAnswer, Headers, OutgoingHeaders, parse, Payload, Request, ServiceBody, Handler as ServiceHandler,
    RequestOptions, Service, ServiceOptions, SubmitOptions } from '../../src/service/index.js';
import type { ProviderEvents, ProviderOptions, SottoProvider } from '../../src/yjs/index.js';

/** The names of the members in which A does not fit B, or '' if it does not fit for another reason. */
type Misfits<A, B> = [A] extends [B] ? never : [UnfitMembers<A, B>] extends [never] ? '' : UnfitMembers<A, B>;
type UnfitMembers<A, B> = keyof { [K in keyof B & string as Pick<A, K & keyof A> extends Pick<B, K> ? never : K]: 0 };
type Qualified<Name extends string, Member> = Member extends '' ? Name : `${Name}.${Member & string}`;
type None<Breaks extends never> = Breaks;
type ConstructorOf<C extends new (...args: any) => unknown> = new (...args: ConstructorParameters<C>) => unknown;

export type Checks = [
  None<Qualified<'Client', Misfits<Client, ReleasedClient> | Exclude<keyof ReleasedClient, keyof Client> |
    Misfits<typeof Client, ConstructorOf<typeof ReleasedClient>> |
    Misfits<'Client', keyof typeof import('../../src/index.js')>>>,
  None<Qualified<'ClientEvents', Misfits<ClientEvents, ReleasedClientEvents> |
    Exclude<keyof ReleasedClientEvents, keyof ClientEvents>>>,
  None<Qualified<'ClientOptions', Misfits<ReleasedClientOptions, ClientOptions> |
    Exclude<keyof ReleasedClientOptions, keyof ClientOptions>>>,
  None<Qualified<'Lifetimes', Misfits<Lifetimes, ReleasedLifetimes> | Exclude<keyof ReleasedLifetimes, keyof Lifetimes>>>,
  None<Qualified<'fingerprint', Misfits<typeof fingerprint, typeof releasedFingerprint>>>,
  None<Qualified<'Identity', Misfits<Identity, ReleasedIdentity> | Exclude<keyof ReleasedIdentity, keyof Identity> |
    Misfits<typeof Identity, Omit<typeof ReleasedIdentity, 'prototype'>> |
    Misfits<'Identity', keyof typeof import('../../src/index.js')>>>,
  None<Qualified<'IdentityKeys', Misfits<IdentityKeys, ReleasedIdentityKeys> | Misfits<ReleasedIdentityKeys, IdentityKeys> |
    Exclude<keyof ReleasedIdentityKeys, keyof IdentityKeys>>>,
  None<Qualified<'Key', Misfits<Key, ReleasedKey> | Misfits<ReleasedKey, Key>>>,
  None<Qualified<'parseKey', Misfits<typeof parseKey, typeof releasedParseKey>>>,
  None<Qualified<'parseRelayURL', Misfits<typeof parseRelayURL, typeof releasedParseRelayURL>>>,
  None<Qualified<'normalizeRelayURL', Misfits<typeof normalizeRelayURL, typeof releasedNormalizeRelayURL>>>,
  None<Qualified<'formatPairing', Misfits<typeof formatPairing, typeof releasedFormatPairing>>>,
  None<Qualified<'Pairing', Misfits<Pairing, ReleasedPairing> | Misfits<ReleasedPairing, Pairing> |
    Exclude<keyof ReleasedPairing, keyof Pairing>>>,
  None<Qualified<'parsePairing', Misfits<typeof parsePairing, typeof releasedParsePairing>>>,
  None<Qualified<'MovedError', Misfits<MovedError, ReleasedMovedError> | Exclude<keyof ReleasedMovedError, keyof MovedError> |
    Misfits<typeof MovedError, ConstructorOf<typeof ReleasedMovedError>> |
    Misfits<'MovedError', keyof typeof import('../../src/index.js')>>>,
  None<Qualified<'OwnCode', Misfits<OwnCode, ReleasedOwnCode> | Misfits<ReleasedOwnCode, OwnCode>>>,
  None<Qualified<'RelayCode', Misfits<RelayCode, ReleasedRelayCode> | Misfits<ReleasedRelayCode, RelayCode>>>,
  None<Qualified<'SottoError', Misfits<SottoError, ReleasedSottoError> | Exclude<keyof ReleasedSottoError, keyof SottoError> |
    Misfits<typeof SottoError, ConstructorOf<typeof ReleasedSottoError>> |
    Misfits<'SottoError', keyof typeof import('../../src/index.js')>>>,
  None<Qualified<'ErrorDetail', Misfits<ReleasedErrorDetail, ErrorDetail>>>,
  None<Qualified<'Off', Misfits<Off, ReleasedOff> | Misfits<ReleasedOff, Off>>>,
  None<Qualified<'AcceptFile', Misfits<ReleasedAcceptFile, AcceptFile>>>,
  None<Qualified<'FileOffer', Misfits<FileOffer, ReleasedFileOffer> | Misfits<ReleasedFileOffer, FileOffer> |
    Exclude<keyof ReleasedFileOffer, keyof FileOffer>>>,
  None<Qualified<'FileProgress', Misfits<FileProgress, ReleasedFileProgress> | Misfits<ReleasedFileProgress, FileProgress> |
    Exclude<keyof ReleasedFileProgress, keyof FileProgress>>>,
  None<Qualified<'SendFileOptions', Misfits<ReleasedSendFileOptions, SendFileOptions> |
    Exclude<keyof ReleasedSendFileOptions, keyof SendFileOptions>>>,
  None<Qualified<'ChangeOptions', Misfits<ReleasedChangeOptions, ChangeOptions> |
    Exclude<keyof ReleasedChangeOptions, keyof ChangeOptions>>>,
  None<Qualified<'Group', Misfits<Group, ReleasedGroup> | Exclude<keyof ReleasedGroup, keyof Group>>>,
  None<Qualified<'GroupName', Misfits<GroupName, ReleasedGroupName> | Misfits<ReleasedGroupName, GroupName> |
    Exclude<keyof ReleasedGroupName, keyof GroupName>>>,
  None<Qualified<'parseGroupName', Misfits<typeof parseGroupName, typeof releasedParseGroupName>>>,
  None<Qualified<'GroupTopics', Misfits<GroupTopics, ReleasedGroupTopics> |
    Exclude<keyof ReleasedGroupTopics, keyof GroupTopics>>>,
  None<Qualified<'Names', Misfits<Names, ReleasedNames> | Misfits<ReleasedNames, Names>>>,
  None<Qualified<'Suite', Misfits<Suite, ReleasedSuite> | Misfits<ReleasedSuite, Suite>>>,
  None<Qualified<'RelayInfo', Misfits<RelayInfo, ReleasedRelayInfo> | Misfits<ReleasedRelayInfo, RelayInfo> |
    Exclude<keyof ReleasedRelayInfo, keyof RelayInfo>>>,
  None<Qualified<'IdentityRecords', Misfits<IdentityRecords, ReleasedIdentityRecords> |
    Exclude<keyof ReleasedIdentityRecords, keyof IdentityRecords>>>,
  None<Qualified<'RecordChange', Misfits<ReleasedRecordChange, RecordChange>>>,
  None<Qualified<'RecordEvents', Misfits<RecordEvents, ReleasedRecordEvents> |
    Exclude<keyof ReleasedRecordEvents, keyof RecordEvents>>>,
  None<Qualified<'RecordOptions', Misfits<ReleasedRecordOptions, RecordOptions> |
    Exclude<keyof ReleasedRecordOptions, keyof RecordOptions>>>,
  None<Qualified<'Body', Misfits<Body, ReleasedBody> | Misfits<ReleasedBody, Body>>>,
  None<Qualified<'FileBody', Misfits<FileBody, ReleasedFileBody> | Misfits<ReleasedFileBody, FileBody> |
    Exclude<keyof ReleasedFileBody, keyof FileBody>>>,
  None<Qualified<'JSONBody', Misfits<JSONBody, ReleasedJSONBody> | Misfits<ReleasedJSONBody, JSONBody> |
    Exclude<keyof ReleasedJSONBody, keyof JSONBody>>>,
  None<Qualified<'Letter', Misfits<Letter, ReleasedLetter> | Exclude<keyof ReleasedLetter, keyof Letter> |
    Misfits<typeof Letter, ConstructorOf<typeof ReleasedLetter>> |
    Misfits<'Letter', keyof typeof import('../../src/index.js')>>>,
  None<Qualified<'Protection', Misfits<Protection, ReleasedProtection> | Misfits<ReleasedProtection, Protection>>>,
  None<Qualified<'Status', Misfits<Status, ReleasedStatus> | Misfits<ReleasedStatus, Status>>>,
  None<Qualified<'Presence', Misfits<Presence, ReleasedPresence> | Exclude<keyof ReleasedPresence, keyof Presence>>>,
  None<Qualified<'Watch', Misfits<Watch, ReleasedWatch> | Exclude<keyof ReleasedWatch, keyof Watch>>>,
  None<Qualified<'Gap', Misfits<Gap, ReleasedGap> | Misfits<ReleasedGap, Gap> | Exclude<keyof ReleasedGap, keyof Gap>>>,
  None<Qualified<'GroupOption', Misfits<GroupOption, ReleasedGroupOption> | Misfits<ReleasedGroupOption, GroupOption>>>,
  None<Qualified<'JoinedRoom', Misfits<JoinedRoom, ReleasedJoinedRoom> | Exclude<keyof ReleasedJoinedRoom, keyof JoinedRoom>>>,
  None<Qualified<'Publication', Misfits<Publication, ReleasedPublication> | Misfits<ReleasedPublication, Publication> |
    Exclude<keyof ReleasedPublication, keyof Publication>>>,
  None<Qualified<'Room', Misfits<Room, ReleasedRoom> | Misfits<ReleasedRoom, Room> | Exclude<keyof ReleasedRoom, keyof Room>>>,
  None<Qualified<'RoomEvents', Misfits<RoomEvents, ReleasedRoomEvents> | Exclude<keyof ReleasedRoomEvents, keyof RoomEvents>>>,
  None<Qualified<'Outgoing', Misfits<ReleasedOutgoing, Outgoing> | Exclude<keyof ReleasedOutgoing, keyof Outgoing>>>,
  None<Qualified<'Receipt', Misfits<Receipt, ReleasedReceipt> | Misfits<ReleasedReceipt, Receipt> |
    Exclude<keyof ReleasedReceipt, keyof Receipt>>>,
  None<Qualified<'SendOptions', Misfits<ReleasedSendOptions, SendOptions> |
    Exclude<keyof ReleasedSendOptions, keyof SendOptions>>>,
  None<Qualified<'Server', Misfits<Server, ReleasedServer> | Misfits<ReleasedServer, Server> |
    Exclude<keyof ReleasedServer, keyof Server>>>,
  None<Qualified<'WebSocketClass', Misfits<WebSocketClass, ReleasedWebSocketClass> |
    Misfits<ReleasedWebSocketClass, WebSocketClass>>>,
  None<Qualified<'WebSocketLike', Misfits<WebSocketLike, ReleasedWebSocketLike> | Misfits<ReleasedWebSocketLike, WebSocketLike> |
    Exclude<keyof ReleasedWebSocketLike, keyof WebSocketLike>>>,
  None<Qualified<'IndexedDBStorage', Misfits<IndexedDBStorage, ReleasedIndexedDBStorage> |
    Exclude<keyof ReleasedIndexedDBStorage, keyof IndexedDBStorage> |
    Misfits<typeof IndexedDBStorage, ConstructorOf<typeof ReleasedIndexedDBStorage>> |
    Misfits<'IndexedDBStorage', keyof typeof import('../../src/index.js')>>>,
  None<Qualified<'MemoryStorage', Misfits<MemoryStorage, ReleasedMemoryStorage> |
    Exclude<keyof ReleasedMemoryStorage, keyof MemoryStorage> |
    Misfits<'MemoryStorage', keyof typeof import('../../src/index.js')>>>,
  None<Qualified<'Storage', Misfits<Storage, ReleasedStorage> | Misfits<ReleasedStorage, Storage> |
    Exclude<keyof ReleasedStorage, keyof Storage>>>,
  None<Qualified<'WebStorage', Misfits<WebStorage, ReleasedWebStorage> | Exclude<keyof ReleasedWebStorage, keyof WebStorage> |
    Misfits<typeof WebStorage, ConstructorOf<typeof ReleasedWebStorage>> |
    Misfits<'WebStorage', keyof typeof import('../../src/index.js')>>>,
  None<Qualified<'Persistence', Misfits<Persistence, ReleasedPersistence> | Misfits<ReleasedPersistence, Persistence>>>,
  None<Qualified<'persistence', Misfits<typeof persistence, typeof releasedPersistence>>>,
  None<Qualified<'requestPersistence', Misfits<typeof requestPersistence, typeof releasedRequestPersistence>>>,
  None<Qualified<'checkPlatform', Misfits<typeof checkPlatform, typeof releasedCheckPlatform>>>,
  None<Qualified<'loadIdentity', Misfits<typeof loadIdentity, typeof releasedLoadIdentity>>>,
  None<Qualified<'loadOrCreateIdentity', Misfits<typeof loadOrCreateIdentity, typeof releasedLoadOrCreateIdentity>>>,
  None<Qualified<'replaceIdentity', Misfits<typeof replaceIdentity, typeof releasedReplaceIdentity>>>,
  None<Qualified<'saveIdentity', Misfits<typeof saveIdentity, typeof releasedSaveIdentity>>>,
  None<Qualified<'formatRecoveryKey', Misfits<typeof formatRecoveryKey, typeof releasedFormatRecoveryKey>>>,
  None<Qualified<'parseRecoveryKey', Misfits<typeof parseRecoveryKey, typeof releasedParseRecoveryKey>>>,
  None<Qualified<'ClockSkew', Misfits<ClockSkew, ReleasedClockSkew> | Exclude<keyof ReleasedClockSkew, keyof ClockSkew>>>,
  None<Qualified<'Unreadable', Misfits<Unreadable, ReleasedUnreadable> | Exclude<keyof ReleasedUnreadable, keyof Unreadable>>>,
  None<Qualified<'ExtraHeaders', Misfits<ReleasedExtraHeaders, ExtraHeaders>>>,
  None<Qualified<'Token', Misfits<ReleasedToken, Token>>>,
  None<Qualified<'ShutdownError', Misfits<ShutdownError, ReleasedShutdownError> |
    Exclude<keyof ReleasedShutdownError, keyof ShutdownError> |
    Misfits<'ShutdownError', keyof typeof import('../../src/index.js')>>>,
  None<Qualified<'DeadLetter', Misfits<DeadLetter, ReleasedDeadLetter> | Exclude<keyof ReleasedDeadLetter, keyof DeadLetter>>>,
  None<Qualified<'deadLetters', Misfits<typeof deadLetters, typeof releasedDeadLetters>>>,
  None<Qualified<'deleteDead', Misfits<typeof deleteDead, typeof releasedDeleteDead>>>,
  None<Qualified<'revive', Misfits<typeof revive, typeof releasedRevive>>>,
  None<Qualified<'Warning', Misfits<Warning, ReleasedWarning> | Exclude<keyof ReleasedWarning, keyof Warning>>>,
  None<Qualified<'CallContext', Misfits<CallContext, ReleasedCallContext> |
    Exclude<keyof ReleasedCallContext, keyof CallContext>>>,
  None<Qualified<'Handler', Misfits<ReleasedHandler, Handler>>>,
  None<Qualified<'CallError', Misfits<CallError, ReleasedCallError> | Exclude<keyof ReleasedCallError, keyof CallError> |
    Misfits<'CallError', keyof typeof import('../../src/channel/index.js')>>>,
  None<Qualified<'CallOutcome', Misfits<CallOutcome, ReleasedCallOutcome> | Misfits<ReleasedCallOutcome, CallOutcome>>>,
  None<Qualified<'Channel', Misfits<Channel, ReleasedChannel> | Exclude<keyof ReleasedChannel, keyof Channel>>>,
  None<Qualified<'CallOptions', Misfits<ReleasedCallOptions, CallOptions> |
    Exclude<keyof ReleasedCallOptions, keyof CallOptions>>>,
  None<Qualified<'Channels', Misfits<Channels, ReleasedChannels> | Exclude<keyof ReleasedChannels, keyof Channels> |
    Misfits<typeof Channels, ConstructorOf<typeof ReleasedChannels>> |
    Misfits<'Channels', keyof typeof import('../../src/channel/index.js')>>>,
  None<Qualified<'ChannelsOptions', Misfits<ReleasedChannelsOptions, ChannelsOptions> |
    Exclude<keyof ReleasedChannelsOptions, keyof ChannelsOptions>>>,
  None<Qualified<'Allow', Misfits<ReleasedAllow, Allow>>>,
  None<Qualified<'allow', Misfits<typeof allow, typeof releasedAllow>>>,
  None<Qualified<'allowAll', Misfits<typeof allowAll, typeof releasedAllowAll>>>,
  None<Qualified<'Listener', Misfits<Listener, ReleasedListener> | Exclude<keyof ReleasedListener, keyof Listener>>>,
  None<Qualified<'Chat', Misfits<Chat, ReleasedChat> | Exclude<keyof ReleasedChat, keyof Chat>>>,
  None<Qualified<'ChatOptions', Misfits<ReleasedChatOptions, ChatOptions> |
    Exclude<keyof ReleasedChatOptions, keyof ChatOptions>>>,
  None<Qualified<'openChat', Misfits<typeof openChat, typeof releasedOpenChat>>>,
  None<Qualified<'Deletion', Misfits<Deletion, ReleasedDeletion> | Exclude<keyof ReleasedDeletion, keyof Deletion>>>,
  None<Qualified<'chatLog', Misfits<typeof chatLog, typeof releasedChatLog>>>,
  None<Qualified<'parseItem', Misfits<typeof parseItem, typeof releasedParseItem>>>,
  None<Qualified<'ChatFile', Misfits<ChatFile, ReleasedChatFile> | Misfits<ReleasedChatFile, ChatFile> |
    Exclude<keyof ReleasedChatFile, keyof ChatFile>>>,
  None<Qualified<'encodeMessage', Misfits<typeof encodeMessage, typeof releasedEncodeMessage>>>,
  None<Qualified<'Message', Misfits<Message, ReleasedMessage> | Misfits<ReleasedMessage, Message> |
    Exclude<keyof ReleasedMessage, keyof Message>>>,
  None<Qualified<'messagesOf', Misfits<typeof messagesOf, typeof releasedMessagesOf>>>,
  None<Qualified<'ChatPage', Misfits<ChatPage, ReleasedChatPage> | Exclude<keyof ReleasedChatPage, keyof ChatPage>>>,
  None<Qualified<'Title', Misfits<Title, ReleasedTitle> | Misfits<ReleasedTitle, Title> |
    Exclude<keyof ReleasedTitle, keyof Title>>>,
  None<Qualified<'titleAfter', Misfits<typeof titleAfter, typeof releasedTitleAfter>>>,
  None<Qualified<'findToken', Misfits<typeof findToken, typeof releasedFindToken>>>,
  None<Qualified<'hideToken', Misfits<typeof hideToken, typeof releasedHideToken>>>,
  None<Qualified<'Update', Misfits<Update, ReleasedUpdate> | Exclude<keyof ReleasedUpdate, keyof Update>>>,
  None<Qualified<'followAttention', Misfits<typeof followAttention, typeof releasedFollowAttention>>>,
  None<Qualified<'DeviceLog', Misfits<DeviceLog, ReleasedDeviceLog> | Exclude<keyof ReleasedDeviceLog, keyof DeviceLog> |
    Misfits<typeof DeviceLog, ConstructorOf<typeof ReleasedDeviceLog>> |
    Misfits<'DeviceLog', keyof typeof import('../../src/devices/index.js')>>>,
  None<Qualified<'DeviceLogEntry', Misfits<DeviceLogEntry, ReleasedDeviceLogEntry> |
    Exclude<keyof ReleasedDeviceLogEntry, keyof DeviceLogEntry>>>,
  None<Qualified<'SharedMap', Misfits<SharedMap, ReleasedSharedMap> | Exclude<keyof ReleasedSharedMap, keyof SharedMap> |
    Misfits<typeof SharedMap, Omit<typeof ReleasedSharedMap, 'prototype'>> |
    Misfits<'SharedMap', keyof typeof import('../../src/devices/index.js')>>>,
  None<Qualified<'SharedMapEvents', Misfits<SharedMapEvents, ReleasedSharedMapEvents> |
    Exclude<keyof ReleasedSharedMapEvents, keyof SharedMapEvents>>>,
  None<Qualified<'typedByContent', Misfits<typeof typedByContent, typeof releasedTypedByContent>>>,
  None<Qualified<'preparePhoto', Misfits<typeof preparePhoto, typeof releasedPreparePhoto>>>,
  None<Qualified<'Spool', Misfits<Spool, ReleasedSpool> | Exclude<keyof ReleasedSpool, keyof Spool> |
    Misfits<typeof Spool, Omit<typeof ReleasedSpool, 'prototype'>> |
    Misfits<'Spool', keyof typeof import('../../src/files/index.js')>>>,
  None<Qualified<'openFile', Misfits<typeof openFile, typeof releasedOpenFile>>>,
  None<Qualified<'OpenFileOptions', Misfits<ReleasedOpenFileOptions, OpenFileOptions> |
    Exclude<keyof ReleasedOpenFileOptions, keyof OpenFileOptions>>>,
  None<Qualified<'StoredFile', Misfits<StoredFile, ReleasedStoredFile> | Exclude<keyof ReleasedStoredFile, keyof StoredFile>>>,
  None<Qualified<'FileContent', Misfits<ReleasedFileContent, FileContent>>>,
  None<Qualified<'erasePublicFile', Misfits<typeof erasePublicFile, typeof releasedErasePublicFile>>>,
  None<Qualified<'openPublicFile', Misfits<typeof openPublicFile, typeof releasedOpenPublicFile>>>,
  None<Qualified<'putFile', Misfits<typeof putFile, typeof releasedPutFile>>>,
  None<Qualified<'PutFileOptions', Misfits<ReleasedPutFileOptions, PutFileOptions> |
    Exclude<keyof ReleasedPutFileOptions, keyof PutFileOptions>>>,
  None<Qualified<'FileRef', Misfits<FileRef, ReleasedFileRef> | Exclude<keyof ReleasedFileRef, keyof FileRef>>>,
  None<Qualified<'parseRef', Misfits<typeof parseRef, typeof releasedParseRef>>>,
  None<Qualified<'eraseFile', Misfits<typeof eraseFile, typeof releasedEraseFile>>>,
  None<Qualified<'Log', Misfits<Log, ReleasedLog> | Exclude<keyof ReleasedLog, keyof Log>>>,
  None<Qualified<'LogOptions', Misfits<ReleasedLogOptions, LogOptions> | Exclude<keyof ReleasedLogOptions, keyof LogOptions>>>,
  None<Qualified<'openLog', Misfits<typeof openLog, typeof releasedOpenLog>>>,
  None<Qualified<'Pending', Misfits<Pending, ReleasedPending> | Exclude<keyof ReleasedPending, keyof Pending>>>,
  None<Qualified<'Page', Misfits<Page, ReleasedPage> | Exclude<keyof ReleasedPage, keyof Page>>>,
  None<Qualified<'Entry', Misfits<Entry, ReleasedEntry> | Exclude<keyof ReleasedEntry, keyof Entry>>>,
  None<Qualified<'AppendOptions', Misfits<ReleasedAppendOptions, AppendOptions> |
    Exclude<keyof ReleasedAppendOptions, keyof AppendOptions>>>,
  None<Qualified<'JsonClient', Misfits<JsonClient, ReleasedJsonClient> | Exclude<keyof ReleasedJsonClient, keyof JsonClient> |
    Misfits<typeof JsonClient, ConstructorOf<typeof ReleasedJsonClient>> |
    Misfits<'JsonClient', keyof typeof import('../../src/json/index.js')>>>,
  None<Qualified<'JsonClientEvents', Misfits<JsonClientEvents, ReleasedJsonClientEvents> |
    Exclude<keyof ReleasedJsonClientEvents, keyof JsonClientEvents>>>,
  None<Qualified<'JsonClientOptions', Misfits<ReleasedJsonClientOptions, JsonClientOptions> |
    Exclude<keyof ReleasedJsonClientOptions, keyof JsonClientOptions>>>,
  None<Qualified<'JsonMessage', Misfits<JsonMessage, ReleasedJsonMessage> | Misfits<ReleasedJsonMessage, JsonMessage> |
    Exclude<keyof ReleasedJsonMessage, keyof JsonMessage>>>,
  None<Qualified<'JsonPublication', Misfits<JsonPublication, ReleasedJsonPublication> |
    Misfits<ReleasedJsonPublication, JsonPublication> | Exclude<keyof ReleasedJsonPublication, keyof JsonPublication>>>,
  None<Qualified<'addressOfKey', Misfits<typeof addressOfKey, typeof releasedAddressOfKey>>>,
  None<Qualified<'ExtraHeaders', Misfits<ExtraHeaders, import('../../src/json/index.js').ExtraHeaders>>>,
  None<Qualified<'Token', Misfits<Token, import('../../src/json/index.js').Token>>>,
  None<Qualified<'Link', Misfits<Link, ReleasedLink> | Exclude<keyof ReleasedLink, keyof Link>>>,
  None<Qualified<'parseLink', Misfits<typeof parseLink, typeof releasedParseLink>>>,
  None<Qualified<'PendingJoin', Misfits<PendingJoin, ReleasedPendingJoin> |
    Exclude<keyof ReleasedPendingJoin, keyof PendingJoin>>>,
  None<Qualified<'LinkEvents', Misfits<LinkEvents, ReleasedLinkEvents> | Exclude<keyof ReleasedLinkEvents, keyof LinkEvents>>>,
  None<Qualified<'LinkOptions', Misfits<ReleasedLinkOptions, LinkOptions> |
    Exclude<keyof ReleasedLinkOptions, keyof LinkOptions>>>,
  None<Qualified<'Links', Misfits<Links, ReleasedLinks> | Exclude<keyof ReleasedLinks, keyof Links> |
    Misfits<typeof Links, ConstructorOf<typeof ReleasedLinks>> |
    Misfits<'Links', keyof typeof import('../../src/links/index.js')>>>,
  None<Qualified<'LinkStatus', Misfits<LinkStatus, ReleasedLinkStatus> | Exclude<keyof ReleasedLinkStatus, keyof LinkStatus>>>,
  None<Qualified<'passOf', Misfits<typeof passOf, typeof releasedPassOf>>>,
  None<Qualified<'JoinError', Misfits<JoinError, ReleasedJoinError> | Exclude<keyof ReleasedJoinError, keyof JoinError> |
    Misfits<typeof JoinError, ConstructorOf<typeof ReleasedJoinError>> |
    Misfits<'JoinError', keyof typeof import('../../src/links/index.js')>>>,
  None<Qualified<'JoinRequest', Misfits<JoinRequest, ReleasedJoinRequest> |
    Exclude<keyof ReleasedJoinRequest, keyof JoinRequest>>>,
  None<Qualified<'Refusal', Misfits<Refusal, ReleasedRefusal>>>,
  None<Qualified<'FileStorage', Misfits<FileStorage, ReleasedFileStorage> |
    Exclude<keyof ReleasedFileStorage, keyof FileStorage> |
    Misfits<typeof FileStorage, Omit<typeof ReleasedFileStorage, 'prototype'>> |
    Misfits<'FileStorage', keyof typeof import('../../src/node/index.js')>>>,
  None<Qualified<'Code', Misfits<Code, ReleasedCode> | Exclude<keyof ReleasedCode, keyof Code>>>,
  None<Qualified<'parseCode', Misfits<typeof parseCode, typeof releasedParseCode>>>,
  None<Qualified<'Contact', Misfits<Contact, ReleasedContact> | Misfits<ReleasedContact, Contact> |
    Exclude<keyof ReleasedContact, keyof Contact>>>,
  None<Qualified<'exchangeContacts', Misfits<typeof exchangeContacts, typeof releasedExchangeContacts>>>,
  None<Qualified<'devicePurpose', Misfits<typeof devicePurpose, typeof releasedDevicePurpose>>>,
  None<Qualified<'Offer', Misfits<Offer, ReleasedOffer> | Exclude<keyof ReleasedOffer, keyof Offer>>>,
  None<Qualified<'offerIdentity', Misfits<typeof offerIdentity, typeof releasedOfferIdentity>>>,
  None<Qualified<'OfferOptions', Misfits<ReleasedOfferOptions, OfferOptions> |
    Exclude<keyof ReleasedOfferOptions, keyof OfferOptions>>>,
  None<Qualified<'receiveIdentity', Misfits<typeof receiveIdentity, typeof releasedReceiveIdentity>>>,
  None<Qualified<'ReceiveOptions', Misfits<ReleasedReceiveOptions, ReceiveOptions> |
    Exclude<keyof ReleasedReceiveOptions, keyof ReceiveOptions>>>,
  None<Qualified<'UnconfirmedError', Misfits<UnconfirmedError, ReleasedUnconfirmedError> |
    Exclude<keyof ReleasedUnconfirmedError, keyof UnconfirmedError> |
    Misfits<typeof UnconfirmedError, ConstructorOf<typeof ReleasedUnconfirmedError>> |
    Misfits<'UnconfirmedError', keyof typeof import('../../src/pairing/index.js')>>>,
  None<Qualified<'PurposeError', Misfits<PurposeError, ReleasedPurposeError> |
    Exclude<keyof ReleasedPurposeError, keyof PurposeError> |
    Misfits<typeof PurposeError, ConstructorOf<typeof ReleasedPurposeError>> |
    Misfits<'PurposeError', keyof typeof import('../../src/pairing/index.js')>>>,
  None<Qualified<'Confirm', Misfits<ReleasedConfirm, Confirm>>>,
  None<Qualified<'Question', Misfits<Question, ReleasedQuestion> | Exclude<keyof ReleasedQuestion, keyof Question>>>,
  None<Qualified<'Invitation', Misfits<Invitation, ReleasedInvitation> | Exclude<keyof ReleasedInvitation, keyof Invitation>>>,
  None<Qualified<'invite', Misfits<typeof invite, typeof releasedInvite>>>,
  None<Qualified<'InviteOptions', Misfits<ReleasedInviteOptions, InviteOptions> |
    Exclude<keyof ReleasedInviteOptions, keyof InviteOptions>>>,
  None<Qualified<'join', Misfits<typeof join, typeof releasedJoin>>>,
  None<Qualified<'JoinOptions', Misfits<ReleasedJoinOptions, JoinOptions> |
    Exclude<keyof ReleasedJoinOptions, keyof JoinOptions>>>,
  None<Qualified<'PairingOptions', Misfits<ReleasedPairingOptions, PairingOptions> |
    Exclude<keyof ReleasedPairingOptions, keyof PairingOptions>>>,
  None<Qualified<'PushEntry', Misfits<PushEntry, ReleasedPushEntry>>>,
  None<Qualified<'PushHint', Misfits<PushHint, ReleasedPushHint> | Exclude<keyof ReleasedPushHint, keyof PushHint>>>,
  None<Qualified<'PushMessage', Misfits<PushMessage, ReleasedPushMessage>>>,
  None<Qualified<'disablePush', Misfits<typeof disablePush, typeof releasedDisablePush>>>,
  None<Qualified<'enablePush', Misfits<typeof enablePush, typeof releasedEnablePush>>>,
  None<Qualified<'notify', Misfits<typeof notify, typeof releasedNotify>>>,
  None<Qualified<'onNotificationClick', Misfits<typeof onNotificationClick, typeof releasedOnNotificationClick>>>,
  None<Qualified<'PushState', Misfits<PushState, ReleasedPushState> | Exclude<keyof ReleasedPushState, keyof PushState>>>,
  None<Qualified<'pushState', Misfits<typeof pushState, typeof releasedPushState>>>,
  None<Qualified<'resumePush', Misfits<typeof resumePush, typeof releasedResumePush>>>,
  None<Qualified<'silenceOthers', Misfits<typeof silenceOthers, typeof releasedSilenceOthers>>>,
  None<Qualified<'updatePush', Misfits<typeof updatePush, typeof releasedUpdatePush>>>,
  None<Qualified<'PushLog', Misfits<ReleasedPushLog, PushLog> | Exclude<keyof ReleasedPushLog, keyof PushLog>>>,
  None<Qualified<'PushOptions', Misfits<ReleasedPushOptions, PushOptions> |
    Exclude<keyof ReleasedPushOptions, keyof PushOptions>>>,
  None<Qualified<'admitNewcomers', Misfits<typeof admitNewcomers, typeof releasedAdmitNewcomers>>>,
  None<Qualified<'Admission', Misfits<Admission, ReleasedAdmission> | Exclude<keyof ReleasedAdmission, keyof Admission>>>,
  None<Qualified<'ConnectOptions', Misfits<ReleasedConnectOptions, ConnectOptions> |
    Exclude<keyof ReleasedConnectOptions, keyof ConnectOptions>>>,
  None<Qualified<'connectWhenNeeded', Misfits<typeof connectWhenNeeded, typeof releasedConnectWhenNeeded>>>,
  None<Qualified<'handlePush', Misfits<typeof handlePush, typeof releasedHandlePush>>>,
  None<Qualified<'HandlePushOptions', Misfits<ReleasedHandlePushOptions, HandlePushOptions> |
    Exclude<keyof ReleasedHandlePushOptions, keyof HandlePushOptions>>>,
  None<Qualified<'PushNotification', Misfits<ReleasedPushNotification, PushNotification> |
    Exclude<keyof ReleasedPushNotification, keyof PushNotification>>>,
  None<Qualified<'WorkerConnection', Misfits<WorkerConnection, ReleasedWorkerConnection> |
    Exclude<keyof ReleasedWorkerConnection, keyof WorkerConnection>>>,
  None<Qualified<'CallError', Misfits<CallError, import('../../src/service/index.js').CallError>>>,
  None<Qualified<'CallOutcome', Misfits<CallOutcome, import('../../src/service/index.js').CallOutcome>>>,
  None<Qualified<'allow', Misfits<typeof allow, typeof import('../../src/service/index.js').allow>>>,
  None<Qualified<'allowAll', Misfits<typeof allowAll, typeof import('../../src/service/index.js').allowAll>>>,
  None<Qualified<'maxAnswer', Misfits<typeof maxAnswer, typeof releasedMaxAnswer>>>,
  None<Qualified<'Headers', Misfits<Headers, ReleasedHeaders> | Misfits<ReleasedHeaders, Headers>>>,
  None<Qualified<'OutgoingHeaders', Misfits<ReleasedOutgoingHeaders, OutgoingHeaders>>>,
  None<Qualified<'parse', Misfits<typeof parse, typeof releasedParse>>>,
  None<Qualified<'Payload', Misfits<Payload, ReleasedPayload> | Exclude<keyof ReleasedPayload, keyof Payload>>>,
  None<Qualified<'Request', Misfits<Request, ReleasedRequest> | Exclude<keyof ReleasedRequest, keyof Request>>>,
  None<Qualified<'ServiceBody', Misfits<ReleasedServiceBody, ServiceBody>>>,
  None<Qualified<'ServiceHandler', Misfits<ReleasedServiceHandler, ServiceHandler>>>,
  None<Qualified<'RequestOptions', Misfits<ReleasedRequestOptions, RequestOptions> |
    Exclude<keyof ReleasedRequestOptions, keyof RequestOptions>>>,
  None<Qualified<'Service', Misfits<Service, ReleasedService> | Exclude<keyof ReleasedService, keyof Service> |
    Misfits<typeof Service, ConstructorOf<typeof ReleasedService>> |
    Misfits<'Service', keyof typeof import('../../src/service/index.js')>>>,
  None<Qualified<'ServiceOptions', Misfits<ReleasedServiceOptions, ServiceOptions> |
    Exclude<keyof ReleasedServiceOptions, keyof ServiceOptions>>>,
  None<Qualified<'SubmitOptions', Misfits<ReleasedSubmitOptions, SubmitOptions> |
    Exclude<keyof ReleasedSubmitOptions, keyof SubmitOptions>>>,
  None<Qualified<'ProviderEvents', Misfits<ProviderEvents, ReleasedProviderEvents> |
    Exclude<keyof ReleasedProviderEvents, keyof ProviderEvents>>>,
  None<Qualified<'ProviderOptions', Misfits<ReleasedProviderOptions, ProviderOptions> |
    Exclude<keyof ReleasedProviderOptions, keyof ProviderOptions>>>,
  None<Qualified<'SottoProvider', Misfits<SottoProvider, ReleasedSottoProvider> |
    Exclude<keyof ReleasedSottoProvider, keyof SottoProvider> |
    Misfits<typeof SottoProvider, Omit<typeof ReleasedSottoProvider, 'prototype'>> |
    Misfits<typeof SottoProvider, ConstructorOf<typeof ReleasedSottoProvider>> |
    Misfits<'SottoProvider', keyof typeof import('../../src/yjs/index.js')>>>,
];

declare class ReleasedClient extends Emitter<ClientEvents> {
  readonly records: IdentityRecords;
  constructor(options: ClientOptions);
  get key(): Key;
  get connected(): boolean;
  get secondary(): boolean;
  get unreadableCount(): number;
  claimPrimary: () => Promise<void>;
  connect: (signal?: AbortSignal) => Promise<void>;
  disconnect: () => void;
  flush: (signal?: AbortSignal) => Promise<void>;
  shutdown: (signal?: AbortSignal) => Promise<void>;
  close: () => Promise<number>;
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
  durable?: boolean;
  secondary?: boolean;
  standby?: boolean;
  sharedIdentity?: boolean;
  pool?: boolean;
  concurrency?: number;
  maxAttempts?: number;
  visible?: boolean;
  lateReceipts?: boolean;
  fetchesFiles?: boolean;
  acceptUnsealed?: boolean;
  sealedOnly?: boolean;
  discardUnreadable?: boolean;
  mayRepeat?: number;
  WebSocket?: WebSocketClass;
  allowLegacy?: boolean;
  token?: Token;
  shareToken?: boolean;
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
  readonly outcome?: 'unknown' | 'not-delivered' | 'remote-error';
  constructor(code: RelayCode | OwnCode, message: string, byRelay?: boolean, detail?: ErrorDetail);
}
type ReleasedErrorDetail = 'token-expired' | 'banned' | 'kicked' | 'in-use' | 'invitation' | 'device-code' | 'applicant' |
    'no-logs' | 'read-only' | 'loses-history' | 'several-links' | 'card-expired' | 'deadline' | 'not-sealed' | 'waiting' |
    'unreachable' | 'relay-too-old' | 'legacy-recipient';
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
    deadline?: Date | undefined, attempt?: number, signal?: AbortSignal);
  get signal(): AbortSignal;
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
interface ReleasedDeadLetter {
  from: Key;
  id: string;
  time: Date;
  cause: 'attempts' | 'unreadable' | 'not-sealed' | 'too-large';
  size: number;
  seq: number;
  letter?: Letter;
}
declare function releasedDeadLetters(client: Client, signal?: AbortSignal): AsyncGenerator<DeadLetter, void>;
declare function releasedDeleteDead(client: Client, dead: DeadLetter, signal?: AbortSignal): Promise<void>;
declare function releasedRevive(client: Client, dead: DeadLetter, signal?: AbortSignal): Promise<void>;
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
  erase: (signal?: AbortSignal) => Promise<Deletion['kept']>;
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
interface ReleasedConnectOptions extends Pick<ClientOptions, 'relay' | 'token' | 'shareToken' | 'WebSocket'> {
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
  acceptUnsealed?: boolean;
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
declare const releasedMaxAnswer = 1048546;
type ReleasedHeaders = Record<string, string>;
type ReleasedOutgoingHeaders = Partial<Headers>;
declare function releasedParse(letter: Letter | undefined): Request | undefined;
declare class ReleasedPayload {
  readonly bytes: Bytes;
  constructor(bytes: Bytes);
  get text(): string;
  json: () => unknown;
}
declare class ReleasedRequest extends Payload {
  readonly letter: Letter;
  readonly signal: AbortSignal;
  readonly from: Key;
  readonly subject: string;
  readonly headers: Headers;
  readonly id: string;
  readonly attempt: number;
}
type ReleasedServiceBody = string | Uint8Array | JSONBody;
type ReleasedServiceHandler = (request: Request) => ServiceBody | void | Promise<ServiceBody | void>;
interface ReleasedRequestOptions {
  timeout: number;
  headers?: OutgoingHeaders;
  signal?: AbortSignal;
}
declare class ReleasedService {
  constructor(client: Client, allow?: Allow, options?: ServiceOptions);
  handle: (subject: string, handler: ((request: Request) => ServiceBody | void | Promise<ServiceBody | void>)) => void;
  run: () => () => void;
  submit: (to: Key, subject: string, body?: ServiceBody, options?: SubmitOptions) => Promise<Receipt>;
  request: (to: Key, subject: string, body: ServiceBody | undefined, options: RequestOptions) => Promise<Payload>;
}
interface ReleasedServiceOptions {
  other?: (letter: Letter) => unknown;
}
interface ReleasedSubmitOptions extends Pick<SendOptions, 'until' | 'quiet' | 'deadline' | 'idempotencyKey' | 'signal'> {
  headers?: OutgoingHeaders;
}
interface ReleasedProviderEvents {
  synced: boolean;
  sync: boolean;
  status: { status: 'connecting' | 'connected' | 'disconnected'; };
  unsaved: boolean;
  readOnly: boolean;
  refused: boolean;
  warning: Error;
  error: SottoError;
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
  get refused(): boolean;
  get status(): ProviderEvents['status']['status'];
  off: <K extends keyof ProviderEvents>(name: K, f: (value: ProviderEvents[K]) => unknown) => void;
  connect: () => void;
  disconnect: () => void;
  flush: () => Promise<void>;
  sendAgain: () => Promise<void>;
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
