package brep

import (
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/poolwire"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/host"
	"github.com/sotto-relay/sotto/relay/internal/pool"
	"github.com/sotto-relay/sotto/relay/internal/standby"
)

// This file implements spec pools.md, "Frames".

var _ pool.Peer = (*session)(nil)

func (s *session) isWorker() bool { return s.StandbyRank() == standby.Working }

// AnnounceJob implements pool.Peer.
func (s *session) AnnounceJob(from relay.Address, id relay.ID, attempt uint32, discarded bool) []byte {
	sender, _ := from.Key()
	job := poolwire.Job{Sender: sender, Attempt: attempt, Discarded: discarded}
	f := frame.Brep{Type: frame.TypeJob, ID: id, Sender: s.dialect.Identity.Public(), Payload: job.Append(nil)}
	return f.Append(nil)
}

// AnnounceWait implements pool.Peer.
func (s *session) AnnounceWait() []byte {
	notice := fmt.Appendf(nil, `{"t":%q}`, poolwire.WaitsEvent)
	f := frame.Brep{Type: frame.TypeResponse, Sender: s.dialect.Identity.Public(), Payload: notice}
	return f.Append(nil)
}

// receiveWork handles a WORK frame.
func (s *session) receiveWork(f *frame.Brep) error {
	_, conn := host.Of(s.port)
	worker := conn.Worker()
	if worker == nil {
		s.port.Ignored("unknown type")
		return nil
	}
	work, err := poolwire.DecodeWork(f.Payload)
	if err != nil {
		return &relay.Refusal{Code: relay.CodeMalformed, Err: err}
	}
	from := relay.KeyAddress(work.Sender)
	switch work.Op {
	case poolwire.Take:
		worker.Take(work.Value)
	case poolwire.Leave:
		worker.Leave()
	case poolwire.Return:
		worker.Return(from, f.ID)
	case poolwire.Fail:
		worker.Fail(from, f.ID, time.Duration(work.Value)*time.Millisecond)
	case poolwire.Discard:
		worker.Discard(from, f.ID)
	case poolwire.Bury:
		return conn.Wait(worker.Bury(from, f.ID, poolwire.Reason(work.Value)))
	default:
		s.port.Ignored("unknown operation")
	}
	return nil
}
