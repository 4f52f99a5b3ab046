package group

import (
	"context"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/chat"
	"github.com/sotto-relay/sotto/relay/client/history"
)

// namesWindow is the number of latest entries in which names and the title are looked for.
const namesWindow = 200

func (s *session) encode(text string, file *chat.File) []byte {
	return chat.Message{Name: s.record.As, Title: s.record.Title, Text: text, File: file}.Encode()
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
		for _, m := range chat.MessagesOf(e) {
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
	log, err := history.Open(ctx, g, chat.LogName, nil)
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
		for _, m := range chat.MessagesOf(e) {
			if e.From == user && m.Name != "" && m.IsIntroduction() {
				n.as = m.Name
			}
		}
	}
	return n, nil
}
