package relay

import (
	"cmp"
	"context"
	"errors"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/relay/internal/ledger"
)

// This file holds what package admin needs from a Server, besides its sessions and bans.

// Erase is like [Server.Remove], but counts the entries as dropped. Their senders are not told.
func (s *Server) Erase(ctx context.Context, to Address, seqs ...uint64) (int, error) {
	if err := s.begin(); err != nil {
		return 0, err
	}
	defer s.tasks.End()
	if s.Inbox == nil {
		return 0, nil
	}
	n, err := s.Inbox.Delete(context.WithoutCancel(ctx), canonical(to), seqs...) // A cancelled deletion could go uncounted.
	if to.Realm == RealmLog {
		s.announceLog(to)
	} else if s.router.HoldsMessages(to.Realm) {
		s.ledger.Move(ledger.Stored, ledger.DroppedErased, n)
		s.router.Removed(canonical(to), seqs...)
	}
	return n, err
}

// SaveRetained waits until the State has the current retained values, which are otherwise written in
// the background. In a cluster it does nothing.
func (s *Server) SaveRetained(ctx context.Context) error {
	s.init()
	return s.topics.Sync(ctx)
}

// Survey sends a question to every node of the Cluster, including this one, and returns their answers.
// A node answers after it has applied the bans that were recorded before the call. If the deadline of
// ctx passes first, the missing answers are nil.
func (s *Server) Survey(ctx context.Context, question []byte) (map[cluster.NodeID][]byte, error) {
	s.init()
	parts, err := s.clusterParts()
	if parts == nil {
		return nil, cmp.Or(err, errors.New("relay: Survey requires a Cluster"))
	}
	return parts.Membership.Surveys.Ask(ctx, question)
}

// AnswerSurveys sets the function that answers [Server.Survey] on this node. Package admin calls it.
// answer may be called concurrently. An empty answer, or one over 32 MiB, is not sent.
func (s *Server) AnswerSurveys(answer func(question []byte) []byte) {
	if s.init(); s.node != nil {
		s.node.Answer.Store(&answer)
	}
}
