package mail

import (
	"context"
	"encoding/hex"
	"fmt"
	"sync"
	"unicode/utf8"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/relay/client"
)

// SubOptions holds the arguments of sotto sub.
type SubOptions struct {
	*account.Account
	Book    *account.Book
	Filters []string
	Count   int // of publications to print; zero for no limit
	JSON    bool
}

// Subscribe prints the publications that match the filters.
func Subscribe(ctx context.Context, o *SubOptions) error {
	return o.RunUntilInterrupted(ctx, (&subscriber{SubOptions: o}).listen)
}

type subscriber struct {
	*SubOptions
	mu    sync.Mutex
	shown int
}

// listen prints publications until Count is reached, or ctx or the client ends.
func (s *subscriber) listen(ctx context.Context, c *client.Client) error {
	var showing sync.WaitGroup
	defer showing.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	ends := make(chan error, len(s.Filters))
	for _, filter := range s.Filters {
		sub, err := c.Subscribe(ctx, filter)
		if err != nil {
			return s.Explain(ctx, err)
		}
		showing.Go(func() { ends <- s.showAll(ctx, sub, filter) })
	}
	return <-ends
}

func (s *subscriber) showAll(ctx context.Context, sub *client.Subscription, filter string) error {
	for p, err := range sub.Messages(ctx) {
		if err != nil {
			return s.Explain(ctx, err)
		}
		if enough, err := s.show(p, filter); enough || err != nil {
			return err
		}
	}
	return nil
}

// show prints a publication or a gap, and reports whether Count is reached. It is safe for concurrent
// use.
func (s *subscriber) show(p *client.Publication, filter string) (enough bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.Count > 0 && s.shown == s.Count {
		return true, nil
	}
	if !p.Gap {
		s.shown++
	}
	enough = s.Count > 0 && s.shown == s.Count
	return enough, s.print(p, filter)
}

func (s *subscriber) print(p *client.Publication, filter string) error {
	switch {
	case s.JSON && p.Gap:
		return console.WriteJSON(s.Console.Stdout, struct {
			Filter string `json:"filter"`
			Gap    bool   `json:"gap"`
		}{filter, true})
	case s.JSON:
		return console.WriteJSON(s.Console.Stdout, struct {
			Filter   string `json:"filter"`
			Topic    string `json:"topic"`
			Retained bool   `json:"retained"`
			signedText
		}{filter, p.Topic, p.Retained, newSignedText(p, s.Book)})
	case p.Gap:
		_, err := fmt.Fprintf(s.Console.Stdout, "gap in %s: publications may be missing here\n", console.Printable(filter))
		return err
	}
	retained := ""
	if p.Retained {
		retained = " [retained]"
	}
	_, err := fmt.Fprintf(s.Console.Stdout, "%s%s %s: %s\n",
		s.Book.ByKey(p.From).Label(), retained, console.Printable(p.Topic), console.Indented(string(p.Data)))
	return err
}

// A signedText is the JSON form of a publication. It has text if that is UTF-8, and data otherwise.
type signedText struct {
	From    string `json:"from"`
	Contact string `json:"contact,omitempty"`
	ID      string `json:"id"`
	Text    string `json:"text,omitempty"`
	Data    []byte `json:"data,omitempty"` // base64
	Bytes   int    `json:"bytes"`
}

func newSignedText(p *client.Publication, book *account.Book) signedText {
	s := signedText{From: p.From.String(), Contact: book.ByKey(p.From).Name, ID: hex.EncodeToString(p.ID[:]), Bytes: len(p.Data)}
	if utf8.Valid(p.Data) {
		s.Text = string(p.Data)
	} else {
		s.Data = p.Data
	}
	return s
}
