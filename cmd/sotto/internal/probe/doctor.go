package probe

import (
	"context"
	"fmt"
	"net/url"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
)

// DoctorOptions holds the arguments of sotto doctor.
type DoctorOptions struct {
	*account.Remote
	Console     *console.Console
	RelayKey    *crypto.PublicKey // may be nil
	KnownRelays string            // a file; empty for the default
	Backups     string            // a directory; empty for the default
	Timeout     time.Duration     // Timeout applies to each check.
	JSON        bool
}

// Doctor checks a relay step by step, and prints a Finding for each check.
func Doctor(ctx context.Context, o *DoctorOptions) error { return (&doctor{DoctorOptions: o}).run(ctx) }

type doctor struct {
	*DoctorOptions
	findings, failures int
	outputErr          error

	// Earlier checks set these for later ones.
	proxy             *url.URL // nil if connections are direct
	sender, recipient *Client
	capabilities      *frame.Capabilities // nil if they are unknown
	cannotSend        bool                // the token does not allow our temporary keys as recipients
}

// A Finding is the result of a check.
type Finding struct {
	Check  string `json:"check"`
	Status string `json:"status"` // ok, warn or FAIL
	Text   string `json:"text"`
	Advice string `json:"advice,omitempty"` // what to do
}

func (d *doctor) report(f Finding) {
	f.Text = console.MaskTokens(f.Text, d.Secrets()) // a proxy may repeat the request in its answer
	d.findings++
	if f.Status == statusFail {
		d.failures++
	}
	if d.outputErr != nil {
		return
	}
	if d.JSON {
		d.outputErr = console.WriteJSON(d.Console.Stdout, f)
		return
	}
	text := f.Text
	if f.Advice != "" {
		text += ": " + f.Advice
	}
	_, d.outputErr = fmt.Fprintf(d.Console.Stdout, "%-4s  %-9s  %s\n", f.Status, f.Check, console.Printable(text))
}

const (
	statusOK   = "ok"
	statusWarn = "warn"
	statusFail = "FAIL"
)

// A check is one step of the doctor.
type check struct {
	name string
	run  func(*doctor, context.Context) (status, text, advice string)
	stop bool // skip the later checks if this one fails
	skip func(*doctor) bool
}

func (d *doctor) checks() []check {
	notTLS := func(d *doctor) bool { return !d.IsTLS() }
	notWeb := func(d *doctor) bool { return !d.IsWeb() }
	cannotSend := func(d *doctor) bool { return d.cannotSend }
	return []check{
		{name: "name", run: (*doctor).checkName, stop: true},
		{name: "connect", run: (*doctor).checkConnect, stop: true},
		{name: "tls", run: (*doctor).checkTLS, stop: true},
		{name: "expiry", run: (*doctor).checkExpiry, skip: notTLS},
		{name: "clock", run: (*doctor).checkClock, skip: notWeb},
		{name: "ready", run: (*doctor).checkReady, skip: notWeb},
		{name: "login", run: (*doctor).checkLogin, stop: true},
		{name: "key", run: (*doctor).checkKey},
		{name: "live", run: (*doctor).checkLive},
		{name: "inbox", run: (*doctor).checkInbox, skip: cannotSend},
		{name: "request", run: (*doctor).checkRequest, stop: true},
		{name: "ack", run: (*doctor).checkAck, skip: cannotSend},
		{name: "card", run: (*doctor).checkCard},
		{name: "topic", run: (*doctor).checkTopic},
		{name: "logs", run: (*doctor).checkLogs, skip: (*doctor).lacksLogs},
		{name: "files", run: (*doctor).checkFiles, skip: (*doctor).lacksFiles},
		{name: "invites", run: (*doctor).checkInvitations, skip: func(d *doctor) bool { return notWeb(d) || d.lacksLogs() }},
		{name: "links", run: (*doctor).checkFileLinks, skip: func(d *doctor) bool { return notWeb(d) || d.lacksFiles() }},
		{name: "push", run: (*doctor).checkPush, skip: (*doctor).lacksPush},
		{name: "stun", run: (*doctor).checkSTUN, skip: func(d *doctor) bool { return d.capabilities == nil }},
		{name: "backups", run: (*doctor).checkBackups, skip: (*doctor).lacksBackups},
		{name: "close", run: (*doctor).checkClose},
	}
}

func (d *doctor) run(ctx context.Context) (err error) {
	if d.KnownRelays == "" && d.RelayKey == nil {
		if d.KnownRelays, err = account.FindKnownRelays(d.Console, d.Address, ""); err != nil {
			return err
		}
	}
	defer d.close()
	for _, c := range d.checks() {
		if c.skip != nil && c.skip(d) {
			continue
		}
		bound, cancel := context.WithTimeout(ctx, d.Timeout)
		status, text, advice := c.run(d, bound)
		cancel()
		if ctx.Err() != nil {
			return console.ErrInterrupted
		}
		d.report(Finding{c.name, status, text, advice})
		if status == statusFail && c.stop {
			break
		}
	}
	switch {
	case d.outputErr != nil:
		return d.outputErr
	case d.failures > 0:
		return fmt.Errorf("%d of %d checks failed", d.failures, d.findings)
	}
	return nil
}

// close closes what the checks have opened.
func (d *doctor) close() {
	for _, p := range []*Client{d.sender, d.recipient} {
		if p != nil {
			p.Close()
		}
	}
}
