package main

import (
	"errors"
	"fmt"

	"github.com/urfave/cli/v3"

	"github.com/sotto-relay/sotto/relay/access"
	"github.com/sotto-relay/sotto/relay/node"
)

// accessFlags are the flags of serve that make a relay private.
func (p *program) accessFlags() []cli.Flag {
	return []cli.Flag{
		p.stringFlag("allow", "", "make the relay private, and admit the keys in `FILE`, one per line"),
		p.stringFlag("tokens", "", "make the relay private, and admit the tokens in `FILE`, one per line"),
		p.stringFlag("jwt-key", "", "make the relay private, and admit JWTs signed for the public keys in `FILE` (PEM, JWK or JWKS)"),
		p.stringFlag("jwt-secret", "", "make the relay private, and admit JWTs signed with the shared secret in `FILE`"),
		p.stringFlag("jwks", "", "make the relay private, and admit JWTs signed for the keys at `URL`"),
		p.stringFlag("jwt-issuer", "", "admit only JWTs whose issuer (iss) is `NAME`"),
		p.stringFlag("jwt-audience", "", "admit only JWTs whose audience (aud) includes `NAME` (default: only those without an audience)"),
	}
}

// parseAccess reads the accessFlags. It runs before parseDialects.
func (s *service) parseAccess(cmd *cli.Command) error {
	c := access.Config{KeyFile: cmd.String("allow"), TokenFile: cmd.String("tokens"), JWT: access.JWTConfig{
		KeyFile: cmd.String("jwt-key"), SecretFile: cmd.String("jwt-secret"), JWKSURL: cmd.String("jwks"),
		Issuer: cmd.String("jwt-issuer"), Audience: cmd.String("jwt-audience"),
	}}
	if c.JWT != (access.JWTConfig{}) && c.JWT.KeyFile+c.JWT.SecretFile+c.JWT.JWKSURL == "" {
		return errors.New("--jwt-issuer and --jwt-audience require --jwt-key, --jwt-secret or --jwks")
	}
	if c != (access.Config{}) {
		c.Logger, s.access = s.log, &c
		return nil
	}
	// An unset shell variable must not leave the relay open.
	for _, f := range s.p.accessFlags() {
		if name := f.Names()[0]; cmd.IsSet(name) {
			return fmt.Errorf("--%s is empty; give it a value, or remove it to run a public relay", name)
		}
	}
	return nil
}

// configureAccess reads the files that say who is admitted.
func (s *service) configureAccess(c *node.Config) (err error) {
	if s.access == nil {
		return nil
	}
	if c.Access, err = access.Open(*s.access); err == nil {
		s.log.Info("the relay is private")
	}
	return err
}
