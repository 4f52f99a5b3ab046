package extension

// MuxOptions is the part of channel.Options that only relay/client can set. Like a [Holder], it must have no exported
// fields or methods.
type MuxOptions struct{ ignoresShutdown bool }

func (o *MuxOptions) getMuxOptions() *MuxOptions { return o }

// IgnoreShutdown changes a *channel.Options, so that its Mux accepts and makes calls until the client has ended.
// Shutdown does not wait for those calls.
func IgnoreShutdown(o interface{ getMuxOptions() *MuxOptions }) {
	o.getMuxOptions().ignoresShutdown = true
}

// IgnoresShutdown reports whether IgnoreShutdown was called for a *channel.Options.
func IgnoresShutdown(o interface{ getMuxOptions() *MuxOptions }) bool {
	return o.getMuxOptions().ignoresShutdown
}
