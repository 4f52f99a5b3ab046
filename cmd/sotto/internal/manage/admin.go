// Package manage implements the operator's commands: admin for a running relay, inbox for the store
// of a stopped one, and cluster. It owns the notation in which they print and read addresses.
package manage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/internal/adminsocket"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/admin"
)

// Admin holds the arguments of sotto admin. Each subcommand is a method, to be passed to Run.
type Admin struct {
	Report
	Console *console.Console
	Relay   adminsocket.Client
	Timeout time.Duration
	Arg     *string // WHO, TO, ID or DIR; nil if there is none
	Max     int     // rows of a list

	Dialect, Subject  string        // of sessions
	For               *string       // of ban; nil for a permanent one
	Before            *string       // of guests move, and of erasing by age
	DryRun            bool          // of erasing by age
	To                *string       // of guests move
	DiscardUnreadable bool          // of bans
	By                string        // of logs list
	Since             *string       // of files and records; nil for all
	Interval          time.Duration // of top
	Count             int           // of top
	Keep              *int          // of backup; nil for a single one
}

// A UsageError is an error of a subcommand that is due to its arguments.
type UsageError struct{ error }

// Run calls a subcommand, and explains its error. Timeout applies to all of it unless longRunning is set.
func (a *Admin) Run(ctx context.Context, subcommand func(*Admin, context.Context) error, longRunning bool) error {
	limited, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	if longRunning {
		limited = ctx
	}
	switch err := subcommand(a, limited); {
	case err == nil, errors.As(err, new(UsageError)):
		return err
	case ctx.Err() != nil:
		return console.ErrInterrupted
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("the relay at %s has not answered in %v, and may still act; check its log, or raise --timeout", a.Relay.Socket, a.Timeout)
	default:
		return err
	}
}

// target returns the argument WHO, which is zero if there is none.
func (a *Admin) target(ctx context.Context) (t admin.Target, err error) {
	if a.Arg == nil {
		return t, nil
	}
	text := *a.Arg
	if input.Word(text) == "token:-" {
		if text, err = a.Console.ReadStdin(ctx); err != nil {
			return t, err
		}
		text = "token:" + text
	}
	t, err = parseTarget(text)
	if _, notName := account.ParseName(text); notName == nil && !t.Network.IsValid() && t.Session.Conn == 0 {
		switch c, bookErr := a.Book.Resolve(text); {
		case bookErr == nil:
			a.Console.Warnf("WHO is your contact %s; write json:NAME if you mean a json name", c.Label())
			return admin.Target{Address: relay.KeyAddress(c.Key)}, nil
		case !errors.Is(bookErr, account.ErrNoContact):
			err = bookErr
		}
	} else if err != nil && prefixedName.MatchString(text) {
		t.Address, err = ParseRecipient(text, a.Book)
	}
	if err != nil {
		return t, UsageError{fmt.Errorf("WHO: %w", err)}
	}
	return t, nil
}

// checkUnambiguous refuses a WHO without a prefix that was read as the address who, but may be meant as
// a subject or a token. On a private relay, a ban of a json name needs the prefix or a session.
func (a *Admin) checkUnambiguous(ctx context.Context, who admin.Target, isBan bool) error {
	text := *a.Arg
	if who.Address.Name == "" || prefixedName.MatchString(text) {
		return nil
	}
	list, err := a.Relay.Sessions(ctx, admin.SessionQuery{Subject: text, Max: 1})
	ambiguous := list.Total > 0
	if err == nil && !ambiguous && list.Private && who.Address.Realm == relay.RealmJSON && isBan {
		list, err = a.Relay.Sessions(ctx, admin.SessionQuery{Target: who, Max: 1})
		ambiguous = list.Total == 0
	}
	if err == nil && ambiguous {
		return UsageError{errors.New("WHO is ambiguous on this private relay; write brep:KEY for a key, " + strings.TrimPrefix(prefixAdvice, "write "))}
	}
	return err
}

func (a *Admin) recipient() (relay.Address, error) {
	to, err := ParseRecipient(*a.Arg, a.Book)
	if err != nil {
		return to, UsageError{fmt.Errorf("TO: %w", err)}
	}
	return to, nil
}

