package manage

import (
	"fmt"
	"io"
	"text/tabwriter"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay"
)

// A Report writes the results of an operator's command, as text or as JSON.
type Report struct {
	Out  io.Writer
	JSON bool
	Book *account.Book
}

// nameOf returns the name of the operator's contact with this address, or "".
func (r Report) nameOf(a inbox.Address) string {
	if a.Realm != relay.RealmBrep && a.Realm != relay.RealmMailbox || len(a.Name) != len(crypto.PublicKey{}) {
		return ""
	}
	return r.Book.ByKey(crypto.PublicKey([]byte(a.Name))).Name
}

// nameCell returns what ends the row of a contact, so that the other columns keep their places.
func nameCell(name string) string {
	if name == "" {
		return ""
	}
	return "\t(" + name + ")"
}

// print writes v as JSON, or else the text in words.
func (r Report) print(v any, words string) error {
	if r.JSON {
		return console.WriteJSON(r.Out, v)
	}
	_, err := fmt.Fprintln(r.Out, words)
	return err
}

// table writes rows as a table, or each as a line of JSON.
func table[T any](r Report, head string, rows []T, row func(T) (asJSON any, asText string)) error {
	w := tabwriter.NewWriter(r.Out, 0, 0, 2, ' ', 0)
	if !r.JSON {
		fmt.Fprintln(w, head)
	}
	for _, item := range rows {
		asJSON, asText := row(item)
		if !r.JSON {
			fmt.Fprintln(w, asText)
		} else if err := console.WriteJSON(r.Out, asJSON); err != nil {
			return err
		}
	}
	return w.Flush()
}

func (r Report) recipients(all []inbox.Recipient) error {
	type row struct {
		To       string    `json:"to"`
		Messages int       `json:"messages"`
		Bytes    int64     `json:"bytes"`
		Oldest   time.Time `json:"oldest"`
		Dead     int       `json:"dead,omitempty"`
		Contact  string    `json:"contact,omitempty"`
	}
	return table(r, "TO\tMESSAGES\tBYTES\tOLDEST", all, func(to inbox.Recipient) (any, string) {
		name := r.nameOf(to.Address)
		text := fmt.Sprintf("%s\t%d\t%d\t%s", showAddress(to.Address), to.Messages, to.Bytes, stamp(to.Oldest))
		if to.Dead > 0 {
			text += fmt.Sprintf("\t%d dead", to.Dead)
		}
		return row{addressInJSON(to.Address), to.Messages, to.Bytes, to.Oldest.UTC(), to.Dead, name}, text + nameCell(name)
	})
}

func (r Report) messages(all []inbox.Message) error {
	type row struct {
		Number  uint64    `json:"number"`
		From    string    `json:"from"`
		Bytes   int       `json:"bytes"`
		Stored  time.Time `json:"stored"`
		Expires time.Time `json:"expires,omitzero"`
		Dead    bool      `json:"dead,omitempty"`
		Contact string    `json:"contact,omitempty"`
	}
	return table(r, "NUMBER\tFROM\tBYTES\tSTORED\tEXPIRES", all, func(m inbox.Message) (any, string) {
		name := r.nameOf(m.From)
		text := fmt.Sprintf("%d\t%s\t%d\t%s\t%s", m.Seq, showAddress(m.From), m.Bytes, stamp(m.Stored), expiryStamp(m.Expires))
		if m.Dead {
			text += "\tdead"
		}
		return row{m.Seq, addressInJSON(m.From), m.Bytes, m.Stored.UTC(), m.Expires.UTC(), m.Dead, name}, text + nameCell(name)
	})
}

func (r Report) deleted(n int, what string) error {
	return r.print(struct {
		Deleted int `json:"deleted"`
	}{n}, fmt.Sprintf("%d %s deleted", n, what))
}

func stamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }

func expiryStamp(t time.Time) string {
	if t.IsZero() {
		return "never"
	}
	return stamp(t)
}
