package main

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/sotto-relay/sotto/cluster/postgres"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/device"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/manage"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/serve"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/statedir"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/tunnel"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/pubsub"
)

// This file has the flags that several commands share, and the functions that read them.

// clientFlags returns a command's own flags, and those of every command that connects an account.
func clientFlags(own ...cli.Flag) []cli.Flag {
	return append(own,
		relayFlag(),
		tokenFlag(),
		ownIdentityFlag(),
		jsonFlag(),
		cli.Bool("state", "keep persistent state in a directory next to the identity file; see sotto id --help").Rare(),
		relayKeyFlag(),
		caFlag(),
		headerFlag(),
		cleartextTokenFlag(),
		knownRelaysFlag(),
	)
}

func timeoutFlag() cli.Flag {
	return cli.Duration("timeout", 30*time.Second, "give up after this `TIME` without progress").Rare()
}

func relayFlag() cli.Flag {
	return cli.String("relay", account.DefaultRelay, "`URL` of the relay: ws://, wss://, tcp:// or tls://")
}

func identityFlag(usage string) cli.Flag {
	return cli.String("identity", "", usage).Companion(account.StateSuffix)
}

func ownIdentityFlag() cli.Flag {
	return identityFlag("your identity `FILE` (default: sotto/identity in the user's configuration directory)").
		SecretAdvice("put an identity or a recovery key in SOTTO_IDENTITY_KEY instead")
}

func jsonFlag() cli.Flag { return cli.Bool("json", "print JSON, one value per line") }

func tokenFlag() cli.Flag {
	return cli.Secret("token", "access `TOKEN` for a private relay; prefer SOTTO_TOKEN, because other users of this machine can see a command line")
}

func headerFlag() cli.Flag {
	return cli.Secrets("header", "add this `\"NAME: VALUE\"` to HTTP requests, for a proxy in front of the relay; may be repeated, and SOTTO_HEADER takes one per line").Rare()
}

func cleartextTokenFlag() cli.Flag {
	return cli.Bool("cleartext-token", "allow a token and headers over ws:// to another machine, on a network that you trust").Rare()
}

func relayKeyFlag() cli.Flag {
	return cli.String("relay-key", "", "require this relay key, in `HEX` (default: the key remembered for the relay)").Rare()
}

func caFlag() cli.Flag {
	return cli.String("ca", "", "trust the CA certificate in this PEM `FILE` (default: the system's roots)").Rare()
}

func knownRelaysFlag() cli.Flag {
	return cli.String("known-relays", "", "`FILE` of remembered relay keys (default: sotto/known_relays in the user's configuration directory)").
		Rare().Once().IgnoreEnvWith("relay-key")
}

func directFlag() cli.Flag {
	return cli.Bool("direct", "bypass the relay if possible, which reveals your IP addresses to the other side; it needs --direct too (default: as set by sotto use)")
}

// parseDirect returns the value of --direct or its variable, or else the remembered one.
func parseDirect(cmd *cli.Context) (bool, error) {
	if cmd.IsSet("direct") {
		return cmd.Bool("direct"), nil
	}
	saved, _ := settings(cmd) // rememberedRelay reports the error to the commands that need a relay
	return saved.Direct, saved.DirectErr
}

func tunnelFlags(own cli.Flag) []cli.Flag {
	return clientFlags(own, directFlag(),
		cli.Duration("timeout", 2*time.Minute, "give up on a connection after this `TIME` without an answer from the peer").Rare())
}

// databaseFlags returns the flags that name a cluster, for all commands that use one.
func databaseFlags() []cli.Flag {
	return []cli.Flag{
		cli.String("cluster", "", "`URL` of the cluster's database, as postgres://USER:PASSWORD@HOST/DATABASE"),
		cli.String("cluster-schema", "sotto", "`NAME` of the cluster's schema in that database"),
	}
}

