package inboxtest

import (
	"time"

	"github.com/sotto-relay/sotto/inbox"
)

// inspection is for stores that are Inspectors.
func (r *rig) inspection() {
	inspector, ok := r.s.(inbox.Inspector)
	if !ok {
		r.Skip("no Inspector")
	}
	began := time.Unix(1_700_000_000, 0)
	r.store(&inbox.Entry{To: carol, From: bob})
	r.store(&inbox.Entry{To: bob, From: alice, Data: []byte("one"), Stored: began})
	r.store(&inbox.Entry{To: bob, From: carol, Data: []byte("three"), Stored: began.Add(time.Second)})

	messages, err := inspector.Messages(ctx, bob)
	r.check(err)
	equal(r, "messages", len(messages), 2)
	equal(r, "the second sender", messages[1].From, carol)
	equal(r, "the second size", messages[1].Bytes, 5)
	first := []uint64{messages[0].Seq}
	r.lease(time.Hour, first, first...)

	recipients, err := inspector.Recipients(ctx)
	r.check(err)
	equal(r, "recipients", len(recipients), 2)
	equal(r, "the first recipient", recipients[0].Address, bob)
	equal(r, "its messages, with the leased one", recipients[0].Messages, 2)
	equal(r, "its bytes", recipients[0].Bytes, 8)
	equal(r, "its oldest message", recipients[0].Oldest.Unix(), began.Unix())
}
