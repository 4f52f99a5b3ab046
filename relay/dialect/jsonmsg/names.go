package jsonmsg

import (
	"context"
	"errors"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/host"
)

// books are what the sessions of a server know of names and keys.
type books struct {
	aliases book // whose key has which name
	proven  book // keys that have been proven once, and are taken without proof no more

	refused boundAliasLog
}

const aliasBucket = "json-alias"

// A book is a *ledger or, in a cluster, a *sharedLedger.
type book interface {
	find(ctx context.Context, r *rules, name string) (p page, ok bool, err error)
	record(ctx context.Context, r *rules, name string, key [32]byte, source string) (fresh bool, err error)
	touch(ctx context.Context, r *rules, name string, key [32]byte) error
	remove(ctx context.Context, r *rules, name string) error
}

func newBook(state relay.State, bucket string) book {
	if _, shared := state.(inbox.SharedState); shared {
		return &sharedLedger{ledger: ledger{bucket: bucket}}
	}
	return &ledger{bucket: bucket}
}

type booksKey struct{}

func (s *session) books() *books {
	server, _ := host.Of(s.port)
	return booksOf(server)
}

func booksOf(server *host.Server) *books {
	return server.Shared(booksKey{}, func() any {
		return &books{aliases: newBook(server.State, aliasBucket), proven: newBook(server.State, "json-proven")}
	}).(*books)
}

func (s *session) rules() *rules {
	d := &s.dialect
	server, _ := host.Of(s.port)
	return &rules{
		state: s.port.State(), max: d.Aliases, perSource: d.AliasesPerSource, ttl: d.AliasTTL,
		doubtsClock: server.DoubtsClock(),
	}
}

// mayHave says whether r may have its address, whoever asks for it: a name that is
// bound belongs to its key. It sets r.owner.
func (s *session) mayHave(ctx context.Context, r *registration) error {
	p, bound, err := s.books().aliases.find(ctx, s.rules(), r.addr)
	if err != nil {
		return s.stateFailed(err)
	}
	if bound && (!r.keyed || p.key != r.key) {
		s.books().refused.report(s.port.Log(), r.addr)
		return errBound
	}
	r.owner = bound
	return nil
}

// needsProof says whether the key of r is only taken with proof.
func (s *session) needsProof(ctx context.Context, r *registration) (bool, error) {
	if !r.keyed || s.dialect.RequireProof {
		return r.keyed, nil
	}
	_, proven, err := s.books().proven.find(ctx, s.rules(), string(r.key[:]))
	if err != nil {
		return false, s.stateFailed(err)
	}
	return proven, nil
}

// record stores the proof and the binding of r. undo removes the binding if it is new. A
// concurrent registration of the same name and key then loses the binding too, until it
// registers again.
func (s *session) record(ctx context.Context, r *registration) (undo func(), err error) {
	undo = func() {}
	source := ""
	if src := s.port.Source(); src.IsValid() {
		source = src.String()
	}
	b := s.books()
	if r.secret != nil {
		if _, err := b.proven.record(ctx, s.rules(), string(r.key[:]), r.key, source); err != nil {
			return nil, s.stateFailed(err)
		}
	}
	if !r.alias() || r.doubtful {
		// A key may have bound the name since mayHave was asked.
		return undo, s.mayHave(ctx, r)
	}
	fresh, err := b.aliases.record(ctx, s.rules(), r.addr, r.key, source)
	if err != nil {
		return nil, s.stateFailed(err)
	}
	r.owner = true
	if fresh {
		undo = func() {
			if err := b.aliases.remove(ctx, s.rules(), r.addr); err != nil {
				_ = s.stateFailed(err)
			}
		}
	}
	return undo, nil
}

// useNames notes, from time to time, that the session uses its names.
func (s *session) useNames() {
	r, rules := s.own, s.rules()
	if !r.alias() && r.secret == nil {
		return
	}
	s.daily = s.port.After(rules.step(), func() {
		ctx, b := context.Background(), s.books()
		var err error
		if r.alias() {
			err = b.aliases.touch(ctx, rules, r.addr, r.key)
		}
		if r.secret != nil {
			err = errors.Join(err, b.proven.touch(ctx, rules, string(r.key[:]), r.key))
		}
		if err != nil {
			_ = s.stateFailed(err)
		}
		s.useNames()
	})
}

// stateFailed returns what the peer is told. What failed is counted, and logged at
// a level that strangers cannot flood.
func (s *session) stateFailed(err error) error {
	if errors.Is(err, errAliases) {
		s.port.Limited("AliasesPerSource,Aliases")
	}
	var r *relay.Refusal
	if errors.As(err, &r) {
		return err
	}
	s.port.Ignored("state store failed")
	s.port.Log().Debug("json: names and keys", "err", err)
	return errOverloaded
}
