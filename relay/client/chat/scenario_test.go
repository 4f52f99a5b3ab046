package chat_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/chat"
	"github.com/sotto-relay/sotto/relay/client/files"
	"github.com/sotto-relay/sotto/relay/client/history"
	"github.com/sotto-relay/sotto/relay/node"
)

// TestScenarios runs the scenarios that the TypeScript SDK is tested with too. Each begins at a relay that keeps 20 entries
// of a log, with a new group of ann, who owns it, bob and cat. Each of them has a lazy chat without a name.
func TestScenarios(t *testing.T) {
	data, err := os.ReadFile("testdata/scenarios.json")
	require.NoError(t, err)
	var file struct {
		Scenarios []struct {
			Rule  string
			Steps []step
		}
	}
	require.NoError(t, json.Unmarshal(data, &file))
	require.NotEmpty(t, file.Scenarios)
	for _, scenario := range file.Scenarios {
		t.Run(scenario.Rule, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				team := newTeam(t, node.Config{})
				for i, s := range scenario.Steps {
					for range max(s.Times, 1) {
						got, err := team.run(ctx, s)
						require.Equal(t, s.Fails, err != nil, "step %d, %s: %v", i+1, s.Do, err)
						require.Equal(t, s.Want, got, "step %d, %s", i+1, s.Do)
					}
				}
			})
		})
	}
}

// A step is an action of one member, with its expected outcome. See team.run for the arguments that each takes.
type step struct {
	By, Do string
	Times  int // how often it is done, if more than once
	Want   []string
	Fails  bool

	Name, Title, Text, Whom string
	Label                   string // names an entry for later steps
	Lazy, Remembers         bool
	Tokenless, Copied       bool // Tokenless posts the files without a token; Copied first posts such a copy of each
	Items, Files            []string
	Count                   int
}

type member struct {
	client *client.Client
	group  *client.Group
	log    *history.Log
	chat   *chat.Chat
	cursor history.Cursor // after the last message that it has read
	page   *chat.Page     // the last that it has fetched
}

type team struct {
	members map[string]*member
	ids     map[string]string // by label
	refs    map[string]string // by the file's name
}

func newTeam(t *testing.T, config node.Config) *team {
	ctx := t.Context()
	config.Identity = newIdentity()
	config.Logger = slog.New(slog.DiscardHandler)
	config.Limits.LogEntries = 20
	relay, err := node.New(config)
	require.NoError(t, err)
	t.Cleanup(func() { _ = relay.Close() })
	team := &team{members: map[string]*member{}, ids: map[string]string{}, refs: map[string]string{}}
	var group *client.Group
	for _, name := range []string{"ann", "bob", "cat"} {
		m := &member{client: connect(ctx, relay)}
		t.Cleanup(func() { _ = m.client.Close() })
		if group == nil {
			group, err = m.client.NewGroup(ctx)
		} else {
			err = group.Add(ctx, m.client.Key())
		}
		require.NoError(t, err)
		m.group = m.client.Group(group.Owner(), group.ID())
		m.log, err = history.Open(ctx, m.group, chat.LogName, nil)
		require.NoError(t, err)
		m.chat, err = chat.Open(ctx, m.client, m.group, &chat.Options{Lazy: true})
		require.NoError(t, err)
		team.members[name] = m
	}
	return team
}

func (team *team) run(ctx context.Context, s step) (got []string, err error) {
	m := team.members[s.By]
	switch s.Do {
	case "open":
		options := &chat.Options{Name: s.Name, Title: s.Title, Lazy: s.Lazy}
		if s.Remembers {
			options.KnownTitle = m.chat.Title()
		}
		m.chat, err = chat.Open(ctx, m.client, m.group, options)
	case "post":
		var posted chat.Message
		posted, err = m.chat.Post(ctx, s.Text)
		team.ids[s.Label] = posted.ID
	case "append": // one entry, as another program may write it
		_, err = m.append(ctx, slices.Repeat(s.Items, max(s.Count, 1)))
	case "overflow": // an item that is valid only if it is cut after Count bytes
		_, err = m.append(ctx, []string{fmt.Sprintf("%*sx", s.Count, s.Items[0])})
	case "attach":
		err = team.attach(ctx, m, s)
	case "rename":
		err = m.chat.Rename(ctx, s.Text)
	case "remove":
		err = m.group.Remove(ctx, team.members[s.Whom].client.Key())
	case "admin": // the only one
		err = m.group.SetAdmins(ctx, team.members[s.Whom].client.Key())
	case "delete":
		return m.delete(ctx, team.ids[s.Label])
	case "erase":
		kept, err := m.chat.Erase(ctx)
		return namesOf(kept), err
	case "title":
		if m.chat.Title().Text != s.Text {
			err = fmt.Errorf("the title is %q", m.chat.Title().Text)
		}
	case "read":
		return m.read(ctx, len(s.Want))
	case "updates":
		return team.updates(ctx, m)
	case "latest":
		return m.takePage(m.chat.Latest(ctx, s.Count))
	case "earlier":
		return m.takePage(m.page.Earlier(ctx, s.Count))
	case "items":
		return m.items(ctx)
	case "stored":
		return team.storedFiles(ctx, m)
	default:
		panic("unknown action " + s.Do)
	}
	return nil, err
}

