package guests

import (
	"encoding/json"
	"errors"
	"time"
)

// The buckets of the State. Their values are JSON.
const (
	KeyBucket  = "guests-v1"       // an Entry under the 32 bytes of each key
	PassBucket = "guest-passes-v1" // a Pass under each ID
)

const format = 1

// A Key is the public key of an identity.
type Key = [32]byte

// A Stage says how far a key has come. The zero value is that of a key which the table does not admit.
type Stage string

const (
	Applicant Stage = "applicant" // has presented a pass, and may only ask its maker to join
	Guest     Stage = "guest"     // has been added by that maker
	User      Stage = "user"      // has been promoted by the operator

	NewDevice Stage = "new device" // has presented a device pass, and may only meet its maker; this is never stored
)

// IsRestricted reports whether a session of this stage may do only what its pass is for.
func (s Stage) IsRestricted() bool { return s == Applicant || s == NewDevice }

// An Entry is what is stored of a key. An ended guest that presents a pass becomes an applicant, but keeps its Sponsor,
// Inviter and Since, so that it can still be restored if nobody answers it.
type Entry struct {
	Format  int    `json:"v"`
	Stage   Stage  `json:"stage"`
	Pass    string `json:"pass,omitempty"`    // Pass is the pass that an applicant has presented.
	Sponsor string `json:"sponsor,omitempty"` // Sponsor is a guest's sponsor; see relay.Permit.Sponsor.
	Inviter []byte `json:"inviter,omitempty"` // For a guest or a user, Inviter is the key that made its pass.
	Since   int64  `json:"since"`             // Unix time
}

// WithoutPass returns the entry that an applicant had before it presented a pass, which is zero for a newcomer.
// Any other entry is returned as it is.
func (e Entry) WithoutPass() Entry {
	if e.Stage != Applicant {
		return e
	}
	if e.Sponsor == "" || len(e.Inviter) != len(Key{}) {
		return Entry{}
	}
	e.Stage = Guest
	e.Pass = ""
	return e
}

// A PassState is one of those that spec guests.md lists.
type PassState string

const (
	Open    PassState = "open"
	UsedUp  PassState = "used-up"
	Revoked PassState = "revoked"
)

func (s PassState) isFinal() bool { return s == UsedUp || s == Revoked }

// A Pass is what is stored of an invitation link.
type Pass struct {
	Format  int       `json:"v"`
	Maker   []byte    `json:"maker"`
	Sponsor string    `json:"sponsor"`
	Expires int64     `json:"expires"` // Unix time
	State   PassState `json:"state"`
}

const (
	day         = 24 * time.Hour
	maxLifetime = 366 * day

	// answerTime is how long after the expiry a link's maker still answers requests (spec invitations.md).
	answerTime = 30 * day
)

func (p Pass) hasExpired(now time.Time) bool { return now.Unix() > p.Expires }

func (p Pass) isForgotten(now time.Time) bool { return p.hasExpired(now.Add(-answerTime)) }

var errRecord = errors.New("the record is damaged, or was written by a later release")

func decodeEntry(value []byte) (e Entry, err error) {
	err = json.Unmarshal(value, &e)
	isComplete := e.Stage == Applicant || (e.Stage == Guest || e.Stage == User) && len(e.Inviter) == len(Key{})
	if err != nil || e.Format != format || !isComplete {
		return Entry{}, errRecord
	}
	return e, nil
}

func decodePass(value []byte) (p Pass, err error) {
	err = json.Unmarshal(value, &p)
	if err != nil || p.Format != format || len(p.Maker) != len(Key{}) {
		return Pass{}, errRecord
	}
	return p, nil
}
