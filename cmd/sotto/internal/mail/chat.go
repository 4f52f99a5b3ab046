package mail

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/internal/terminal"
	"github.com/sotto-relay/sotto/relay/client"
)

// ChatOptions holds the arguments of sotto chat.
type ChatOptions struct {
	*account.Account
	Book       *account.Book
	Room       string
	KeyFile    string // has the room's key; may be empty
	NewKeyFile string // is created with a new key for the room; may be empty
	JSON       bool
}

// Chat sends the lines of standard input to a room, and prints what its other members send.
func Chat(ctx context.Context, o *ChatOptions) error {
	ch := &chat{ChatOptions: o, refused: console.RefusedLines{Console: o.Console}}
	err := ch.run(ctx)
	return cmp.Or(err, ch.refused.Err())
}

type chat struct {
	*ChatOptions
	key     *crypto.GroupKey // nil if messages are not sealed
	read    int              // the number of lines read from the input
	refused console.RefusedLines
}

func (ch *chat) run(ctx context.Context) error {
	if err := ch.loadKey(); err != nil {
		return err
	}
	if c, _ := ch.Book.Resolve(ch.Room); c.Name != "" {
		ch.Console.Warnf("warning: this is a room named %q, not your contact; to talk to the contact, use sotto send %s and sotto recv --follow", ch.Room, console.ShellWord(c.Name))
	}
	ctx, interrupt := context.WithCancel(ctx)
	defer interrupt()
	if ch.JSON {
		return ch.RunUntilInterrupted(ctx, ch.join)
	}
	if editor := terminal.Edit(ch.Console.Stdin, ch.Console.RawStdout, interrupt); editor != nil {
		defer editor.Close()
		ch.Console.Stdin, ch.Console.Stdout = editor, editor
		if ch.Console.IsTerminal {
			ch.Console.Stderr = editor
		}
	}
	return ch.RunUntilInterrupted(ctx, ch.join)
}

// join sends the lines of standard input and prints incoming messages, until the input, ctx or the
// client ends.
func (ch *chat) join(ctx context.Context, c *client.Client) error {
	room, err := c.JoinRoom(ctx, ch.Room)
	if err != nil {
		return ch.Explain(ctx, err)
	}
	who := "the relay"
	if ch.key != nil {
		who = "anyone with the key"
	}
	ch.Console.Warnf("in the room %s with %s; %s can read what is said", ch.Room, others(room), who)
	var receiving sync.WaitGroup
	defer receiving.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	received := make(chan error, 1)
	receiving.Go(func() { received <- ch.receive(ctx, room) })
	lines := ch.Console.Lines(ctx)
	for {
		select {
		case err := <-received:
			return err
		case l, more := <-lines:
			if !more || isChatCommand(l.Text, "/quit") {
				return nil
			}
			ch.read++
			if err := ch.handleLine(ctx, room, l); err != nil {
				return err
			}
		}
	}
}

func isChatCommand(line, command string) bool {
	return strings.EqualFold(strings.TrimRightFunc(line, input.IsSpace), command)
}

// others returns the number of other members, in words.
func others(room *client.Room) string {
	switch n := room.Members() - 1; n {
	case 0:
		return "nobody else"
	case 1:
		return "1 other"
	default:
		return fmt.Sprintf("%d others", n)
	}
}

// handleLine sends a line, or runs the command in it. An error ends the chat.
func (ch *chat) handleLine(ctx context.Context, room *client.Room, l console.Line) error {
	text, isCommand := strings.CutPrefix(l.Text, "/")
	switch {
	case l.Err != nil:
		return fmt.Errorf("standard input: %w", l.Err)
	case l.Text == "":
		return nil
	case !input.IsText(l.Text):
		ch.refused.Add(ch.read)
		return nil
	case isChatCommand(l.Text, "/who"):
		ch.Console.Warnf("in the room with %s", others(room))
		return nil
	case !isCommand:
		return ch.send(ctx, room, l.Text)
	case strings.HasPrefix(text, "/"):
		return ch.send(ctx, room, text)
	}
	ch.Console.Warnf("there is no command %s: the commands are /who and /quit, and //text sends /text", l.Text)
	return nil
}

// send sends a text, waiting for a connection if necessary.
func (ch *chat) send(ctx context.Context, room *client.Room, text string) error {
	sealed, err := ch.seal(text)
	if err == nil {
		_, err = room.Send(ctx, sealed)
	}
	var refused *client.RefusedError
	switch {
	case errors.Is(err, client.ErrTooLarge), errors.As(err, &refused):
		ch.Console.Warnf("that line was not sent: %v", err)
	case err != nil:
		return ch.Explain(ctx, err)
	}
	return nil
}

// receive prints the messages of the other members.
func (ch *chat) receive(ctx context.Context, room *client.Room) error {
	for m, err := range room.Messages(ctx) {
		if err != nil {
			return ch.Explain(ctx, err)
		}
		if ch.open(m) != nil {
			ch.Console.Warnf("dropped a message from %s: it is not sealed with this key; all members need the same --key file", ch.Book.ByKey(m.From).Short())
			continue
		}
		if err := ch.print(m); err != nil {
			return err
		}
	}
	return nil
}

func (ch *chat) print(m *client.Publication) error {
	switch {
	case ch.JSON && m.Gap:
		return console.WriteJSON(ch.Console.Stdout, struct {
			Room string `json:"room"`
			Gap  bool   `json:"gap"`
		}{ch.Room, true})
	case ch.JSON:
		return console.WriteJSON(ch.Console.Stdout, struct {
			Room string `json:"room"`
			signedText
		}{ch.Room, newSignedText(m, ch.Book)})
	case m.Gap:
		_, err := fmt.Fprintln(ch.Console.Stdout, "gap: messages may be missing here")
		return err
	}
	_, err := fmt.Fprintf(ch.Console.Stdout, "%s: %s\n", ch.Book.ByKey(m.From).Label(), console.Indented(string(m.Data)))
	return err
}