// attach posts one entry that has a message for each file.
func (team *team) attach(ctx context.Context, m *member, s step) (err error) {
	var items []string
	for _, name := range s.Files {
		file, err := m.chat.Upload(ctx, strings.NewReader("content"), &files.Options{Name: name})
		if err != nil {
			return err
		}
		team.refs[name] = file.Ref
		if s.Tokenless || s.Copied {
			bare := *file
			bare.Erase = ""
			items = append(items, string(chat.Message{File: &bare}.Encode()))
		}
		if !s.Tokenless {
			items = append(items, string(chat.Message{Text: s.Text, File: file}.Encode()))
		}
	}
	team.ids[s.Label], err = m.append(ctx, items)
	return err
}

// storedFiles returns the names of the files that the relay still has, in alphabetical order.
func (team *team) storedFiles(ctx context.Context, m *member) (names []string, _ error) {
	for _, name := range slices.Sorted(maps.Keys(team.refs)) {
		ref, err := files.ParseRef(team.refs[name])
		if err != nil {
			return nil, err
		}
		file, err := files.Open(ctx, m.client, ref)
		if err == nil {
			names = append(names, name)
			err = file.Close()
		}
		if err != nil && !errors.Is(err, files.ErrNotFound) {
			return nil, err
		}
	}
	return names, nil
}

// updates describes the whole chat, including introductions and deletions.
func (team *team) updates(ctx context.Context, m *member) (got []string, _ error) {
	for u, err := range m.chat.Updates(ctx, history.Cursor{}) {
		for label, id := range team.ids {
			if id == u.Deleted {
				got = append(got, "(deleted "+label+")")
			}
		}
		if len(u.Messages) == 0 && u.Name != "" {
			got = append(got, "("+u.Name+")")
		}
		for _, message := range u.Messages {
			got = append(got, describe(message))
		}
		if err != nil || u.CaughtUp {
			return got, err
		}
	}
	return got, nil
}

func (m *member) append(ctx context.Context, texts []string) (id string, _ error) {
	var items [][]byte
	for _, text := range texts {
		items = append(items, []byte(text))
	}
	pending, err := m.log.Post(ctx, items...)
	if err != nil {
		return "", err
	}
	return pending.ID, pending.Wait(ctx)
}

// delete returns the names of the files that were not erased.
func (m *member) delete(ctx context.Context, id string) (kept []string, _ error) {
	deleted, err := m.chat.DeleteByID(ctx, id)
	if err != nil {
		return nil, err
	}
	return namesOf(deleted[0].Kept), nil
}

func namesOf(kept []chat.KeptFile) (names []string) {
	for _, k := range kept {
		names = append(names, k.File.Name)
	}
	return names
}

// read describes the member's next n messages.
func (m *member) read(ctx context.Context, n int) (got []string, _ error) {
	for message, err := range m.chat.Read(ctx, m.cursor) {
		got = append(got, describe(message))
		m.cursor = message.Cursor
		if err != nil || len(got) == n {
			return got, err
		}
	}
	return got, nil
}

// takePage describes a page. Of over 10 messages, it gives only the number and the first.
func (m *member) takePage(page *chat.Page, err error) (got []string, _ error) {
	if err != nil {
		return nil, err
	}
	m.page = page
	for _, message := range page.Messages() {
		got = append(got, describe(message))
	}
	if len(got) > 10 {
		got = []string{fmt.Sprintf("%d × %s", len(got), got[0])}
	}
	if page.More {
		got = append(got, "(more)")
	}
	return got, nil
}

// items returns the first item of each entry, as it was written.
func (m *member) items(ctx context.Context) (got []string, _ error) {
	page, err := m.log.Latest(ctx, 20)
	if err != nil {
		return nil, err
	}
	for _, e := range page.Entries {
		got = append(got, string(e.Items[0]))
	}
	return got, nil
}

func describe(m chat.Message) string {
	text := m.Text
	if m.File != nil {
		text += "<" + m.File.Name + ">"
	}
	if m.Former {
		text = "(former) " + text
	}
	if m.Gap {
		text = "(gap) " + text
	}
	return text
}
