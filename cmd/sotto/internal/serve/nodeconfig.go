package serve

import (
	"errors"
	"fmt"
	"strings"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/relay/dialect/mailbox"
	"github.com/sotto-relay/sotto/relay/node"
	"github.com/sotto-relay/sotto/relay/webhook"
	"github.com/sotto-relay/sotto/relay/webpush"
)

// nodeConfig translates the options, and loads the files of the listeners and of a private relay.
func (s *Service) nodeConfig(id *crypto.Identity, res *resources) (node.Config, error) {
	c := node.Config{
		Identity: id, Store: res.store, Files: res.files, Cluster: res.cluster, Contacts: res.contacts, Version: s.Version,
		SealedOnly: s.SealedOnly, Advertise: s.mesh.advertise, ForgetV2: s.forgetV2, Mesh: s.meshConfig(res),
		Origins: s.origins, TrustedProxies: s.proxies, ProxyProtocol: s.ProxyProtocol,
		NoLogs: s.NoLogs,
		Brep:   brep.Dialect{RequireV2: s.RequireV2, PresenceQueries: s.presence, InUse: s.brepInUse, NoFiles: s.limits.noFiles, FileLinks: s.FileLinks},
		JSON:   s.limits.json, Blind: s.limits.blind, Mailbox: mailbox.Options{Strict: s.ContactsStrict}, UDP: s.limits.datagram,
		Limits: s.limits.Relay, Logger: s.Log, Remedy: dialectRemedy, AdminSocket: s.AdminSocket, Keepalive: s.Keepalive,
		DrainTimeout: max(s.Drain, 1), // zero would mean the default
	}
	c.JSON.RequireProof, c.JSON.InUse = s.JSONRequireProof, s.jsonInUse
	c.Blind.Rotate, c.Blind.Audit = s.rotate, res.audit
	c.UDP.Trusted = s.udpTrusted
	c.PublicFileLinks = s.PublicFileLinks
	for _, e := range s.endpoints {
		l, err := s.loadListener(e, res)
		if err != nil {
			return c, fmt.Errorf("cannot listen on %s: %w", e, err)
		}
		c.Listeners = append(c.Listeners, l)
	}
	if s.WakeURL != "" {
		sender, err := s.newWebhook(id)
		if err != nil {
			return c, err
		}
		c.Wake, c.WakeForEntries = sender.Wake, s.WakeForEntries
	}
	if s.Push.Contact != "" {
		var err error
		if c.Push, err = webpush.New(id, s.Push); err != nil {
			return c, fmt.Errorf("check --push-contact and --push-allow: %w", errors.Unwrap(err))
		}
	}
	c.Reloaders = res.reloaders
	err := s.configureAccess(&c)
	return c, err
}

func (s *Service) newWebhook(id *crypto.Identity) (*webhook.Sender, error) {
	sender, err := webhook.New(s.WakeURL, id)
	switch {
	case err != nil:
		return nil, fmt.Errorf("--wake-url: %w", errors.Unwrap(err))
	case s.WakeSecretFile == "":
		return sender, nil
	case strings.HasPrefix(s.WakeSecretFile, "whsec_"): // the error of opening it would show the secret
		return nil, errors.New("--wake-secret-file takes the name of a file that contains the secret")
	}
	text, err := input.ReadFile(s.WakeSecretFile, 4<<10)
	var words []string // a second one could pass for more base64
	for line := range input.Lines(text) {
		words = append(words, input.Fields(line.Text)...)
	}
	if len(words) > 1 {
		err = fmt.Errorf("%s: expected only the secret, on one line; start comments with #", s.WakeSecretFile)
	} else if err == nil {
		err = errors.Unwrap(sender.SetSecret(strings.Join(words, "")))
	}
	if err != nil {
		return nil, fmt.Errorf("--wake-secret-file: %w", err)
	}
	return sender, nil
}

// dialectRemedy implements node.Config.Remedy.
func dialectRemedy(scheme, dialect string) string {
	switch dialect {
	case "mailbox":
		return "start the relay with --contacts FILE or --contacts open, and for Crow's clients also --preset crow"
	case "invitation-page":
		return "start it with --demo"
	case "download-page":
		return "start it with --file-links"
	}
	for name, p := range presets {
		switch {
		case p.dialect != dialect:
		case scheme == "ws" || scheme == "wss":
			return fmt.Sprintf("start with --preset %s, add ?root=%s to --listen, or point the client at /%[2]s", name, dialect)
		case dialect != "blind":
			return fmt.Sprintf("start with --preset %s, or add ?dialect=%s to --listen", name, dialect)
		}
	}
	return "add a --listen ws://HOST:PORT for it"
}
