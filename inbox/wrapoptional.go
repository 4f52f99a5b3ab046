package inbox

import (
	"context"
	"time"
)

// An extendedWrapper is a wrapper with every optional method. As returns it only as an interface that the inner
// store has too.
type extendedWrapper struct{ *wrapper }

// These are the abilities that only the stores of this module need (spec inbox.md). Any new optional ability needs a method
// in this file, a case in inboxtest, and a fallback or a mention in relay/node/summary.go.
type (
	anchoredReader interface {
		Page(ctx context.Context, to Address, after uint64, maxBytes int) (anchor *Entry, entries []*Entry, more bool, err error)
	}
	reserveWriter interface {
		PutReplacement(ctx context.Context, e *Entry, urgent bool, done func(Result))
	}
	logCounter interface {
		Logs() (n, limit int)
	}
	clockDoubter interface {
		DoubtsClock() bool
	}
	newestReader interface {
		Newest(ctx context.Context, log Address) (*Entry, error)
	}
	extender interface {
		Extend(ctx context.Context, letters, logs bool, before time.Time) error
	}
)

// innerAs returns the inner store as an interface that it is known to have.
func innerAs[T any](w extendedWrapper) T {
	optional, _ := As[T](w.inner)
	return optional
}

func (w extendedWrapper) PutAndReplace(ctx context.Context, e *Entry, q Quota, replacements []*Entry) Result {
	c := w.begin(ctx, "PutAndReplace")
	encoded := make([]*Entry, len(replacements))
	for i, r := range replacements {
		encoded[i] = w.encode(e.To, r)
	}
	result := innerAs[Rewriter](w).PutAndReplace(ctx, w.encode(e.To, e), q, encoded)
	_ = c.end(result.Err)
	return result
}

func (w extendedWrapper) PutReplacement(ctx context.Context, e *Entry, urgent bool, done func(Result)) {
	done = w.observed(ctx, "PutReplacement", done)
	innerAs[reserveWriter](w).PutReplacement(ctx, w.encode(e.To, e), urgent, done)
}

func (w extendedWrapper) PageBefore(ctx context.Context, to Address, before uint64, limit, maxBytes int) ([]*Entry, bool, error) {
	c := w.begin(ctx, "PageBefore")
	page, more, err := innerAs[BackwardReader](w).PageBefore(ctx, to, before, limit, maxBytes)
	if err == nil {
		err = w.decode(to, page...)
	}
	if c.end(err) != nil {
		return nil, false, err
	}
	for excess := sizeOf(page) - maxBytes; excess > 0 && len(page) > 1; { // decoding can make entries larger
		excess -= len(page[0].Data)
		page, more = page[1:], true
	}
	return page, more, nil
}

func (w extendedWrapper) Page(ctx context.Context, to Address, after uint64, maxBytes int) (*Entry, []*Entry, bool, error) {
	c := w.begin(ctx, "Page")
	anchor, page, more, err := innerAs[anchoredReader](w).Page(ctx, to, after, maxBytes)
	if err == nil {
		err = w.decode(to, page...) // the anchor has no Data
	}
	if c.end(err) != nil {
		return nil, nil, false, err
	}
	for excess := sizeOf(page) - maxBytes; excess > 0 && len(page) > 1; {
		excess -= len(page[len(page)-1].Data)
		page, more = page[:len(page)-1], true
	}
	return anchor, page, more, nil
}

func (w extendedWrapper) Newest(ctx context.Context, log Address) (*Entry, error) {
	c := w.begin(ctx, "Newest")
	e, err := innerAs[newestReader](w).Newest(ctx, log)
	if e != nil {
		err = w.decode(log, e)
	}
	if c.end(err) != nil {
		return nil, err
	}
	return e, nil
}

// Extend leaves encoded letters as they are, because the inner store cannot tell which of them are sealed.
func (w extendedWrapper) Extend(ctx context.Context, letters, logs bool, before time.Time) error {
	c := w.begin(ctx, "Extend")
	return c.end(innerAs[extender](w).Extend(ctx, letters && w.hooks.Encode == nil, logs, before))
}

func sizeOf(entries []*Entry) (size int) {
	for _, e := range entries {
		size += len(e.Data)
	}
	return size
}

func (w extendedWrapper) Addressees(ctx context.Context) ([]Address, error) {
	c := w.begin(ctx, "Addressees")
	all, err := innerAs[Lister](w).Addressees(ctx)
	return all, c.end(err)
}

func (w extendedWrapper) Recipients(ctx context.Context) ([]Recipient, error) {
	c := w.begin(ctx, "Recipients")
	all, err := innerAs[Inspector](w).Recipients(ctx)
	return all, c.end(err)
}

func (w extendedWrapper) Messages(ctx context.Context, to Address) ([]Message, error) {
	c := w.begin(ctx, "Messages")
	all, err := innerAs[Inspector](w).Messages(ctx, to)
	return all, c.end(err)
}

func (w extendedWrapper) RealmTotals(ctx context.Context, r Realm) (messages int, bytes int64, err error) {
	c := w.begin(ctx, "RealmTotals")
	messages, bytes, err = innerAs[Meter](w).RealmTotals(ctx, r)
	return messages, bytes, c.end(err)
}

func (w extendedWrapper) Capacity() (messages int, bytes int64, overhead int) {
	return innerAs[Meter](w).Capacity()
}

func (w extendedWrapper) Fill(size int) (used, added float64) { return innerAs[Gauge](w).Fill(size) }

func (w extendedWrapper) Logs() (n, limit int) { return innerAs[logCounter](w).Logs() }

func (w extendedWrapper) Durable() bool { return innerAs[DurabilityReporter](w).Durable() }

func (w extendedWrapper) DoubtsClock() bool { return innerAs[clockDoubter](w).DoubtsClock() }
