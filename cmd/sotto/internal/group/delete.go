package group

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/fileref"
	"github.com/sotto-relay/sotto/relay/client/chat"
	"github.com/sotto-relay/sotto/relay/client/history"
)

const summaryLength = 60 // characters

// Posts prints the IDs and the beginnings of the last posts.
func Posts(ctx context.Context, o *Options, last int) error {
	return o.runInChat(ctx, func(ctx context.Context, s *session) error {
		page, err := s.chat.Latest(ctx, last)
		if err != nil {
			return err
		}
		for _, u := range page.Updates {
			if len(u.Messages) == 0 {
				continue
			}
			p := postResult{ID: u.ID, From: u.From, Summary: summary(u.Messages[0])}
			err = s.print(p, "%s %s %s: %s", u.ID, u.Time.Local().Format(minuteLayout), who(s.Book, u.From, u.Name), p.Summary)
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// A postResult is the JSON form of a post. It leaves out the time, which its author may have made invalid.
type postResult struct {
	ID      string           `json:"id"`
	From    crypto.PublicKey `json:"from"`
	Summary string           `json:"summary"`
}

func summary(m chat.Message) string {
	text := m.Text
	if text == "" {
		text = "[File: " + m.File.Name + "]"
	}
	runes := []rune(strings.Join(strings.Fields(text), " "))
	if len(runes) > summaryLength {
		return string(runes[:summaryLength]) + "…"
	}
	return string(runes)
}

// runInChat calls do in a new session that needs only the chat, and so also works without a state directory.
func (o *Options) runInChat(ctx context.Context, do task) error {
	s, err := o.newSession()
	if err != nil {
		return err
	}
	s.mayLackState = true
	return s.run(ctx, func(ctx context.Context, s *session) error {
		err := s.open(ctx)
		if hasMoved(err) && o.IsForOneRelay {
			s.Console.Warnf("the group has left this relay, which has only its earlier posts")
			return s.visit(ctx, s.here(), s.Timeout, do)
		}
		if err != nil {
			return err
		}
		return do(ctx, s)
	})
}

// A deletion is the JSON form of a deleted post.
type deletion struct {
	ID     string `json:"id"`
	Status string `json:"status"`
	Erased int    `json:"files_erased"`
	Kept   int    `json:"files_kept"`
}

// Delete deletes posts for all members, and erases their files. The error is console.ErrIncomplete if a file stays.
func Delete(ctx context.Context, o *Options, ids []string) error {
	return o.runInChat(ctx, func(ctx context.Context, s *session) error {
		deleted, err := s.chat.DeleteByID(ctx, ids...)
		kept := 0
		for _, d := range deleted {
			kept += len(d.Kept)
			printErr := s.printDeletion(d)
			if printErr != nil {
				return printErr
			}
		}
		switch {
		case errors.Is(err, history.ErrNotFound):
			return fmt.Errorf("%s; sotto group posts %s shows the IDs; for a post from before a move, "+
				"give both commands the former relay with --relay", withoutPackage(err), s.name())
		case err == nil && kept > 0:
			return fmt.Errorf("%w: files that were not erased: %d", console.ErrIncomplete, kept)
		}
		return err
	})
}

func (s *session) printDeletion(d chat.Deletion) error {
	for _, k := range d.Kept {
		s.Console.Warnf("the file %q stays at its relay, because %s%s",
			k.File.Name, withoutPackage(k.Reason), operatorsRemedy(k.File))
	}
	line := d.ID + ": deleted"
	if d.Erased > 0 {
		line += fmt.Sprintf(", files erased: %d", d.Erased)
	}
	return s.print(deletion{ID: d.ID, Status: "deleted", Erased: d.Erased, Kept: len(d.Kept)}, "%s", line)
}

// operatorsRemedy says how the relay's operator can erase a file. The reference in it lacks the file's key.
func operatorsRemedy(file chat.File) string {
	ref, err := fileref.Parse(file.Ref)
	if err != nil {
		return ""
	}
	keyless := fileref.Ref{Relay: ref.Relay, ID: ref.ID, Size: ref.Size, Expires: ref.Expires}
	return "; that relay's operator can run sotto admin files erase " + keyless.Encode()
}
