package relay

// SetVisible sets whether the session's address appears in the rosters of its groups, and as online
// to its watchers. A session is invisible until it calls this, and again after it claims another
// address. It has no effect on a session without an address.
//
// An address never appears online to a watcher that its [Screener] rejects. When the Screener's
// answers for the address change, call SetVisible again.
func (p *Port) SetVisible(visible bool) {
	if _, ok := p.recipient.Address(); !ok {
		return
	}
	was := p.member().Visible()
	p.server.backend.presence.setVisible(p, visible)
	if was != visible {
		p.server.backend.groups.updateRosters(p)
	}
}

// JoinWatching is like [Port.Join], but the session also gets a NoticeRoster with the group's whole
// roster, and another after each change. In a small group, the first one precedes confirm. Changes
// are combined in large groups and for slow peers.
func (p *Port) JoinWatching(a Address, confirm func(members int)) error {
	return p.join(a, true, confirm)
}

// Watch asks for a NoticeOnline or NoticeOffline whenever a gets its first visible session at this
// server or in its cluster, or loses its last. confirm is called with the current state before any notice. It runs
// under a lock and must call nothing but [Port.Reply].
//
// The error is a [*Refusal], with CodeQuota or from Policy.Send.
func (p *Port) Watch(a Address, confirm func(online bool)) error {
	if hook := p.server.Policy.Send; hook != nil {
		if r := ask(p, hookSend, hook, p.identity.sendInfo(&Message{From: p.Address(), To: a})); r != nil {
			return r
		}
	}
	return p.server.backend.presence.watch(p, a, confirm)
}

// Unwatch ends the watch on a, if there is one.
func (p *Port) Unwatch(a Address) { p.server.watches.Unwatch(p.member(), a) }
