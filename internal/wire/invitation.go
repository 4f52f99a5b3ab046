package wire

import "time"

// MaxJoinDelay is how far back a link's maker accepts the relay's word on the time of a request (spec invitations.md,
// "The maker"). A request that was made in time can thus be answered until this long after the link's expiry.
const MaxJoinDelay = 7 * 24 * time.Hour
