package main

import (
	"fmt"
	"io"
	"text/tabwriter"
	"time"

	"github.com/sotto-relay/sotto/inbox"
)

// A report writes the results of an operator's command, for people or as JSON.
type report struct {
	out    io.Writer
	asJSON bool
}

// print writes v as JSON, or in words.
func (r report) print(v any, words string) error {
	if r.asJSON {
		return writeJSON(r.out, v)
	}
	_, err := fmt.Fprintln(r.out, words)
	return err
}

// table writes rows for people, or each of them as JSON.
func table[T any](r report, head string, rows []T, row func(T) (asJSON any, asText string)) error {
	w := tabwriter.NewWriter(r.out, 0, 0, 2, ' ', 0)
	if !r.asJSON {
		fmt.Fprintln(w, head)
	}
	for _, item := range rows {
		asJSON, asText := row(item)
		if !r.asJSON {
			fmt.Fprintln(w, asText)
		} else if err := writeJSON(r.out, asJSON); err != nil {
			return err
		}
	}
	return w.Flush()
}

func (r report) recipients(all []inbox.Recipient) error {
	type row struct {
		To       string    `json:"to"`
		Messages int       `json:"messages"`
		Bytes    int64     `json:"bytes"`
		Oldest   time.Time `json:"oldest"`
	}
	return table(r, "TO\tMESSAGES\tBYTES\tOLDEST", all, func(to inbox.Recipient) (any, string) {
		return row{addressInJSON(to.Address), to.Messages, to.Bytes, to.Oldest.UTC()},
			fmt.Sprintf("%s\t%d\t%d\t%s", showAddress(to.Address), to.Messages, to.Bytes, stamp(to.Oldest))
	})
}

func (r report) messages(all []inbox.Message) error {
	type row struct {
		Number  uint64    `json:"number"`
		From    string    `json:"from"`
		Bytes   int       `json:"bytes"`
		Stored  time.Time `json:"stored"`
		Expires time.Time `json:"expires,omitzero"`
	}
	return table(r, "NUMBER\tFROM\tBYTES\tSTORED\tEXPIRES", all, func(m inbox.Message) (any, string) {
		return row{m.Seq, addressInJSON(m.From), m.Bytes, m.Stored.UTC(), m.Expires.UTC()},
			fmt.Sprintf("%d\t%s\t%d\t%s\t%s", m.Seq, showAddress(m.From), m.Bytes, stamp(m.Stored), expiryStamp(m.Expires))
	})
}

func (r report) deleted(n int) error {
	return r.print(struct {
		Deleted int `json:"deleted"`
	}{n}, fmt.Sprintf("%d messages deleted", n))
}

func stamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }

func expiryStamp(t time.Time) string {
	if t.IsZero() {
		return "never"
	}
	return stamp(t)
}
