package account

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/relay/client"
)

// UseOptions holds the arguments of sotto use.
type UseOptions struct {
	Console *console.Console
	Account *Account // at the relay to remember; nil to show the current one
	Forget  bool
	EnvURL  string // the value of SOTTO_RELAY
	JSON    bool
	Timeout time.Duration
}

// Use changes the remembered relay if it is asked to, and prints the relay that commands now use.
func Use(ctx context.Context, o *UseOptions) (err error) {
	if o.Account != nil {
		err = o.remember(ctx)
	} else if o.Forget {
		err = writeSettings(ctx, o.Console, nil)
	}
	if err != nil {
		return err
	}
	saved, err := ReadSettings(o.Console)
	if err != nil {
		return err
	}
	for _, line := range saved.Ignored {
		o.Console.Warnf("warning: %v", line)
	}
	url, source, text := DefaultRelay, "default", "the default; choose another with sotto use URL"
	switch {
	case o.EnvURL != "" && o.Account == nil:
		url, source, text = o.EnvURL, "environment", "from SOTTO_RELAY"
	case saved.Relay != "":
		url, source, text = saved.Relay, "settings", "remembered in "+saved.Path
	}
	r, err := ParseRemote("SOTTO_RELAY", url, "")
	switch {
	case err != nil:
		return err
	case o.EnvURL != "" && !r.IsAt(o.EnvURL):
		o.Console.Warnf("warning: SOTTO_RELAY names another relay, and overrides this one until you unset it")
	}
	if o.JSON {
		return console.WriteJSON(o.Console.Stdout, map[string]string{"relay": r.Address, "source": source})
	}
	_, err = fmt.Fprintln(o.Console.Stdout, console.Printable(r.Address+" ("+text+")"))
	return err
}

// UseCommand returns the command line that would make this relay the default.
func (r *Remote) UseCommand() string {
	command := "sotto use " + console.ShellWord(r.Address)
	if r.ca != "" {
		command += " --ca " + console.ShellWord(r.ca)
	}
	return command
}

// remember logs in, and then saves what that took, except for credentials.
func (o *UseOptions) remember(ctx context.Context) error {
	a := o.Account
	err := a.RunWithTimeout(ctx, o.Timeout, false, func(ctx context.Context, c *client.Client) error {
		if _, err := RelayLimits(ctx, c); err != nil {
			return a.Explain(ctx, err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	url, query := *a.URL, a.URL.Query()
	query.Del("access_token")
	url.RawQuery = query.Encode()
	values := map[string]string{"relay": url.String()}
	if a.RelayKey != nil {
		values["relay-key"] = a.RelayKey.String()
	}
	if a.ca != "" {
		if values["ca"], err = filepath.Abs(a.ca); err != nil {
			return err
		}
	}
	if len(a.Secrets()) > 0 {
		o.Console.Warnf("tokens and headers are not remembered; other commands need them in SOTTO_TOKEN and SOTTO_HEADER")
	}
	return writeSettings(ctx, o.Console, values)
}
