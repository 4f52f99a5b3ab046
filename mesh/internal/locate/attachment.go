package locate

import (
	"errors"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/mesh/internal/linkframe"
)

const (
	// MaxAttachment is how far in the future an attachment may end, apart from ClockSkew.
	MaxAttachment = time.Hour

	// ClockSkew is how far a client's clock may be ahead of ours.
	ClockSkew = 10 * time.Minute
)

// ErrValidity means that an attachment is genuine but has expired or lasts too long. Since clocks
// differ, it is not held against the relay that sent the attachment.
var ErrValidity = errors.New("mesh: attachment is outside its validity period; check the system clock")

// An Attachment is a verified location record: a client's signed statement that it is connected
// to a relay. If a client has several, the one that ends last counts.
type Attachment struct {
	crypto.Attachment
	Signed linkframe.Attachment
}

// Verify decodes an attachment and checks its signature and validity period.
func Verify(signed *linkframe.Attachment, now time.Time) (*Attachment, error) {
	a, err := crypto.ParseAttachment(signed[:])
	if err != nil {
		return nil, err
	}
	if !a.NotAfter.After(now) || a.NotAfter.After(now.Add(MaxAttachment+ClockSkew)) {
		return nil, ErrValidity
	}
	return &Attachment{a, *signed}, nil
}
