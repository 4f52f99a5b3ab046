// Package cardflag lets a Go client in a test publish its cards with fetches_files, for which it has no option.
package cardflag

import (
	"bytes"
	"context"
	"slices"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/transport"
)

// Dial returns a dialer whose connections add the flag to each put_card.
func Dial(dial func(context.Context) (transport.Conn, error)) func(context.Context) (transport.Conn, error) {
	return func(ctx context.Context) (transport.Conn, error) {
		c, err := dial(ctx)
		if err != nil {
			return nil, err
		}
		return conn{c}, nil
	}
}

type conn struct{ transport.Conn }

func (c conn) Write(kind transport.Kind, msgs [][]byte) (int, error) {
	msgs = slices.Clone(msgs)
	for i, msg := range msgs {
		f, err := frame.DecodeBrep(msg)
		if err == nil && f.Type == frame.TypeRequest {
			f.Payload = bytes.Replace(f.Payload, []byte(`"t":"put_card"`), []byte(`"t":"put_card","fetches_files":true`), 1)
			msgs[i] = f.Append(nil)
		}
	}
	return c.Conn.Write(kind, msgs)
}
