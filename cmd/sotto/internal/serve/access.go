package serve

import (
	"errors"
	"fmt"
	"net"
	"slices"

	"github.com/sotto-relay/sotto/relay/access"
	"github.com/sotto-relay/sotto/relay/node"
)

const howToBePrivate = "to make it private, use --tokens FILE or --allow FILE"

// checkPublic refuses a public relay where a restricted one was probably meant.
func (s *Service) checkPublic() error {
	switch name := s.ignoredCredential(); {
	case s.Access != nil:
	case s.Contacts == nil && s.preset.contacts != "":
		return errors.New("this preset needs --contacts FILE with the keys that may use the mailbox, or --contacts open for anybody")
	case name != "" && (len(s.proxies) > 0 || slices.ContainsFunc(s.endpoints, (*endpoint).isReachable)):
		return fmt.Errorf("the relay would be public, because serve ignores %s; %s, or else unset the variable", name, howToBePrivate)
	}
	return nil
}

// ignoredCredential returns the name of an environment variable that is set, and that the user may expect to make the
// relay private although serve ignores it. It returns "" if there is none.
func (s *Service) ignoredCredential() string {
	for _, name := range []string{"SOTTO_TOKEN", "SOTTO_TOKEN_FILE", "SOTTO_TOKENS_FILE", "SOTTO_HEADER"} {
		if value, _ := s.Console.LookupEnv(name); value != "" {
			return name
		}
	}
	return ""
}

// isReachable reports whether other machines may be able to connect.
func (e *endpoint) isReachable() bool {
	host, _, _ := net.SplitHostPort(e.host)
	return host != "localhost" && !net.ParseIP(host).IsLoopback()
}

// configureAccess reads the files that say who is admitted.
func (s *Service) configureAccess(c *node.Config) (err error) {
	if s.Access == nil {
		s.logPublic()
		return nil
	}
	config := *s.Access
	config.AllowV1 = s.preset.allowV1
	if s.AllowV1 != nil {
		config.AllowV1 = *s.AllowV1
	}
	c.Guests = s.Guests
	if c.Access, err = access.Open(config); err != nil {
		return err
	}
	s.Log.Info("the relay is private")
	return nil
}

// logPublic says that the relay is public. It warns if the environment suggests that a private one was meant.
func (s *Service) logPublic() {
	if name := s.ignoredCredential(); name != "" {
		s.Log.Warn("the relay is public, because serve ignores " + name + "; " + howToBePrivate)
		return
	}
	s.Log.Info("the relay is public, so anybody who can reach it may use it; " + howToBePrivate)
}
