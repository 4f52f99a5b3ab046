package relay

// bans holds the addresses and networks that may not use a server. Its zero value is empty.
type bans struct{}

// start is called once the server's other parts have been built.
func (b *bans) start(*Server) {}

// check returns the refusal for a peer with these credentials, or nil. It is called for each claim,
// before and after the session gets its address, and for each mailbox request, also while that waits.
func (b *bans) check(Credentials) *Refusal { return nil }
