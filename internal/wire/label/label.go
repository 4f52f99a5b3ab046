// Package label lists the prefixes that keep our signatures, hashes and derived keys apart, so that
// none that was made for one purpose is valid for another. A test checks that the Go and TypeScript
// sources use no others.
package label

import "regexp"

// Labels of signatures.
const (
	Ack             = "sotto ack v1\x00"
	Admins          = "sotto admins v1\x00"
	Attachment      = "sotto attach v1\x00"
	Card            = "sotto card v1\x00"
	ChannelAccept   = "sotto channel accept v1\x00"
	ChannelConfirm  = "sotto channel confirm v1\x00"
	ChannelGone     = "sotto channel gone v1\x00"
	ChannelOpen     = "sotto channel open v1\x00"
	ChannelReject   = "sotto channel reject v1\x00"
	Frame           = "sotto frame v1\x00"
	HandshakeClient = "sotto handshake v2 client\x00"
	HandshakeRelay  = "sotto handshake v2 relay\x00"
	HandshakeToken  = "sotto handshake v2 token\x00"
	LastingCard     = "sotto lasting card v1\x00"
	LogSource       = "sotto log source v1\x00"
	Mailbox         = "sotto mailbox v2\x00"
	Move            = "sotto move v1\x00"
	PushReceiver    = "sotto push receiver v1\x00"
	PushKey         = "sotto push key v1\x00"
	Roster          = "sotto roster v1\x00"
	Webhook         = "sotto-wake-v1-" // begins a Webhook-Id header, so it cannot end in a zero byte
)

// Labels of hashes, derived keys and plaintexts.
const (
	BlobID         = "sotto blob id v1\x00"
	CardKeys       = "sotto card keys v1\x00"
	ChannelKeys    = "sotto channel v1\x00"
	ChannelService = "sotto channel service v1\x00"
	DeviceWords    = "sotto device words v1\x00"
	EntryID        = "sotto entry id v1\x00"
	FileHash       = "sotto file hash v1\x00"
	FileID         = "sotto file id v1\x00"
	FileToken      = "sotto file token v1\x00"
	Fingerprint    = "sotto words v1\x00"
	Group          = "sotto group v1\x00"
	Invitation     = "sotto invitation v1\x00"
	JSONProof      = "sotto json proof v1\x00"
	KeyFrame       = "sotto key frame v1\x00"
	LastingKey     = "sotto lasting key v1\x00"
	LetterID       = "sotto letter id v1\x00"
	LetterKey      = "sotto letter key v1\x00"
	LetterKeyID    = "sotto letter key id v1\x00"
	LinkDownload   = "sotto get link v1\x00"
	Log            = "sotto log v1\x00"
	LogKey         = "sotto log key v1\x00"
	MailboxFloor   = "sotto floor v1\x00"
	Notice         = "sotto notice v1\x00"
	Pairing        = "sotto pairing v1\x00"
	PairingConfirm = "sotto pairing confirm v1\x00"
	Pass           = "sotto pass v1\x00"
	PassID         = "sotto pass id v1\x00"
	ReceiptToken   = "sotto receipt token v1\x00"
	RecordID       = "sotto record id v1\x00"
	RecordKey      = "sotto record key v1\x00"
	RecoveryKey    = "sotto-recovery-v1\x00" // of a checksum; it is also how the key begins
	Run            = "sotto run v1\x00"
	Seal           = "sotto seal v1\x00"
	SharedKey      = "sotto shared key v1\x00"
	SignatureNonce = "sotto signature nonce v1\x00" // only in the SDK
	TokenID        = "sotto token id v1\x00"
	TopicKey       = "sotto topic key v1\x00"
	Vault          = "sotto vault v1\x00"
)

// LastingKeyID is the key ID of every lasting card. An identity has only one, and a constant lets the signer of a key
// block see which of its frames are sealed to such a card.
const LastingKeyID = "lasting1"

// reserved matches the form of a label rather than the list, so that it covers those of later
// releases. The mailbox's older proofs have no label (spec mailbox.md).
var reserved = regexp.MustCompile(`^(?:sotto [a-z0-9 ]*v[0-9]+[a-z ]*\x00|` + Webhook +
	`|[0-9a-fA-F]{64}:[0-9]{13}|\{"recipient":"[0-9a-fA-F]{64}","blob":)`)

// IsReserved reports whether a signature over b could have a meaning in one of our protocols.
func IsReserved(b []byte) bool { return reserved.Match(b[:min(len(b), 128)]) }