// parseDatabase reads the databaseFlags.
func parseDatabase(cmd *cli.Context) serve.Cluster {
	return serve.Cluster{URL: cmd.String("cluster"), Options: postgres.Options{Schema: cmd.String("cluster-schema")}}
}

// timeout returns the value of --timeout.
func timeout(cmd *cli.Context) (time.Duration, error) {
	d := cmd.Duration("timeout")
	if d <= 0 {
		return 0, errors.New("--timeout must be greater than 0")
	}
	return d, nil
}

// optional returns the value of a flag, or nil if it is not set.
func optional[T any](cmd *cli.Context, flag string) *T {
	if !cmd.IsSet(flag) {
		return nil
	}
	return new(cmd.Value(flag).(T))
}

// settings returns the user's settings, which it reads once per run.
func settings(cmd *cli.Context) (account.Settings, error) {
	read, ok := cmd.Metadata["settings"].(func() (account.Settings, error))
	if !ok {
		read = sync.OnceValues(func() (account.Settings, error) { return account.ReadSettings(cmd.Console) })
		cmd.Metadata["settings"] = read
	}
	return read()
}

// rememberedRelay returns the settings for a command that has been given no relay, and warns of
// lines that have no effect.
func rememberedRelay(cmd *cli.Context) (account.Settings, error) {
	saved, err := settings(cmd)
	for _, line := range saved.Ignored {
		cmd.Console.Warnf("warning: %v", line)
	}
	return saved, err
}

// parseRelayKey returns the key that --relay-key or the settings require of r, or nil. r may be nil.
func parseRelayKey(cmd *cli.Context, r *account.Remote) (*crypto.PublicKey, error) {
	s := cmd.String("relay-key")
	if saved, _ := settings(cmd); !cmd.IsSet("relay-key") && saved.RelayKey != nil && r != nil && saved.Describe(r) {
		r.KeySource = saved.Path
		return saved.RelayKey, nil
	}
	if s == "" {
		return nil, nil
	}
	key, err := account.ParseKey(s)
	if err != nil {
		return nil, fmt.Errorf("--relay-key: %w", err)
	}
	return &key, nil
}

// parseRemote reads the URL of a relay and the flags that say how to connect to it. what names the URL
// in errors. fromLink says that it comes from a pairing string, and so was not chosen by the user.
func parseRemote(cmd *cli.Context, what, url string, fromLink bool) (*account.Remote, error) {
	saved, _ := settings(cmd) // rememberedRelay reports the error to the commands that need them
	r, err := account.ParseRemote(what, url, "")
	if err == nil && (r.IsTLS() || cmd.Given("ca")) { // SOTTO_CA may be meant for another relay
		ca := cmd.String("ca")
		if !cmd.IsSet("ca") && saved.Describe(r) {
			ca = saved.CA
		}
		r, err = account.ParseRemote(what, url, ca)
	}
	if err != nil {
		return nil, err
	}
	inherits := r.OwnsEnvironment(cmd.FromEnv("relay"), saved.Relay, fromLink)
	token := cmd.Value("token").(cli.Setting)
	if token.Origin != "" {
		token.Literal = token.WithoutComment()
	}
	if err := r.SetToken(credential(token), inherits); err != nil {
		return nil, err
	}
	for _, header := range cmd.Value("header").([]cli.Setting) {
		if err := r.AddHeaders(credential(header), inherits); err != nil {
			return nil, err
		}
	}
	if err := refuseExposure(cmd, r); err != nil {
		return nil, err
	}
	r.UseSavedToken(cmd.Console)
	return r, nil
}

// refuseExposure fails if the network could read the token or headers of r, unless the user allows that. Call it
// before UseSavedToken. A saved token needs no check: it is saved for a URL including the scheme, so the user has
// already allowed its exposure.
func refuseExposure(cmd *cli.Context, r *account.Remote) error {
	if r.URL.Scheme != "ws" || r.IsLoopback() || len(r.Secrets()) == 0 || cmd.Bool("cleartext-token") {
		return nil
	}
	return fmt.Errorf("the connection to %s would not be encrypted, so others on the network could read the token or headers; "+
		"use wss://, or add --cleartext-token if you trust the network; if the relay needs neither, leave them out, "+
		"and unset SOTTO_TOKEN and SOTTO_HEADER", r.Address)
}

