package history

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/transport"
)

// An overtakenConn lets other frames overtake the replies about logs and rosters, as they do within a busy client.
type overtakenConn struct {
	transport.Conn
	frames chan []byte
	ended  context.Context
}

func newOvertakenConn(conn transport.Conn, delay time.Duration) transport.Conn {
	type reply struct {
		frame []byte
		due   time.Time
	}
	ended, end := context.WithCancel(context.Background())
	c, replies := overtakenConn{conn, make(chan []byte, 4096), ended}, make(chan reply, 1024)
	go func() {
		for r := range replies {
			select {
			case <-time.After(time.Until(r.due)):
				c.frames <- r.frame
			case <-ended.Done():
			}
		}
	}()
	go func() {
		defer close(replies)
		defer end()
		for {
			_, b, err := conn.Read()
			if err != nil {
				return
			}
			if frame.Type(b[frame.BrepTypeOffset]) == frame.TypeLogReply {
				replies <- reply{bytes.Clone(b), time.Now().Add(delay)}
			} else {
				c.frames <- bytes.Clone(b)
			}
		}
	}()
	return c
}

// SetReadLimit does nothing, because it must not overlap with the reading that is always in progress.
func (overtakenConn) SetReadLimit(int) {}

func (c overtakenConn) Read() (transport.Kind, []byte, error) {
	select {
	case b := <-c.frames:
		return transport.Binary, b, nil
	case <-c.ended.Done():
		return 0, nil, c.ended.Err()
	}
}

func TestOrdinaryChangesCauseNoErrors(t *testing.T) {
	testenv.Medium(t)
	inWatchedWorld(t, func(w *watchedWorld) {
		guest := w.member()
		w.bob.Close()
		w.bob.connect(func(c *client.Config) {
			dial := c.Dial
			c.Dial = func(ctx context.Context) (transport.Conn, error) {
				conn, err := dial(ctx)
				if err != nil {
					return nil, err
				}
				return newOvertakenConn(conn, 30*time.Millisecond), nil
			}
		})
		log := w.bob.open(nil)
		reader := w.follow(log)
		settle()

		changed := make(chan error, 1)
		go func() {
			var err error
			for pause := time.Millisecond; pause < 100*time.Millisecond && err == nil; pause += 11 * time.Millisecond {
				err = w.ann.group().Remove(w.Context(), guest.key())
				time.Sleep(pause)
				if err == nil {
					err = w.ann.group().Add(w.Context(), guest.key())
				}
				time.Sleep(200 * time.Millisecond)
			}
			changed <- err
		}()
		var words []string
		for len(changed) == 0 {
			words = append(words, fmt.Sprint("w", len(words)))
			w.write(log, words[len(words)-1])
		}
		require.NoError(w, <-changed)
		settle()
		w.followed(reader, strings.Join(words, " "))
	})
}
