// Package mode describes how a client takes part among the clients of its identity. Package client computes the mode once,
// from five fields of its Config, and the other parts of the client ask only the result.
package mode

// A Login is the kind of session that a client asks the relay for.
type Login uint8

const (
	// Exclusive is always the primary session, and replaces an earlier exclusive session.
	Exclusive Login = iota

	// Secondary never becomes the primary session.
	Secondary

	// Standby is the primary session whenever there is no other.
	Standby

	// Worker is a standby session that shares the identity's letters with other workers.
	Worker
)

// A Mode does not change while a client runs. The zero value is that of an identity's only client.
type Mode struct {
	Login Login

	// Shared is set if other devices use the identity too, so that all of them must be able to open its letters.
	Shared bool

	// GroupsOnly is set if the client handles only the letters about groups.
	GroupsOnly bool
}

// IsExclusive reports whether the client's session is always the primary one.
func (m Mode) IsExclusive() bool { return m.Login == Exclusive }

// IsSecondary reports whether the client's session is never the primary one.
func (m Mode) IsSecondary() bool { return m.Login == Secondary }

// IsWorker reports whether the client belongs to a pool.
func (m Mode) IsWorker() bool { return m.Login == Worker }

// StandsBy reports whether the client can gain and lose the primary role while it is connected. That includes workers.
func (m Mode) StandsBy() bool { return m.Login == Standby || m.Login == Worker }

// ReadsLetters reports whether the application gets letters while the session is the primary one.
func (m Mode) ReadsLetters() bool { return !m.IsSecondary() && !m.GroupsOnly }
