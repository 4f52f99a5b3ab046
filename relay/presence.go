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
	was := p.member.Visible()
	p.server.watches.SetVisible(&p.member, visible)
	if c := p.clustered; c != nil {
		c.Presence.Changed(p.Address())
	}
	if was != visible {
		p.updateRosters()
	}
}

// updateRosters follows a change of the session's visibility.
func (p *Port) updateRosters() {
	p.server.groups.VisibilityChanged(&p.member)
	if c := p.clustered; c != nil {
		c.Groups.Changed(p.server.groups.Names(&p.member)...)
	}
}

// endPresence ends the session's watches and its visibility.
func (p *Port) endPresence() {
	if a, visible := p.member.VisibleAs(); visible && p.clustered != nil {
		defer p.clustered.Presence.Changed(a)
	}
	p.server.watches.Remove(&p.member)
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
		if r := ask(p, hook, p.identity.sendInfo(&Message{From: p.Address(), To: a})); r != nil {
			return r
		}
	}
	if c := p.clustered; c != nil {
		return c.Presence.Watch(c, a, confirm)
	}
	return p.server.watches.Watch(&p.member, a, confirm)
}

// Unwatch ends the watch on a, if there is one.
func (p *Port) Unwatch(a Address) { p.server.watches.Unwatch(&p.member, a) }
