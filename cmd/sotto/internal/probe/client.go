// Package probe implements the commands that look at a relay from outside: doctor, bench and mesh.
// They work with single frames instead of package client, which would hide faults by retrying.
package probe

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/transport"
)

// A Client is a minimal brep session for probing a relay. It is not safe for concurrent use, and runs
// a goroutine until it is closed.
type Client struct {
	id       *crypto.Identity
	client   *brepclient.Client
	frames   chan frame.Brep // payloads are copies; closed after err is set
	err      error
	requests int64 // the number of the latest request
}

// Login connects a Client. It presents the token of ctx, if there is one, and requires the relay key
// expect unless that is nil.
func Login(ctx context.Context, dial transport.Dialer, id *crypto.Identity, expect *crypto.PublicKey) (*Client, error) {
	return loginWith(ctx, dial, &brepclient.ClientOptions{Identity: id, Expect: expect, Token: transport.TokenOf(ctx)})
}

func loginWith(ctx context.Context, dial transport.Dialer, o *brepclient.ClientOptions) (*Client, error) {
	conn, err := dial(ctx)
	if err != nil {
		return nil, err
	}
	session, err := brepclient.Connect(ctx, conn, o)
	if err != nil {
		return nil, err
	}
	c := &Client{id: o.Identity, client: session, frames: make(chan frame.Brep, 64)}
	go c.read()
	return c, nil
}

// read queues incoming frames. When the queue is full it drops the oldest, such as receipts that
// nobody waits for.
func (c *Client) read() {
	defer close(c.frames)
	for {
		f, err := c.client.Receive()
		switch {
		case errors.Is(err, transport.ErrTooLarge):
			continue
		case err != nil:
			c.err = err
			return
		}
		f.Payload = append([]byte(nil), f.Payload...)
		for kept := false; !kept; {
			select {
			case c.frames <- f:
				kept = true
			default:
				select {
				case <-c.frames:
				default:
				}
			}
		}
	}
}

// Close ends the session, and waits for its goroutine.
func (c *Client) Close() {
	_ = c.client.Close()
	for range c.frames {
	}
}

func (c *Client) relay() handshake.Relay { return c.client.Relay() }

// Send seals a text and returns its id. The relay is asked for a receipt.
func (c *Client) Send(ctx context.Context, to crypto.PublicKey, text string) ([16]byte, error) {
	var id [16]byte
	_, _ = rand.Read(id[:]) // never fails
	key, err := to.SealKey()
	if err != nil {
		return id, err
	}
	payload, sig, err := crypto.Seal(c.id, key, id, crypto.Content{Type: crypto.Text, Data: []byte(text)})
	if err != nil {
		return id, err
	}
	return id, c.client.Send(ctx, &frame.Brep{
		Type: frame.TypeSealed, Flags: frame.FlagReceipt, ID: id, Signature: sig, Payload: payload,
	})
}

// next waits for a frame of type t with the given ID, or for the relay's refusal of that ID. Receipts
// and responses have their ID in the payload, so any of them matches.
func (c *Client) next(ctx context.Context, t frame.Type, id [16]byte) (frame.Brep, error) {
	for {
		select {
		case <-ctx.Done():
			return frame.Brep{}, errors.New("it did not come in time")
		case f, ok := <-c.frames:
			if !ok {
				return frame.Brep{}, c.err
			}
			if f.Type == t && (f.ID == id || t == frame.TypeReceipt || t == frame.TypeResponse) {
				return f, nil
			}
			if err := refusal(&f, id); err != nil {
				return frame.Brep{}, err
			}
		}
	}
}

// refusal returns an error if f is an error frame, or refuses the message with the given ID.
func refusal(f *frame.Brep, id [16]byte) error {
	switch f.Type {
	case frame.TypeError:
		e, err := frame.DecodeError(f.Flags, f.Payload)
		if err == nil {
			err = fmt.Errorf("the relay says: %s", e.Sentence)
		}
		return err
	case frame.TypeReceipt:
		r, err := frame.DecodeReceipt(f.Payload)
		if err == nil && r.ID == id && r.Status == frame.ReceiptRefused {
			err = &client.RefusedError{Code: r.Code, Reason: r.Reason}
		}
		return err
	}
	return nil
}

// Receipt waits for the next receipt of a message.
func (c *Client) Receipt(ctx context.Context, id [16]byte) (frame.Receipt, error) {
	for {
		f, err := c.next(ctx, frame.TypeReceipt, id)
		if err != nil {
			return frame.Receipt{}, err
		}
		if r, err := frame.DecodeReceipt(f.Payload); err != nil || r.ID == id {
			return r, err
		}
	}
}

// request sends a JSON request and waits for its response.
func (c *Client) request(ctx context.Context, body string) (*frame.Response, error) {
	c.requests++
	f := frame.Brep{Type: frame.TypeRequest, Payload: frame.AppendRequest(nil, c.requests, []byte(body))}
	_, _ = rand.Read(f.ID[:]) // never fails
	if err := c.client.Send(ctx, &f); err != nil {
		return nil, err
	}
	for {
		f, err := c.next(ctx, frame.TypeResponse, f.ID)
		if err != nil {
			return nil, err
		}
		switch r, err := frame.DecodeResponse(f.Payload); {
		case err != nil:
			return nil, err
		case r.Req == c.requests && r.Refused:
			return nil, &client.RefusedError{Code: r.Code, Reason: r.Reason}
		case r.Req == c.requests:
			return r, nil
		}
	}
}

// nodeInfo sends a NODE_INFO frame, and waits for an answer of the subtype want about the same client.
func (c *Client) nodeInfo(ctx context.Context, question frame.NodeInfo, want frame.NodeInfoSubtype) (frame.NodeInfo, error) {
	payload, err := question.Append(nil)
	if err != nil {
		return frame.NodeInfo{}, err
	}
	if err := c.client.Send(ctx, &frame.Brep{Type: frame.TypeNodeInfo, Payload: payload}); err != nil {
		return frame.NodeInfo{}, err
	}
	for {
		f, err := c.next(ctx, frame.TypeNodeInfo, [16]byte{})
		if err != nil {
			return frame.NodeInfo{}, err
		}
		switch n, err := frame.DecodeNodeInfo(f.Payload); {
		case errors.Is(err, frame.ErrUnknownSubtype):
		case err != nil:
			return n, err
		case n.Subtype == want && n.Client == question.Client:
			return n, nil
		}
	}
}

// open waits for a sealed message and returns its text.
func (c *Client) open(ctx context.Context, from crypto.PublicKey, id [16]byte) (string, error) {
	f, err := c.next(ctx, frame.TypeSealed, id)
	if err != nil {
		return "", err
	}
	key, err := c.id.OpenKey()
	if err != nil {
		return "", err
	}
	content, err := crypto.OpenSealed(from, id, &f.Signature, f.Payload, key)
	return string(content.Data), err
}

// roundTrip sends a text to the client's own address, and returns how long that took.
func (c *Client) roundTrip(ctx context.Context) (time.Duration, error) {
	const text = "to myself"
	start := time.Now()
	id, err := c.Send(ctx, c.id.Public(), text)
	if err != nil {
		return 0, err
	}
	got, err := c.open(ctx, c.id.Public(), id)
	switch {
	case err != nil:
		return 0, err
	case got != text:
		return 0, errors.New("it came back changed")
	}
	return time.Since(start), nil
}
