package main

import (
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"regexp"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/relay/access"
)

// parseAccess reads the accessFlags. The result is nil for a public relay.
func parseAccess(cmd *cli.Context, log *slog.Logger) (config *access.Config, err error) {
	files := access.Files{
		Keys: cmd.StringSlice("allow"), Tokens: cmd.StringSlice("tokens"),
		JWTKeys: cmd.StringSlice("jwt-key"), JWTSecrets: cmd.StringSlice("jwt-secret"),
	}
	required, err := parseRequiredClaims(cmd)
	if err != nil {
		return nil, err
	}
	jwt := access.JWTConfig{JWKSURL: cmd.String("jwks"), DenyUnlisted: cmd.Bool("jwt-deny-unlisted")}
	if len(required) > 0 {
		jwt.Require = &required
	}
	takesJWTs := len(files.JWTKeys)+len(files.JWTSecrets) > 0 || jwt.JWKSURL != ""
	if !takesJWTs && jwt != (access.JWTConfig{}) {
		return nil, errors.New("--jwt-claim, --jwt-deny-unlisted, --jwt-issuer and --jwt-audience require --jwt-key, --jwt-secret or --jwks")
	}
	if jwt.JWKSURL != "" && required["iss"] == nil {
		return nil, errors.New("--jwks requires --jwt-issuer NAME, " +
			"because a provider may sign the tokens of all its tenants with the same keys")
	}
	if cmd.Bool("guests") && len(files.Keys)+len(files.Tokens) == 0 {
		return nil, errors.New("--guests requires --tokens or --allow, because only users with a listed token or key can invite guests")
	}
	if takesJWTs || len(files.Keys)+len(files.Tokens) > 0 {
		config = &access.Config{More: &files, JWT: jwt, Logger: log}
	}
	if config == nil && cmd.ConfigIsBlank() {
		return nil, fmt.Errorf("--config %s is empty, which would leave the relay open to anybody; "+
			"add --tokens FILE or --allow FILE, or remove --config to run a public relay", cmd.String("config"))
	}
	// An unset shell variable must not leave the relay open, or lift a restriction unnoticed.
	for _, f := range accessFlags() {
		switch name := f.Name; {
		case !cmd.IsSet(name), cmd.Value(name) == false:
		case config == nil:
			return nil, fmt.Errorf("--%s is empty; give it a value, or remove it to run a public relay", name)
		case cmd.Value(name) != "" && !reflect.DeepEqual(cmd.Value(name), []string(nil)):
		case takesJWTs && (name == "jwt-issuer" || name == "jwt-audience"):
			return nil, fmt.Errorf("--%s is empty; give it a value, or remove it", name)
		default: // the flag would only add a way to be admitted, so an empty value lets nobody in
			log.Warn(fmt.Sprintf("--%s is empty, and has no effect", name))
		}
	}
	return config, nil
}

// claimCondition matches NAME=VALUE. Without quotes, a comma or a second = after a space could also
// start another value or condition.
var claimCondition = regexp.MustCompile(`^([^\s="',!<>]+)\s*=\s*("[^"]+"|'[^']+'|[^\s="',][^\s,]*(?: [^\s,=]+)*)$`)

func parseRequiredClaims(cmd *cli.Context) (access.Claims, error) {
	required := make(access.Claims)
	for claim, flag := range map[string]string{"iss": "jwt-issuer", "aud": "jwt-audience"} {
		if values := cmd.StringSlice(flag); len(values) > 0 {
			required[claim] = values
		}
	}
	conditions := cmd.StringSlice("jwt-claim")
	if cmd.IsSet("jwt-claim") && len(conditions) == 0 {
		return nil, errors.New("--jwt-claim is empty; give it a value, or remove it")
	}
	for _, condition := range conditions {
		match := claimCondition.FindStringSubmatch(condition)
		if match == nil {
			return nil, fmt.Errorf(`--jwt-claim %q: expected one NAME=VALUE; repeat the flag for more, and write NAME="VALUE" if the value has a comma`, condition)
		}
		required[match[1]] = append(required[match[1]], input.Unquote(match[2]))
	}
	return required, nil
}
