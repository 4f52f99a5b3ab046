// Package reason has the texts of a relay's refusals that tell apart several causes with one code (spec native.md, "Reasons").
// Clients match them, so a change needs a new protocol number. Relays send these constants, and only package cause reads them.
// The SDK has the same texts in reasons.ts.
package reason

// With the code not-authenticated.
const (
	ExpiredSuffix        = "has expired"
	TokenExpired         = "the token " + ExpiredSuffix
	AuthorizationExpired = "the authorization " + ExpiredSuffix

	TokenRequired = "this relay is private; a token is required" // it lists no keys
	LoginTimeout  = "not ready in time"

	// InvitationPrefix begins each reason for refusing a pass or a guest. A remedy may follow after "; ", and ends
	// with TokenSuffix if a token would help.
	InvitationPrefix = "the invitation "
	TokenSuffix      = "for a token"
	DeviceCodePrefix = InvitationPrefix + "in this device code "
)

// With the code denied.
const (
	// These two refuse a client or a relay with another protocol number. They are only shown to people.
	TooOld = "the client is too old for the relay; upgrade the client"
	TooNew = "the relay is too old for the client; upgrade the relay"

	Banned    = "banned by the operator"
	Kicked    = "disconnected by the operator"
	InUse     = "address in use"
	Applicant = "you can only ask to join until the maker of your invitation link has let you in"
	NewDevice = "a device code admits you only to link this device"
	ReadOnly  = "only the owner and the admins can write in this group"
	HasPool   = "this key's letters go to a pool of workers; log in as a worker or as a secondary session"
)

// RecipientDenied refuses a message to somebody whom the sender's permit does not list.
const RecipientDenied = "the token does not allow this recipient"
