package group

import (
	"bytes"
	"context"
	"encoding/json"
	"strings"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/history"
)

// This file implements spec chat.md.

const (
	chatLog     = "chat"
	maxItem     = 32 << 10
	maxItems    = 100 // of an entry
	namesWindow = 200 // the latest entries, in which names and the title are looked for
)

// A message is an item of the chat. One without a text only introduces its writer.
type message struct {
	Name  string      `json:"name"`
	Title string      `json:"title"`
	Text  string      `json:"text,omitempty"`
	File  *attachment `json:"file,omitempty"`
}

type attachment struct {
	Ref  string `json:"ref"`
	Name string `json:"name"`
	Size int64  `json:"size"`
	Type string `json:"type"`

	Erase string `json:"erase,omitempty"` // see erase.go; parseMessage leaves it out
}

// parseMessage decodes an item. Unlike a struct, a map keeps the case of the keys, and the fields beside an invalid one.
func parseMessage(item []byte) (m message) {
	item = item[:min(len(item), maxItem)]
	var fields map[string]any
	_ = json.Unmarshal(item, &fields) // it is plain text then
	name, ok := fields["name"].(string)
	if !ok {
		return message{Text: string(item)}
	}
	text := func(of map[string]any, key string) string { s, _ := of[key].(string); return s }
	m = message{Name: name, Title: text(fields, "title"), Text: text(fields, "text")}
	if file, _ := fields["file"].(map[string]any); text(file, "ref") != "" {
		m.File = &attachment{Ref: text(file, "ref"), Name: text(file, "name"), Type: text(file, "type")}
	}
	return m
}

func messagesOf(e *history.Entry) (all []message) {
	for _, item := range e.Items[:min(len(e.Items), maxItems)] {
		all = append(all, parseMessage(item))
	}
	return all
}

func (s *session) encode(text string, file *attachment) []byte {
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)                                         // or each angle bracket would take six bytes
	_ = encoder.Encode(message{s.record.As, s.record.Title, text, file}) // it cannot fail
	return bytes.TrimSuffix(b.Bytes(), []byte("\n"))
}

// placeholder returns the text of a message that has only a file.
func placeholder(name string) string { return "[File: " + name + "]" }

// caption returns the text of a message with a file, unless that is a placeholder.
func (m message) caption() string {
	if strings.HasPrefix(m.Text, "[File: ") && strings.HasSuffix(m.Text, "]") {
		return ""
	}
	return m.Text
}

// introduce tells the members the user's name and the group's title.
func (s *session) introduce(ctx context.Context, log *history.Log) error {
	p, err := log.PostQuiet(ctx, s.encode("", nil))
	if err != nil {
		return err
	}
	return p.Wait(ctx)
}

// namesOf returns what the writers on a page call themselves, and the title, for which the owner's word counts most.
func namesOf(page *history.Page, owner crypto.PublicKey) (names map[crypto.PublicKey]string, title string) {
	names = make(map[crypto.PublicKey]string)
	for _, e := range page.Entries {
		for _, m := range messagesOf(e) {
			if m.Name != "" {
				names[e.From] = m.Name
			}
			if m.Title != "" && len(m.Title) <= 255 && (title == "" || e.From == owner) {
				title = m.Title
			}
		}
	}
	return names, title
}

// namesIn returns a group's title, and the name with which the user has last introduced itself there. The names on its
// other posts may be those of jobs.
func namesIn(ctx context.Context, g *client.Group, user crypto.PublicKey) (naming, error) {
	log, err := history.Open(ctx, g, chatLog, nil)
	if err != nil {
		return naming{}, err
	}
	page, err := log.Latest(ctx, namesWindow)
	if err != nil {
		return naming{}, err
	}
	var n naming
	_, n.title = namesOf(page, g.Owner())
	for _, e := range page.Entries {
		for _, m := range messagesOf(e) {
			if e.From == user && m.Name != "" && m.Text == "" && m.File == nil {
				n.as = m.Name
			}
		}
	}
	return n, nil
}
