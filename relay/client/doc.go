// Package client is the Go client of a sotto relay. Start with dial.Connect, from package
// [github.com/sotto-relay/sotto/relay/client/dial]:
//
//	id, err := crypto.LoadOrCreateIdentity("me.key")
//	c, err := dial.Connect(ctx, "wss://relay.example", id, nil)
//	receipt, err := c.Send(ctx, friend, client.Text("hello"))
//	for letter, err := range c.Messages(ctx) { … }
//
// A letter is a message from one key to another, which waits at the relay if the recipient is offline.
// The Client logs in and reconnects, encrypts outgoing letters, decrypts and verifies incoming ones, and
// resends each until it is stored or acknowledged. It also offers:
//
//   - topics, with [Client.Publish] and [Client.Subscribe];
//   - rooms, with [Client.JoinRoom];
//   - files of any size, with [Client.SendFilePath], [FilePolicy] and [Client.ReceivedFiles];
//   - live connections and calls, with package [github.com/sotto-relay/sotto/relay/client/channel].
//
// To set the fields of [Config], such as a Store, use dial.Options.Configure. This package links no
// transport, so [New] accepts any [transport.Dialer], such as a pipe in a test.
//
// docs/client.md is the guide. The sections below state the exact guarantees.
//
// # Sealing
//
// Messages are sealed by default: padded, encrypted to the recipient and signed (spec native.md, "Sealing"). A relay
// sees only who writes to whom, when, and roughly how much. [Signed] and [Clear] select less protection. An incoming
// message is a [Letter], which says how it was protected. By default, only sealed letters are passed to the
// application; see Config.AcceptUnsealed. Messages that are forged or malformed are dropped, counted and reported to
// [Trace]. An authentic one that the Client cannot open stays at the relay; see [ErrUnreadable].
//
// A card is a signed set of public encryption keys that a client publishes at its relay. If our relay finds the
// recipient's card, messages are sealed with suite 3, which is post-quantum. Otherwise they are sealed with suite 2,
// to a key derived from the recipient's identity, and the relay is asked again after about a second, or once a letter
// from that contact has arrived. Letter.Suite and Trace.Sealed show the suite.
//
// Once a contact's card has been seen, there is no fallback to suite 2. If the relay forges
// the card, rolls it back, or has none after the known one has expired, Send fails with a
// [*CardError]. A card that is withheld at first contact goes unnoticed, unless [Client.Pair]
// was told to expect one. Without a valid card of the contact, Send waits for the relay's answer, even with
// [NoWait] and while offline, until its context ends or the letter's [Deadline] passes.
// A known card is used until it expires, online or not. Before it seals a letter, the Client
// checks for a newer card, unless it has done so in the last ten minutes. A contact that has
// lost its keys sends its new card in answer to the first message that it cannot open.
//
// The Client's own card is valid for 90 days and renewed after 45, so it stays valid during an absence of up to 45
// days. With Config.Store, its private keys are random and are erased 15 days after it expires. If the Client has
// been offline, it keeps the keys for 14 days after its return, to open the letters that have waited at the relay. It
// keeps them longer as long as each login brings an unhandled letter that needs them. In case the local clock is
// wrong, erasure also waits until the relay has accepted the current card. From then on, a stolen identity cannot
// decrypt messages sealed to the old card, unless deleted data can be recovered from the storage device. Only the
// Store that has a card's keys can open messages sealed to it, so use the same Store with an identity where you can.
// A Client that finds another's card at the relay replaces it, so that it can open new mail.
//
// Without a Store, random keys would be lost with the Client, and the messages in its inbox
// with them. The keys are then derived from the identity, and there is no forward secrecy.
//
// Publications to topics and rooms are not encrypted unless they are sealed for a [Group].
//
// # Delivery
//
// Each message gets an ID, random unless it has an [IdempotencyKey], and is encoded once.
// In an extended session (with a relay that
// speaks handshake v2) it is pending until it is [Stored] by a relay that declares itself
// durable, or until it is [Read]. With Until(Read), only the latter counts. Pending messages
// are resent after every reconnect, in order and before newer ones, until their lifetime ends
// (see the table of lifetimes in docs/reference/limits.md). The recipient's Client drops duplicates.
// A Read receipt carries a token from the letter or the recipient's signature, which
// is verified; all other receipts are unverified claims of the relay.
//
// The relay stores each letter before it delivers it. If the relay is not durable, [Client.Send] returns while the message is
// still pending. If a message is refused or expires after its success was reported, Trace.Revoked is called. If the relay refuses
// a queued letter because its store fails or the inbox is full, the Client sends the letter again, in order; see [NoWait].
//
// An unsealed message may go to a legacy session, which neither acknowledges messages nor drops duplicates. Unless
// the recipient is known to do both, the Client therefore stops resending an unsealed message in two cases: if its
// status is still Handed after 15 s on one connection, or if the relay knows the recipient as a legacy client. A
// legacy recipient can get the message twice only if a relay that keeps its inbox in memory restarts.
//
// The relay keeps an incoming letter until the application has consumed it (see
// [Client.Messages] and [Client.Handle]). The Client then remembers its ID (see
// Config.Remembered) and acknowledges it, with a signature if the sender asked for a receipt.
// The relay delivers up to 256 unacknowledged letters or 8 MiB. Receipts keep arriving when
// that window is full, so an application may send from its handler, or never read letters at
// all. Letters that are unconsumed when the connection or the Client ends are delivered again
// after the next login, in order.
//
// As long as both Clients run, nothing is lost and nothing reaches the application twice, even if connections are cut and
// relays are killed. With [Config].Store this also holds for a program that is killed and restarted with the same Store,
// with two exceptions. A letter whose Send had not returned may be lost. Letters whose handlers were running are
// delivered again. Normally this is at most one letter, but it can be several with [Concurrently] or concurrent loops.
//
// Those guarantees are for an Identity with one receiver. If several Clients take turns or share the letters, as with
// [Config].Pool, no letter is lost either. But a letter that one Client is handling when its connection ends may be
// delivered to another Client too.
//
// To achieve this, Send writes a message to the Store, unless a durable relay confirms the message first. Likewise, a
// consumed letter is recorded in the Store before it is acknowledged and before the next letter is handled. Each
// costs one write. Letters that are handled concurrently can share a write, and so can letters that are sent with
// [Client.SendBatch] or handled with [MayRepeat].
//
// Settled messages leave the Store within 0.1 s, or within a second if they are part of a batch. After a crash during
// that time, they are sent again. Without a Store, pending messages are lost with the Client, and the next Client
// gets a letter again if its acknowledgement did not reach the relay.
//
// These guarantees do not cover ephemeral messages, messages without an ID, or legacy
// sessions. The relay forgets such a message once it has written it, so those in transit or
// unconsumed are lost with the connection or the program. Legacy sessions have no receipts
// either.
//
// # Several processes
//
// One Client of an identity receives its letters; a newer login ends the older one. Up to 64
// more can run beside it with Config.Secondary, to send, publish and subscribe. Devices that
// take turns at receiving set Config.SharedIdentity. Workers that share the letters set Config.Pool.
//
// # Topics, rooms and matches
//
// [Client.Subscribe], [Client.JoinRoom] and [Client.FindMatch] create state that the relay
// discards when the session ends. The Client restores it after every reconnect, before it
// sends any messages. [Client.Publish] and [Room.Send] sign their data. Receivers verify it,
// and drop and count what fails.
//
// The relay stores no publications, except the last one of each topic that was published with
// [Retain]. A [Publication] with Gap set marks the place in a stream where the connection was
// lost, the application was too slow, or the relay dropped publications to a topic. A slow
// subscriber does not delay letters, receipts or other subscribers. After a reconnect, the gap is reported
// only once the relay has confirmed the subscription again, so the application can then fetch all that it has missed.
//
// # Presence
//
// [Room.Members] counts a room's members. [Room.Present] and [Room.Presence] name those who have
// opted in with Config.Visible or [Client.SetVisible], and [Client.Watch] follows whether such a key
// is online. Presence is limited to one relay, and is that relay's unsigned word.
//
// # Other relays
//
// If the relay is part of a mesh (package mesh), contacts may be connected to other relays. To
// be reachable from there, the Client signs a statement that it is at this relay. The
// statement is valid for an hour, and is renewed at each login and before it expires. The
// relay passes it on, so some other relays learn where the Client is. Cards cross the mesh too.
//
// Config.Relays gives the Client several relays: it uses the fastest, and fails over to another.
// With Config.Discover it also learns of relays from the one it is connected to.
//
// # Files
//
// A [File] is an ordinary message. [Client.SendFile] streams a file of any size to a Client
// whose [FilePolicy] accepts it. The parts are sealed like letters, but are not shown to the
// application (spec native.md, "Files"). A transfer resumes by itself after a reconnect or a
// restart of the receiver. A restarted sender resumes it by passing the same
// FileSource.Transfer. [Client.SendOrStoreFile] also reaches a receiver that is offline.
//
// The receiver gets a file completely or not at all. It can get it twice only if it stops
// after saving the file and before the relay has the confirmation. With Config.Store, it would
// have to be killed between saving the file and recording that.
//
// # Concurrency
//
// All methods are safe for concurrent use, and may be called from a letter handler. A Client
// runs a few goroutines from [New] until it ends, and more while it is connected or receiving
// files. [Client.Close] waits for all of them.
package client