func credential(s cli.Setting) account.Credential {
	return account.Credential{Text: s.Literal, FromEnv: s.Origin != ""}
}

// parseAccount reads the clientFlags. Without --relay or its variable, the relay is the remembered one.
func parseAccount(cmd *cli.Context) (*account.Account, error) {
	if cmd.IsSet("relay") {
		return parseAccountAt(cmd, cmd.String("relay"), false)
	}
	saved, err := rememberedRelay(cmd)
	if err != nil {
		return nil, err
	}
	a, err := parseAccountAt(cmd, cmp.Or(saved.Relay, account.DefaultRelay), false)
	switch {
	case err != nil:
	case saved.Relay != "":
		a.Source = saved.Source()
	default:
		a.IfUnreachable = "no relay was chosen, so choose one with sotto use URL or --relay, or start one here with sotto serve"
	}
	return a, err
}

// hasOwnRelay reports whether the user has chosen a relay, by flag, variable or sotto use.
func hasOwnRelay(cmd *cli.Context) bool {
	saved, _ := settings(cmd)
	return cmd.IsSet("relay") || saved.Relay != ""
}

// parseAccountAt is parseAccount for a URL that may come from a pairing string.
func parseAccountAt(cmd *cli.Context, url string, fromLink bool) (*account.Account, error) {
	r, err := parseRemote(cmd, "--relay", url, fromLink)
	if err != nil {
		return nil, err
	}
	a := &account.Account{
		Remote: r, Console: cmd.Console, IdentityFile: cmd.String("identity"), KnownRelays: cmd.String("known-relays"),
		KeepState: cmd.Bool("state"), OpenState: statedir.Open,
	}
	if a.Identity, err = parseIdentityKey(cmd); err != nil {
		return nil, err
	}
	if a.RelayKey, err = parseRelayKey(cmd, r); err != nil {
		return nil, err
	}
	return a, nil
}

// parseIdentityKey returns the identity in SOTTO_IDENTITY_KEY, or nil if that is empty or --identity is given. It has no
// flag, because other users of the machine can see a command line.
func parseIdentityKey(cmd *cli.Context) (*crypto.Identity, error) {
	text := identityKeyText(cmd)
	if _, isSet := cmd.Console.LookupEnv("SOTTO_IDENTITY_KEY"); text == "" && isSet && cmd.String("identity") == "" {
		return nil, errors.New("SOTTO_IDENTITY_KEY is set, but empty; check the secret that it comes from, or unset it")
	} else if text == "" {
		return nil, nil
	}
	if cmd.String("identity") != "" {
		return nil, errors.New("both SOTTO_IDENTITY and SOTTO_IDENTITY_KEY are set; unset one of them")
	}
	id, err := crypto.ParseIdentity(text)
	if err == nil {
		return id, nil
	}
	id, err = crypto.ParseRecoveryKey(text)
	if err != nil && !device.IsLikeRecoveryKey(text) {
		return nil, errors.New("SOTTO_IDENTITY_KEY is not a complete identity; " +
			"set it to the whole content of the identity file, or to a recovery key")
	}
	if err != nil {
		return nil, fmt.Errorf("SOTTO_IDENTITY_KEY: %w", err)
	}
	return id, nil
}

// identityKeyText returns the value of SOTTO_IDENTITY_KEY, unless --identity overrides it.
func identityKeyText(cmd *cli.Context) string {
	text, _ := cmd.Console.LookupEnv("SOTTO_IDENTITY_KEY")
	if cmd.Given("identity") {
		return ""
	}
	return strings.TrimSpace(text)
}

