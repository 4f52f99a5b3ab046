package account

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/relay/client"
)

// UseOptions holds the arguments of sotto use.
type UseOptions struct {
	Console *console.Console
	Account *Account // Account is at the relay that is to be remembered. If it is nil, the current relay is shown.
	Forget  bool
	EnvURL  string // the value of SOTTO_RELAY
	JSON    bool
	Timeout time.Duration

	SaveToken    bool // SaveToken asks to save the token of Account.
	ForgetTokens bool // ForgetTokens asks to forget the tokens of all relays.

	Direct    *bool // the setting to remember; nil to keep it
	EnvDirect *bool // the value of SOTTO_DIRECT; nil if there is none
}

// Use changes the settings if it is asked to, and prints those that commands now use.
func Use(ctx context.Context, o *UseOptions) error {
	if err := o.change(ctx); err != nil {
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
	fields, lines := map[string]any{"relay": r.Address, "source": source}, console.Printable(r.Address+" ("+text+")")
	r.UseSavedToken(o.Console)
	if r.tokenFile != "" {
		fields["token_saved"] = true
		lines += "\ntoken: saved in " + console.Printable(r.tokenFile)
	}
	if direct, origin := o.direct(saved); origin != "" {
		fields["direct"] = direct
		lines += fmt.Sprintf("\ndirect paths: %s (%s)", map[bool]string{true: "on", false: "off"}[direct], console.Printable(origin))
	}
	if o.JSON {
		return console.WriteJSON(o.Console.Stdout, fields)
	}
	_, err = fmt.Fprintln(o.Console.Stdout, lines)
	return err
}

// direct returns whether direct paths are allowed, and why. origin is empty if the user has not chosen.
func (o *UseOptions) direct(saved Settings) (allowed bool, origin string) {
	if saved.DirectErr != nil {
		o.Console.Warnf("warning: %v", saved.DirectErr)
	}
	switch {
	case o.EnvDirect != nil:
		return *o.EnvDirect, "from SOTTO_DIRECT, which overrides the remembered setting"
	case saved.Direct:
		return true, "remembered in " + saved.Path
	case o.Direct != nil:
		return false, "the default"
	}
	return false, ""
}

// change writes the settings that were given, and keeps the others.
func (o *UseOptions) change(ctx context.Context) error {
	values := make(map[string]string)
	if o.Account != nil || o.Forget {
		values["relay"], values["relay-key"], values["ca"] = "", "", ""
	}
	if o.Account != nil {
		if err := o.addRelay(ctx, values); err != nil {
			return err
		}
	}
	if err := o.changeTokens(ctx); err != nil {
		return err
	}
	if o.Direct != nil {
		values["direct"] = "" // an empty value removes the line
		if *o.Direct {
			values["direct"] = "yes"
		}
	}
	if len(values) == 0 {
		return nil
	}
	return writeSettings(ctx, o.Console, values)
}

// changeTokens stores or deletes tokens. It comes after the login, and before the settings change.
func (o *UseOptions) changeTokens(ctx context.Context) error {
	switch {
	case o.SaveToken:
		return saveToken(ctx, o.Console, o.Account.Remote)
	case o.ForgetTokens:
		return forgetTokens(ctx, o.Console, nil)
	case o.Forget:
		saved, _ := ReadSettings(o.Console) // --forget also repairs settings that cannot be read
		if r, err := ParseRemote("", saved.Relay, ""); err == nil {
			return forgetTokens(ctx, o.Console, r)
		}
	}
	return nil
}

// UseCommand returns the command line that would make this relay the default.
func (r *Remote) UseCommand() string {
	command := "sotto use " + console.ShellWord(r.Address)
	if r.ca != "" {
		command += " --ca " + console.ShellWord(r.ca)
	}
	return command
}

// addRelay logs in, and then adds to values what that took, except for credentials.
func (o *UseOptions) addRelay(ctx context.Context, values map[string]string) error {
	a := o.Account
	if o.SaveToken && a.tokenToSave() == "" {
		return errors.New("--save-token found no token for this relay; set SOTTO_TOKEN, " +
			"and unset SOTTO_RELAY if it names another relay")
	}
	err := a.RunWithTimeout(ctx, o.Timeout, false, func(ctx context.Context, c *client.Client) error {
		if _, err := RelayLimits(ctx, c); err != nil {
			return a.Explain(ctx, err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	a.warnOfUnsaved(o.SaveToken)
	return a.describeRelay(values)
}

// warnOfUnsaved tells the user of the credentials that other commands will lack.
func (a *Account) warnOfUnsaved(savesToken bool) {
	switch {
	case a.HasToken() && !savesToken && a.tokenFile == "":
		a.Console.Warnf("tokens and headers are not remembered; other commands need them in SOTTO_TOKEN and SOTTO_HEADER; "+
			"to store the token, run: %s --save-token", a.UseCommand())
	case len(a.Header) > 0:
		a.Console.Warnf("headers are not remembered; other commands need them in SOTTO_HEADER")
	}
}

// AdoptRelay makes the relay at which the account has logged in the default, unless the user has chosen another. envURL is
// the value of SOTTO_RELAY. It tells the user what it has done, or what is left to do.
func (a *Account) AdoptRelay(ctx context.Context, envURL string) {
	saved, err := ReadSettings(a.Console)
	switch chosen := cmp.Or(envURL, saved.Relay); {
	case err != nil:
	case envURL != "" && !a.IsAt(envURL):
		a.Console.Warnf("SOTTO_RELAY is not the relay of the other device; to use that, unset it and run: %s", a.UseCommand())
		return
	case chosen != "" && !a.IsAt(chosen):
		a.Console.Warnf("you have chosen another relay than that of the other device; to use that, run: %s", a.UseCommand())
		return
	case saved.Relay != "":
		return
	default:
		values := map[string]string{"relay-key": "", "ca": ""}
		a.warnOfUnsaved(false)
		err = a.describeRelay(values)
		if err == nil {
			err = writeSettings(ctx, a.Console, values)
		}
	}
	if err != nil {
		a.Console.Warnf("warning: the relay was not remembered: %v; then run: %s", err, a.UseCommand())
		return
	}
	a.Console.Warnf("commands use the relay at %s from now on; sotto use changes that", a.Address)
}

// describeRelay adds the settings that lead to the account's relay to values.
func (a *Account) describeRelay(values map[string]string) (err error) {
	url, query := *a.URL, a.URL.Query()
	query.Del("access_token")
	url.RawQuery = query.Encode()
	values["relay"] = url.String()
	if a.RelayKey != nil {
		values["relay-key"] = a.RelayKey.String()
	}
	if a.ca != "" {
		if values["ca"], err = filepath.Abs(a.ca); err != nil {
			return err
		}
	}
	return nil
}
