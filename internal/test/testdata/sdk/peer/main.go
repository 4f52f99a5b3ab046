// Peer is the Go side of channelgo.test.ts, groupgo.test.ts, jobsgo.test.ts, links.test.ts, pool.test.ts, putfile.test.ts,
// service.test.ts and shutdown.test.ts. Its arguments are the URL of a relay and the only key that it allows, and optionally
// its seed in hex. It prints its own key, and runs until its standard input ends.
package main

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/dial"
)

var echoes = map[string]func(*channel.Channel){"messages": echoMessages, "stream": echoStream}

func main() {
	slog.SetLogLoggerLevel(slog.LevelError)
	ctx := context.Background()
	id := must(crypto.GenerateIdentity())
	if len(os.Args) > 3 {
		id = must(crypto.IdentityFromSeed(must(hex.DecodeString(os.Args[3]))))
	}
	allow := channel.Allow(must(crypto.ParsePublicKey(os.Args[2])))
	config := must(dial.Config(os.Args[1], id, nil))
	config.AcceptGroup = func(context.Context, client.Invitation) bool { return true }
	c := must(client.New(ctx, config))
	defer c.Close()
	p := peer{client: c, mux: channel.New(c, nil), cancelled: make(chan error, 1)}

	for service, echo := range echoes {
		l := must(p.mux.Listen(ctx, service, allow))
		go func() {
			for {
				ch, err := l.Accept(ctx)
				if err != nil {
					return
				}
				go echo(ch)
			}
		}()
	}
	go must(p.mux.Listen(ctx, "calls", allow)).Serve(p.handle)
	fmt.Println(id.Public())
	_, _ = io.Copy(io.Discard, os.Stdin)
}

type peer struct {
	client    *client.Client
	mux       *channel.Mux
	cancelled chan error // why the last "wait" has ended
}

// handle runs a command, which is a verb and an argument.
func (p peer) handle(ctx context.Context, from crypto.PublicKey, request []byte) ([]byte, error) {
	verb, argument, _ := strings.Cut(string(request), " ")
	switch verb {
	case "echo":
		return []byte(argument), nil
	case "record": // appends the argument to a record, and returns the result
		err := p.client.UpdateRecord(ctx, "notes", func(old []byte) ([]byte, error) { return append(old, argument...), nil })
		if err != nil {
			return nil, err
		}
		return p.client.ReadRecord(ctx, "notes")
	case "shutdown": // answers while it is shutting down
		go p.client.Shutdown(context.Background())
		time.Sleep(200 * time.Millisecond)
		return []byte("finished"), nil
	case "group":
		return group(ctx, p.client, argument)
	case "job":
		return sendJob(ctx, p.client, argument)
	case "work":
		go work(p.client)
		return nil, nil
	case "serve":
		serve(p.client, argument)
		return nil, nil
	case "pool":
		joinPool(os.Args[1], argument)
		return nil, nil
	case "put":
		return putFile(ctx, p.client, argument)
	case "open":
		return openFile(ctx, p.client, argument)
	case "deadline":
		if deadline, ok := ctx.Deadline(); ok {
			return []byte(time.Until(deadline).Round(10 * time.Minute).String()), nil
		}
		return []byte("none"), nil
	case "wait":
		<-ctx.Done()
		p.cancelled <- ctx.Err()
		return nil, ctx.Err()
	case "cancelled":
		return []byte((<-p.cancelled).Error()), nil
	case "dial":
		ch, err := p.mux.Dial(ctx, from, argument)
		if err == nil {
			go echoes[argument](ch)
		}
		return nil, err
	case "call":
		response, err := p.mux.Call(ctx, from, "calls", []byte(argument))
		if err != nil {
			return []byte(err.Error()), nil
		}
		return response, nil
	}
	return nil, errors.New(argument)
}

func echoMessages(ch *channel.Channel) {
	ctx := context.Background()
	for {
		message, err := ch.Receive(ctx)
		if err == nil {
			err = ch.Send(ctx, message)
		}
		if err != nil {
			end(ch, errors.Is(err, io.EOF))
			return
		}
	}
}

func echoStream(ch *channel.Channel) {
	conn := ch.NetConn()
	_, err := io.Copy(conn, conn)
	end(ch, err == nil)
}

func end(ch *channel.Channel, regular bool) {
	if regular {
		_ = ch.Close()
	} else {
		ch.Abort()
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}