// Sessions lists the connections.
func (a *Admin) Sessions(ctx context.Context) error {
	who, err := a.target(ctx)
	if err != nil {
		return err
	}
	query := admin.SessionQuery{Target: who, Dialect: input.Word(a.Dialect), Subject: a.Subject, Max: a.Max}
	list, err := a.Relay.Sessions(ctx, query)
	if err != nil {
		return err
	}
	type row struct {
		ID      string    `json:"id"`
		Dialect string    `json:"dialect"`
		Address string    `json:"address,omitempty"`
		Remote  string    `json:"remote"`
		Opened  time.Time `json:"opened"`
		Age     int64     `json:"age_seconds"`
		Waiting int       `json:"waiting_bytes"`
		Subject string    `json:"subject,omitempty"`
		TokenID string    `json:"token_id,omitempty"`
		Contact string    `json:"contact,omitempty"`
	}
	err = table(a.Report, "ID\tDIALECT\tREMOTE\tAGE\tWAITING\tADDRESS\tSUBJECT", list.Sessions, func(s admin.Session) (any, string) {
		id, age := showTarget(admin.Target{Session: s.ID}, nil), max(time.Since(s.Opened), 0).Truncate(time.Second)
		r, address := row{id, s.Dialect, "", s.Remote, s.Opened.UTC(), int64(age.Seconds()), s.Waiting, s.Subject, s.TokenID, a.nameOf(s.Address)}, "-"
		if s.Address.Name != "" {
			r.Address, address = addressInJSON(s.Address), showAddress(s.Address)
		}
		return r, fmt.Sprintf("%s\t%s\t%s\t%v\t%d\t%s\t%s", id, cell(s.Dialect), cell(s.Remote), age, s.Waiting, address, cell(s.Subject)) + nameCell(r.Contact)
	})
	a.noteOmitted(len(list.Sessions), list.Total)
	return cmp.Or(err, silenceError(list.Silent, "their sessions are not listed"))
}

// cell returns text as one column of a table.
func cell(text string) string {
	if isPlainWord(text) {
		return cmp.Or(text, "-")
	}
	return strconv.Quote(text)
}

func (a *Admin) noteOmitted(listed, total int) {
	if listed < total {
		a.Console.Warnf("warning: only %d of %d are listed; see --max", listed, total)
	}
}

// silenceError returns nil unless some nodes of a cluster did not answer.
func silenceError(nodes []cluster.NodeID, consequence string) error {
	if len(nodes) == 0 {
		return nil
	}
	return fmt.Errorf("no answer from the nodes %v, so %s; see sotto cluster status, and try again", nodes, consequence)
}

// Kick ends sessions.
func (a *Admin) Kick(ctx context.Context) error {
	who, err := a.target(ctx)
	if err != nil {
		return err
	}
	if err := a.checkUnambiguous(ctx, who, false); err != nil {
		return err
	}
	kicked, err := a.Relay.Kick(ctx, who)
	if err != nil {
		return err
	}
	err = a.print(struct {
		Target string           `json:"target"`
		Ended  int              `json:"ended"`
		Silent []cluster.NodeID `json:"silent_nodes,omitempty"`
	}{showTarget(who, addressInJSON), kicked.Sessions, kicked.Silent}, showTarget(who, showAddress)+": "+sessionsEnded(kicked.Sessions))
	return cmp.Or(err, silenceError(kicked.Silent, "sessions there may still be open"))
}

func sessionsEnded(n int) string {
	if n == 1 {
		return "1 session ended"
	}
	return fmt.Sprintf("%d sessions ended", n)
}

// A banRow is a ban in JSON.
type banRow struct {
	Target  string    `json:"target"`
	Since   time.Time `json:"since"`
	Until   time.Time `json:"until,omitzero"`
	Contact string    `json:"contact,omitempty"`
}

// describeBan returns a ban for JSON, and its target for a terminal.
func describeBan(b relay.Ban) (banRow, string) {
	who := admin.Target{Address: b.Address, Network: b.Source, Subject: b.Subject, TokenID: b.TokenID}
	return banRow{Target: showTarget(who, addressInJSON), Since: b.Since.UTC(), Until: b.Until.UTC()}, showTarget(who, showAddress)
}

