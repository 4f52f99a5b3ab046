// Package contact implements sotto contact, which edits the user's contacts, and sotto pair, which
// adds one by a short code.
package contact

import (
	"cmp"
	"context"
	"fmt"
	"text/tabwriter"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
)

// Options holds the arguments of sotto contact.
type Options struct {
	Book    *account.Book
	Contact account.Contact // to add, or only the name to remove
	JSON    bool
}

// A record is the JSON form of a contact.
type record struct {
	Name        string `json:"name"`
	Address     string `json:"address"`
	Fingerprint string `json:"fingerprint"`
	Relay       string `json:"relay,omitempty"`
	Pairing     string `json:"pairing,omitempty"`
}

func newRecord(c account.Contact) record {
	r := record{Name: c.Name, Address: c.Key.String(), Fingerprint: c.Key.Fingerprint()}
	if c.Pairing != nil {
		r.Relay, r.Pairing = c.Pairing.URL(), c.Pairing.String()
	}
	return r
}

// List prints all contacts.
func List(_ context.Context, o *Options) error {
	con := o.Book.Console
	all, err := o.Book.All()
	if err != nil {
		return err
	}
	if len(all) == 0 && !o.JSON {
		con.Warnf("you have no contacts; add one with sotto pair or sotto contact add")
	}
	table := tabwriter.NewWriter(con.Stdout, 0, 0, 2, ' ', 0)
	for _, c := range all {
		if r := newRecord(c); !o.JSON {
			fmt.Fprintf(table, "%s\t%s\t%s\n", r.Name, r.Address, cmp.Or(r.Relay, "-"))
		} else if err := console.WriteJSON(con.Stdout, r); err != nil {
			return err
		}
	}
	return table.Flush()
}

// Add saves a contact.
func Add(ctx context.Context, o *Options) error {
	if err := o.Book.Add(ctx, o.Contact); err != nil {
		return err
	}
	return o.print(newRecord(o.Contact), "%s: added, with the fingerprint %s", o.Contact.Label(), o.Contact.Key.Fingerprint())
}

// Remove deletes a contact.
func Remove(ctx context.Context, o *Options) error {
	if err := o.Book.Remove(ctx, o.Contact.Name); err != nil {
		return err
	}
	return o.print(map[string]string{"name": o.Contact.Name, "status": "removed"}, "%s: removed", o.Contact.Name)
}

// print writes a result as JSON, or else as a line of text.
func (o *Options) print(asJSON any, format string, args ...any) error {
	if o.JSON {
		return console.WriteJSON(o.Book.Console.Stdout, asJSON)
	}
	_, err := fmt.Fprintln(o.Book.Console.Stdout, console.Printable(fmt.Sprintf(format, args...)))
	return err
}