// book returns the user's contacts.
func book(cmd *cli.Context) *account.Book { return &account.Book{Console: cmd.Console} }

// parseAccountFor reads the flags of an account that is to reach a contact. The relay is that of the
// contact's pairing, unless that is nil or --relay is given. viaMesh reports that the two differ.
func parseAccountFor(cmd *cli.Context, to account.Contact) (a *account.Account, viaMesh bool, err error) {
	pairing, source := to.Pairing, "the pairing string"
	if to.Name != "" {
		source = fmt.Sprintf("the contact %q", to.Name)
	}
	if pairing == nil || cmd.IsSet("relay") {
		a, err = parseAccount(cmd)
	} else if a = rememberedAccountWith(cmd, pairing.Relay); a == nil {
		if a, err = parseAccountAt(cmd, pairing.URL(), true); err == nil {
			a.Source = "the relay of " + source
			a.Fallback = fallbackFor(cmd, a)
		}
	}
	if err != nil {
		return nil, false, err
	}
	a.Addressee = to
	switch {
	case pairing == nil:
	case !a.IsAt(pairing.URL()):
		viaMesh = !a.ExpectsKey(pairing.Relay) // the pairing's relay key may not be that of --relay
	case pairing.Relay == (crypto.PublicKey{}):
	case cmd.String("relay-key") != "" && *a.RelayKey != pairing.Relay:
		return nil, false, fmt.Errorf("%s has the relay key %v, which differs from --relay-key; check which is right, or leave out --relay-key", source, pairing.Relay)
	case a.RelayKey == nil: // otherwise it is the user's own choice
		a.RelayKey = &pairing.Relay
	}
	return a, viaMesh, nil
}

// fallbackFor returns the account at the relay of sotto use, in case a contact's relay is private. It returns nil if
// there is no such relay, or if the command line has settings that are meant for the contact's.
func fallbackFor(cmd *cli.Context, theirs *account.Account) *account.Account {
	if !hasOwnRelay(cmd) || cmd.Given("token") || cmd.Given("header") || cmd.Given("relay-key") {
		return nil
	}
	own, err := parseAccount(cmd)
	if err != nil || own.IsAt(theirs.Address) {
		return nil
	}
	return own
}

// rememberedAccountWith returns the account at the relay of sotto use if that is known to have this
// key, and otherwise nil. The user's own URL for it is the one that works here, and gets the token.
func rememberedAccountWith(cmd *cli.Context, relayKey crypto.PublicKey) *account.Account {
	if !hasOwnRelay(cmd) {
		return nil
	}
	if a, err := parseAccount(cmd); err == nil && a.ExpectsKey(relayKey) {
		return a
	}
	return nil
}

func parseTunnel(cmd *cli.Context, a *account.Account, service string) (t *tunnel.Options, err error) {
	if !isName(service) || len(service) > tunnel.MaxServiceName {
		return nil, fmt.Errorf("SERVICE must be a name of 1 to %d bytes in UTF-8, such as ssh", tunnel.MaxServiceName)
	}
	t = &tunnel.Options{Account: a, Service: service, JSON: cmd.Bool("json")}
	if a.Direct, err = parseDirect(cmd); err != nil {
		return nil, err
	}
	t.Timeout, err = timeout(cmd)
	a.BackoffMax = min(max(t.Timeout/6, time.Second), tunnel.MaxBackoff)
	return t, err
}

// isName reports whether s, a topic, filter, room or service, is non-empty UTF-8.
func isName(s string) bool { return s != "" && utf8.ValidString(s) }

// anyLength leaves it to the relay how long topics and filters may be.
var anyLength = pubsub.Limits{Bytes: math.MaxUint16, Levels: math.MaxUint16}

func parseReport(cmd *cli.Context) manage.Report {
	return manage.Report{Out: cmd.Console.Stdout, JSON: cmd.Bool("json"), Book: book(cmd)}
}