// Ban ends sessions and refuses new ones.
func (a *Admin) Ban(ctx context.Context) error {
	who, err := a.target(ctx)
	if err != nil {
		return err
	}
	var d time.Duration
	if a.For != nil { // an empty or zero value must not ban for ever
		if d, err = input.Duration(*a.For); err != nil || d <= 0 {
			return UsageError{fmt.Errorf("--for: %w", cmp.Or(err, errors.New("the duration must be greater than 0")))}
		}
	}
	if strings.HasPrefix(who.Subject, "token on line ") {
		return UsageError{errors.New("that line may hold another token later; ban token:TOKEN, or token-id:ID from sotto admin sessions --json")}
	}
	if err := a.checkUnambiguous(ctx, who, true); err != nil {
		return err
	}
	endedBefore := a.countEndedGuests(ctx)
	result, err := a.Relay.Ban(ctx, who, d)
	if err != nil {
		return err
	}
	defer a.warnOfEndedGuests(ctx, endedBefore)
	if result.Kicked.Sessions == 0 && (who.Subject != "" || who.TokenID != "") {
		a.Console.Warnf("no session had exactly that subject or token; if one should have, compare it with sotto admin sessions --json")
	}
	row, target := describeBan(result.Ban)
	until := "sotto admin unban"
	if d > 0 {
		until = stamp(row.Until)
	}
	err = a.print(struct {
		banRow
		Ended  int              `json:"ended"`
		Silent []cluster.NodeID `json:"silent_nodes,omitempty"`
	}{row, result.Kicked.Sessions, result.Kicked.Silent}, fmt.Sprintf("%s: banned until %s; %s", target, until, sessionsEnded(result.Kicked.Sessions)))
	return cmp.Or(err, silenceError(result.Kicked.Silent, "the ban is recorded but sessions there may still be open"))
}

// Unban lifts a ban.
func (a *Admin) Unban(ctx context.Context) error {
	who, err := a.target(ctx)
	if err != nil {
		return err
	}
	lifted, err := a.Relay.Unban(ctx, who)
	if err != nil {
		return err
	}
	words := "the ban is lifted"
	if !lifted {
		words = "was not banned; see sotto admin bans"
	}
	return a.print(struct {
		Target string `json:"target"`
		Lifted bool   `json:"lifted"`
	}{showTarget(who, addressInJSON), lifted}, showTarget(who, showAddress)+": "+words)
}

// Bans lists the bans.
func (a *Admin) Bans(ctx context.Context) error {
	if a.DiscardUnreadable {
		discarded, err := a.Relay.DiscardUnreadableBans(ctx)
		if err != nil {
			return err
		}
		a.Console.Warnf("unreadable bans deleted: %d; the relay's log has their keys", discarded)
	}
	bans, err := a.Relay.Bans(ctx)
	if err != nil {
		return err
	}
	return table(a.Report, "WHO\tSINCE\tEXPIRES", bans, func(b relay.Ban) (any, string) {
		row, target := describeBan(b)
		row.Contact = a.nameOf(b.Address)
		return row, fmt.Sprintf("%s\t%s\t%s", target, stamp(b.Since), expiryStamp(b.Until)) + nameCell(row.Contact)
	})
}

// ListInboxes lists the inboxes, or the messages of one.
func (a *Admin) ListInboxes(ctx context.Context) error {
	if a.Arg != nil {
		return a.listMessages(ctx)
	}
	list, err := a.Relay.Inboxes(ctx, a.Max)
	if err != nil {
		return err
	}
	defer a.noteOmitted(len(list.Inboxes), list.Total)
	return a.recipients(list.Inboxes)
}

func (a *Admin) listMessages(ctx context.Context) error {
	to, err := a.recipient()
	if err != nil {
		return err
	}
	all, err := a.Relay.Messages(ctx, to)
	if err != nil {
		return err
	}
	n := min(len(all), cmp.Or(a.Max, admin.DefaultMax))
	defer a.noteOmitted(n, len(all))
	return a.messages(all[:n])
}

// Purge deletes the messages of a recipient.
func (a *Admin) Purge(ctx context.Context) error {
	if a.erasesByAge() {
		return a.eraseByAge(ctx, "messages", a.Relay.PurgeOld)
	}
	to, err := a.recipient()
	if err != nil {
		return err
	}
	deleted, err := a.Relay.Purge(ctx, to)
	if err != nil {
		return err
	}
	return a.deleted(deleted, "messages")
}
