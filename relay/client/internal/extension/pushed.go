package extension

import "github.com/sotto-relay/sotto/frame"

// An Opener opens the frames that come in pushes. A client.Client embeds one for its letters, and a history.Log one
// for its entries. Like a [Holder], it must have no exported fields or methods.
type Opener[T any] struct {
	open *func(*frame.Brep) *T // a pointer, so that a Log stays comparable as it was released
}

// NewOpener returns an Opener that calls open.
func NewOpener[T any](open func(*frame.Brep) *T) Opener[T] { return Opener[T]{&open} }

func (o *Opener[T]) openFrame(f *frame.Brep) *T { return (*o.open)(f) }

// Open returns the letter for a *client.Client in f, or the entry of a *history.Log. It returns nil unless that is
// valid and meant for the application.
func Open[T any](receiver interface{ openFrame(*frame.Brep) *T }, f *frame.Brep) *T {
	return receiver.openFrame(f)
}

// A LogHolder holds the ID of the history.Log that embeds it. It must have no exported fields or methods.
type LogHolder struct{ logID [32]byte }

// HoldLog returns a LogHolder of id.
func HoldLog(id [32]byte) LogHolder { return LogHolder{id} }

func (h *LogHolder) getLogID() [32]byte { return h.logID }

// LogID returns the ID of a *history.Log.
func LogID(log interface{ getLogID() [32]byte }) [32]byte { return log.getLogID() }
