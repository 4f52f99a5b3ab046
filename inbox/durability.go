package inbox

// A DurabilityReporter is a Store that knows whether its entries survive a crash. A relay tells
// senders so, and they discard their copy of a message once a durable store has it. A Store that
// wraps another should forward this method, as [Wrap] does.
type DurabilityReporter interface {
	Durable() bool
}

// IsDurable reports whether the entries of s survive a crash. If s is not a [DurabilityReporter], it
// returns declared. A nil Store is not durable.
func IsDurable(s Store, declared bool) bool {
	if r, ok := As[DurabilityReporter](s); ok {
		return r.Durable()
	}
	return s != nil && declared
}

// Durable returns false: the entries end with the process.
func (m *Memory) Durable() bool { return false }
