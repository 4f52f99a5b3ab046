package brep

import (
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/fileframe"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/passwire"
	"github.com/sotto-relay/sotto/internal/wire/pushwire"
	"github.com/sotto-relay/sotto/internal/wire/recordwire"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/dialect/brep/internal/logstore"
	"github.com/sotto-relay/sotto/relay/internal/host"
)

// Why a feature is unavailable (spec native.md, "Unavailable features"). Clients show these texts to their users. Each
// names the setting of the program and that of the library, because the dialect does not know which of them runs it.
const (
	reasonLogsOff = "logs are turned off by --no-logs or node.Config.NoLogs; " +
		"for a dialect that was built by hand, set brep.Dialect.Logs, or use Node.Dialer or Node.Serve instead"
	reasonNoInbox     = "logs need an inbox; set relay.Server.Inbox"
	reasonFilesOff    = "files are turned off by --limit file-ttl=0 or brep.Dialect.NoFiles"
	reasonNoFileStore = "there is no store for files; start a cluster with --files, or set node.Config.Files or relay.Server.Files"
	reasonNoFilePage  = "there is no download page; start the relay with --file-links, or set brep.Dialect.FileLinks"
	reasonNotPublic   = "links are not public; see --public-file-links or node.Config.PublicFileLinks"
	reasonPushOff     = "pushes are not set up; start the relay with --push-contact, or set node.Config.Push"
	reasonNoMesh      = "there is no mesh; see --peer or node.Config.Mesh"
	reasonNotDurable  = "the inbox is not durable; see --memory or node.Config.Store"
)

// listFeatures fills in the features that the relay offers, and the reasons for the others.
func (c *peerConn) listFeatures(answer *frame.Capabilities) {
	answer.Unavailable = make(map[string]string)
	add := func(feature, whyNot string) {
		if whyNot == "" {
			answer.Features = append(answer.Features, feature)
		} else {
			answer.Unavailable[feature] = whyNot
		}
	}
	// A dependent feature only refers to the one that it needs, which keeps the answer short.
	addDependent := func(feature, needs, whyNot string) {
		if answer.Unavailable[needs] != "" {
			whyNot = "it needs the feature " + needs
		}
		add(feature, whyNot)
	}

	answer.Features = []string{"channels", recordwire.Feature} // see restrictFeatures for the sessions that lack them
	add("mesh", unless(c.dialect.Mesh != nil, reasonNoMesh))
	add("durable", unless(c.port.Durable(c.dialect.Durable), reasonNotDurable))
	add(logs.Feature, c.whyNoLogs())
	addDependent(logs.DeleteFeature, logs.Feature, c.whyNoDeletions())
	add(fileframe.Feature, c.whyNoFiles())
	addDependent(fileframe.LinksFeature, fileframe.Feature, unless(c.dialect.FileLinks, reasonNoFilePage))
	outsiders := c.outsiders()
	addDependent(fileframe.PublicFeature, fileframe.Feature, unless(outsiders.Served, reasonNotPublic))
	if outsiders.AreLockedOut {
		add(fileframe.PrivateFilesFeature, "")
	}
	add(pushwire.Feature, unless(c.pushes() != nil, reasonPushOff))
	if server, conn := host.Of(c.port); !conn.Admission().Public {
		add(passwire.GuestsFeature, unless(server.Guests != nil, reasonGuestsOff))
		add(passwire.PassesFeature, c.whyNoPasses())
		add(passwire.DeviceFeature, c.whyNoDevicePass())
	}
}

// listLifetimes fills in how long the relay keeps sealed letters, logs and files, rounded up to seconds.
func (c *peerConn) listLifetimes(limits *frame.CapabilitiesLimits) {
	seconds := func(d time.Duration) int64 { return int64((d-1)/time.Second) + 1 }
	server, _ := host.Of(c.port)
	if server.SealedTTL > 0 {
		limits.InboxSeconds = seconds(server.SealedTTL)
	}
	if c.keepsLogs() {
		limits.LogSeconds = seconds(server.TTL)
	}
	if c.keepsFiles() {
		limits.FileSeconds = seconds(server.Files.Lifetime())
	}
}

func (c *peerConn) keepsLogs() bool  { return c.whyNoLogs() == "" }
func (c *peerConn) keepsFiles() bool { return c.whyNoFiles() == "" }

func (c *peerConn) whyNoLogs() string {
	if !c.dialect.Logs {
		return reasonLogsOff
	}
	server, _ := host.Of(c.port)
	return unless(server.Inbox != nil, reasonNoInbox)
}

func (c *peerConn) whyNoFiles() string {
	if c.dialect.NoFiles {
		return reasonFilesOff
	}
	server, _ := host.Of(c.port)
	return unless(server.Files != nil, reasonNoFileStore)
}

// outsiders returns how the relay treats those who have a file's link, but no session.
func (c *peerConn) outsiders() *host.Outsiders {
	if !c.keepsFiles() {
		return new(host.Outsiders)
	}
	server, _ := host.Of(c.port)
	return server.Files.Outsiders
}

func (c *peerConn) whyNoDeletions() string {
	if !c.keepsLogs() {
		return c.whyNoLogs()
	}
	server, _ := host.Of(c.port)
	_, ok := inbox.As[inbox.Rewriter](server.Inbox)
	return unless(ok, logstore.ReasonNoDeletions)
}

// unless returns reason, or "" if the feature is available.
func unless(isAvailable bool, reason string) string {
	if isAvailable {
		return ""
	}
	return reason
}

// unavailable refuses the verb of a feature that is off.
func unavailable(reason string) error {
	return &relay.Refusal{Code: relay.CodeUnknownVerb, Reason: reason}
}
