package relay

// RaiseUnreadyLimit lets the peer send messages of up to the given size before the session is
// ready, if that is more than DialectLimits.UnreadyBytes. It is for a session that has asked its
// peer for a credential of bounded size. It may be called only from Session.Receive.
func (p *Port) RaiseUnreadyLimit(bytes int) {
	if !p.reader.ready {
		p.conn.SetReadLimit(max(bytes, p.binding.limits.UnreadyBytes))
	}
}
