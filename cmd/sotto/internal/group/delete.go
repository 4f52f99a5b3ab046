package group

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/fileref"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/chat"
	"github.com/sotto-relay/sotto/relay/client/files"
	"github.com/sotto-relay/sotto/relay/client/history"
)

const (
	searchPage    = 200 // entries
	summaryLength = 60  // characters
)

// eachEntry calls visit for the entries of the chat, the latest first, until it returns false.
func (s *session) eachEntry(ctx context.Context, log *history.Log, visit func(*history.Entry) bool) error {
	page, err := log.Latest(ctx, searchPage)
	for ; err == nil; page, err = page.Earlier(ctx, searchPage) {
		s.account.Watchdog.Reset()
		for _, e := range slices.Backward(page.Entries) {
			if e.ID != "" && !visit(e) {
				return nil
			}
		}
		if !page.More {
			return nil
		}
	}
	return err
}

// Posts prints the IDs and the beginnings of the last posts.
func Posts(ctx context.Context, o *Options, last int) error {
	return o.runInChat(ctx, func(ctx context.Context, s *session, log *history.Log) error {
		var posts []postResult
		var authors []string
		err := s.eachEntry(ctx, log, func(e *history.Entry) bool {
			if messages := spoken(e); len(messages) > 0 {
				posts = append(posts, postResult{ID: e.ID, From: e.From, Time: e.Time.Local(), Summary: summary(messages[0])})
				authors = append(authors, who(s.Book, e.From, messages[0].Name))
			}
			return len(posts) < last
		})
		if err != nil {
			return err
		}
		for i, p := range slices.Backward(posts) {
			err = s.print(p, "%s %s %s: %s", p.ID, p.Time.Format(minuteLayout), authors[i], p.Summary)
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
	Time    time.Time        `json:"-"`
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
func (o *Options) runInChat(ctx context.Context, do func(context.Context, *session, *history.Log) error) error {
	s, err := o.newSession()
	if err != nil {
		return err
	}
	s.mayLackState = true
	return s.run(ctx, func(ctx context.Context, s *session) error {
		log, err := s.open(ctx)
		if err != nil {
			return err
		}
		return do(ctx, s, log)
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
	return o.runInChat(ctx, func(ctx context.Context, s *session, log *history.Log) error {
		entries, err := s.findEntries(ctx, log, ids)
		if err != nil {
			return err
		}
		kept := 0
		for _, id := range ids {
			d, err := s.deletePost(ctx, log, id, entries[id])
			if err != nil {
				return err
			}
			kept += d.Kept
			line := id + ": deleted"
			if d.Erased > 0 {
				line += fmt.Sprintf(", files erased: %d", d.Erased)
			}
			err = s.print(d, "%s", line)
			if err != nil {
				return err
			}
		}
		if kept > 0 {
			return fmt.Errorf("%w: files that were not erased: %d", console.ErrIncomplete, kept)
		}
		return nil
	})
}

// findEntries returns the entries that the chat has with some IDs. It fails unless the user may delete them all.
func (s *session) findEntries(ctx context.Context, log *history.Log, ids []string) (map[string]*history.Entry, error) {
	entries := make(map[string]*history.Entry)
	err := s.eachEntry(ctx, log, func(e *history.Entry) bool {
		if slices.Contains(ids, e.ID) {
			entries[e.ID] = e
		}
		return len(entries) < len(ids)
	})
	if err != nil {
		return nil, err
	}
	for id, e := range entries {
		if e.From != s.client.Key() && roleOf(s.group, s.client.Key()) == "member" {
			return nil, fmt.Errorf("only its author, the owner and the admins can delete %s; "+
				"sotto group members %s shows who they are", id, s.name())
		}
	}
	return entries, nil
}

// deletePost erases the files of an entry, and then deletes it. In the other order, an interruption would lose their tokens.
// The entry is nil if the chat does not have it, perhaps because it has been deleted before.
func (s *session) deletePost(ctx context.Context, log *history.Log, id string, e *history.Entry) (deletion, error) {
	d := deletion{ID: id, Status: "deleted"}
	var warnings []string
	for _, file := range attachmentsOf(e) {
		whyKept, err := s.eraseFile(ctx, e.From, file)
		if err != nil {
			return d, err
		}
		if whyKept == "" {
			d.Erased++
		} else {
			d.Kept++
			warnings = append(warnings, fmt.Sprintf("the file %q stays at its relay until it expires, because %s%s",
				file.Name, whyKept, operatorsRemedy(file)))
		}
	}
	err := log.Delete(ctx, id)
	switch {
	case err != nil && d.Erased > 0:
		return d, fmt.Errorf("the file of %s is erased, but the post is not deleted: %s", id, withoutPackage(s.explain(ctx, err)))
	case errors.Is(err, history.ErrNotFound), errors.Is(err, history.ErrInvalidID):
		return d, fmt.Errorf("the group has no post %s; sotto group posts %s shows the IDs", id, s.name())
	case err != nil:
		return d, err
	}
	for _, warning := range warnings {
		s.Console.Warnf("%s", warning)
	}
	s.account.Watchdog.Reset()
	return d, nil
}

// operatorsRemedy says how the relay's operator can erase a file. The reference in it lacks the file's key.
func operatorsRemedy(file *chat.File) string {
	ref, err := fileref.Parse(file.Ref)
	if err != nil {
		return ""
	}
	keyless := fileref.Ref{Relay: ref.Relay, ID: ref.ID, Size: ref.Size, Expires: ref.Expires}
	return "; that relay's operator can run sotto admin files erase " + keyless.Encode()
}

// attachmentsOf returns the files of an entry, which may be nil.
func attachmentsOf(e *history.Entry) (all []*chat.File) {
	if e == nil {
		return nil
	}
	for _, m := range chat.MessagesOf(e) {
		if m.File != nil {
			all = append(all, m.File)
		}
	}
	return all
}

// eraseFile erases a file that author has posted, or says why it never can. An error means that it may work another time.
func (s *session) eraseFile(ctx context.Context, author crypto.PublicKey, file *chat.File) (whyKept string, _ error) {
	ref, err := files.ParseRef(file.Ref)
	if err != nil {
		return "the post's reference to it is damaged", nil
	}
	if ref.Relay() != s.account.Status().RelayKey {
		return "that is not the group's relay", nil
	}
	token, found := chat.FindToken(s.client, author, file)
	if !found {
		return s.whyNoToken(ctx, ref, file), nil
	}
	err = files.Erase(ctx, s.client, token)
	refused, _ := errors.AsType[*client.RefusedError](err)
	switch {
	case errors.Is(err, files.ErrNotFound):
		return "", nil
	case errors.Is(err, files.ErrUnsupported), refused != nil && refused.Code == frame.CodeDenied:
		return "the relay does not erase it: " + withoutPackage(err), nil
	}
	return "", err
}

// whyNoToken says why the user cannot erase a file. It returns "" if the file is gone anyway.
func (s *session) whyNoToken(ctx context.Context, ref files.Ref, file *chat.File) string {
	f, err := files.Open(ctx, s.client, ref)
	if err == nil {
		_ = f.Close()
	}
	switch {
	case errors.Is(err, files.ErrNotFound):
		return ""
	case file.Erase == "":
		return "the program that posted it has left no way to erase it"
	}
	return "only its uploader, and those who were admins when it was posted, can erase it"
}
