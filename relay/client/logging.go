package client

import (
	"context"
	"errors"
	"log/slog"
)

// An endFilter drops the log records whose error is only that the Client has ended. Requests fail with that error
// before the lifetime is cancelled, so background work cannot tell it from a refusal by looking at its context.
type endFilter struct {
	slog.Handler
	life *lifetime
}

func (f endFilter) Handle(ctx context.Context, record slog.Record) error {
	if reason := f.life.Reason(); reason != nil {
		for attr := range record.Attrs {
			err, _ := attr.Value.Any().(error)
			if attr.Key == "err" && errors.Is(err, reason) {
				return nil
			}
		}
	}
	return f.Handler.Handle(ctx, record)
}

func (f endFilter) WithAttrs(attrs []slog.Attr) slog.Handler {
	return endFilter{f.Handler.WithAttrs(attrs), f.life}
}

func (f endFilter) WithGroup(name string) slog.Handler {
	return endFilter{f.Handler.WithGroup(name), f.life}
}
