package frame

// A Type is the type byte of a brep frame. Values that are not listed here may
// appear in a decoded frame: a legacy session closes on them, an extended one
// ignores and counts them.
type Type uint8

// Frame types. c is a client, r a relay. The types up to 5 are those of every
// brep peer (spec brep.md), those from 0x10 up exist between extended sessions
// only (spec native.md). Integers are big-endian.
//
//	type                 from  payload
//	0x01 HANDSHAKE       both  by step of the handshake: challenge 32; answer 32 (v1) or 97 (v2); token request 33; token 50 or more; confirmation 1 (v1) or 5 (v2)
//	0x02 DATA            both  recipient 32 ‖ content
//	0x03 NODE_INFO       both  subtype u8 ‖ by subtype, see NodeInfo
//	0x04 SIGNED_DATA     both  recipient 32 ‖ signature 64 ‖ content (or recipient 32 ‖ content)
//	0x05 ENCRYPTED_DATA  both  recipient 32 ‖ ephemeral X25519 key 32 ‖ nonce 12 ‖ AES-256-GCM ciphertext
//	0x10 REQUEST         c→r   a JSON object
//	0x11 RESPONSE        r→c   a JSON object
//	0x12 PUBLISH         c→r   topic length u16 ‖ topic ‖ content
//	0x13 MESSAGE         r→c   as PUBLISH; signed as PUBLISH
//	0x14 ROOM_SEND       c→r   room length u16 ‖ room ‖ content
//	0x15 ROOM_MESSAGE    r→c   as ROOM_SEND; signed as ROOM_SEND
//	0x16 RECEIPT         r→c   see Receipt
//	0x17 ACK             c→r   n × (sender 32 ‖ id 16 ‖ signature 64, or zero)
//	0x18 ERROR           r→c   see Error
//	0x19 PING            both  8 opaque bytes
//	0x1A PONG            both  the 8 bytes of the PING
//	0x1B GOAWAY          r→c   see GoAway
//	0x1C SEALED          c→c   recipient 32 ‖ suite u8 ‖ key id 8 ‖ enc 32 or 1120 ‖ ciphertext
//	0x1D SKIP            c→r   sender 32 ‖ id 16
//	0x1E INCOMING        r→c   size of the frames that follow u32
//	0x1F WAITED          r→c   when the relay accepted the next message, ms since 1970 u64
//	0x20 to 0x2D         r→r   see spec mesh.md
//	0x30 to 0x36         both  see spec logs.md
//	0x37, 0x38           both  see spec files.md
//	0x39 LIFETIME        c→r   n u8: the next frame, a direct message with this header's id, is kept for at most 2^n minutes
//	0x3A, 0x3B           both  see spec pools.md
const (
	TypeHandshake     Type = 0x01
	TypeData          Type = 0x02
	TypeNodeInfo      Type = 0x03
	TypeSignedData    Type = 0x04
	TypeEncryptedData Type = 0x05

	TypeRequest     Type = 0x10
	TypeResponse    Type = 0x11
	TypePublish     Type = 0x12
	TypeMessage     Type = 0x13
	TypeRoomSend    Type = 0x14
	TypeRoomMessage Type = 0x15
	TypeReceipt     Type = 0x16
	TypeAck         Type = 0x17
	TypeError       Type = 0x18
	TypePing        Type = 0x19
	TypePong        Type = 0x1A
	TypeGoAway      Type = 0x1B
	TypeSealed      Type = 0x1C
	TypeSkip        Type = 0x1D
	TypeIncoming    Type = 0x1E
	TypeWaited      Type = 0x1F

	TypeHere  Type = 0x20
	TypeWhere Type = 0x21
	TypeAt    Type = 0x22
	TypeMail  Type = 0x23
	TypeFetch Type = 0x24
	TypeEntry Type = 0x25
	TypeDone  Type = 0x26

	TypeCardQuery  Type = 0x27
	TypeCardAnswer Type = 0x28
	TypeLinkLimit  Type = 0x29

	TypeEndpointQuery  Type = 0x2A
	TypeEndpointAnswer Type = 0x2B
	TypeIntroduce      Type = 0x2C
	TypeClaim          Type = 0x2D

	TypeAppend   Type = 0x30
	TypeSnapshot Type = 0x31
	TypeRoster   Type = 0x32
	TypeRead     Type = 0x33
	TypeErase    Type = 0x34
	TypeLogReply Type = 0x35
	TypeDelete   Type = 0x36

	TypeFile      Type = 0x37
	TypeFileReply Type = 0x38

	TypeLifetime Type = 0x39

	TypeJob  Type = 0x3A
	TypeWork Type = 0x3B
)

// The form of a brep message says whether its flags and id are those of an extended session, as on a
// link between relays, or those that a legacy peer sent (spec brep.md, "Byte for byte"). Forms are
// stored with messages, so their numbers must not change.
const (
	FormLegacy   uint8 = 0
	FormExtended uint8 = 1
)

// Header flags of frames between extended sessions (spec native.md, "Header
// fields").
const (
	FlagReceipt   = 1 << 0   // the sender wants a receipt
	FlagEphemeral = 1 << 1   // never to be stored
	FlagRetain    = 1 << 2   // The message is to be retained, or is sent because it was retained.
	FlagStore     = 1 << 3   // The message is to be stored even if the recipient is online.
	FlagHops      = 0xf << 4 // how many relay links the frame has crossed; at 15 it goes no further

	FlagErrorID = 1 << 0 // In an ERROR frame, this says that the payload ends with an id.
	FlagRetains = 1 << 3 // A live MESSAGE with this flag has replaced or cleared the retained value of its topic.

	// Flags of a RECEIPT (spec native.md, "Flow control").
	FlagRecipientConnected = 1 << 0
	FlagRecipientReading   = 1 << 1

	FlagUncharged = 1 << 2 // The publication did not count against the publication rate.
	FlagOutOfTurn = 1 << 3 // The message was refused only because the previous one failed.

	// Flags of direct messages (spec native.md, "Secondary sessions").
	FlagSecondary = 1 << 2                        // Without FlagEphemeral, this means that a secondary session sent the message.
	FlagsReply    = FlagSecondary | FlagEphemeral // both together: for secondary sessions only

	// Flags of a client's answer in handshake v2 (spec native.md, "Login options").
	FlagLoginSecondary   = 1 << 0
	FlagLoginIncoming    = 1 << 1
	FlagLoginSmallFrames = 1 << 2
	FlagLoginToken       = 1 << 3
	FlagLoginWaited      = 1 << 4
	FlagLoginStandby     = 1 << 5
	FlagLoginYielding    = 1 << 6
	FlagLoginWorker      = 1 << 7
)

// MaxReply is the size of the largest direct message that a secondary session receives, header
// included.
const MaxReply = 4 << 10
