package client

import (
	"cmp"
	"context"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/internal/grouplinks"
	"github.com/sotto-relay/sotto/relay/client/internal/invite"
)

// ErrInvalidLink is wrapped by the errors of [ParseLink].
var ErrInvalidLink = invite.ErrInvalid

// A Link invites whoever has it to a group (spec invitations.md). Anybody can make one with any fields, so treat
// Name as untrusted text, and ask the user before joining. Only [Link.URL] reveals its secret. Changing the
// fields has no effect.
type Link struct {
	ID       string // ID identifies the link among those of its maker. It is not secret.
	Name     string // Name is the name that the maker has given for the group.
	Relay    string // Relay is the relay's URL. It may be empty.
	RelayKey crypto.PublicKey
	Owner    crypto.PublicKey
	Group    crypto.GroupID
	Maker    crypto.PublicKey // Maker is the owner or an admin, whose Client answers the requests.
	Expires  time.Time
	Approval bool // Approval means that the maker decides on each request.

	text *string // text is a pointer, so that package fmt does not print the secret.
}

func linkOf(l *invite.Link, page string) *Link {
	text := l.Text(page)
	return &Link{grouplinks.ID(l), l.Name, l.Relay, l.RelayKey, l.Owner, l.Group, l.Maker, l.Expiry(), l.Approval, &text}
}

// ParseLink reads any URL with the fragment of a link, or that fragment's value alone. It also finds one among other words,
// in quoted lines, or inside the URL of a mail checker, and refuses a text with several. Its errors do not quote text.
func ParseLink(text string) (*Link, error) {
	l, err := invite.ParseLink(text)
	if err != nil {
		return nil, err
	}
	return linkOf(l, invite.DemoPage(l.Relay)), nil
}

// URL returns the text to give to newcomers. It contains the secret. Without a page (see [LinkOptions]), it is
// not a URL, but only the value of the fragment.
func (l *Link) URL() string { return *cmp.Or(l.text, new(string)) }

// Pass returns an access token for a newcomer who has no other; see Config.Token. A private relay that admits guests then lets
// it call [Client.JoinGroup]. Once the maker has added it, the identity is a guest there, and needs no token on any device.
// A public relay ignores a pass. It does not reveal the link, but give it only to the link's relay (spec guests.md).
func (l *Link) Pass() string {
	parsed, err := invite.ParseLink(l.URL())
	if err != nil {
		return ""
	}
	return parsed.Pass()
}

// LinkOptions are the terms of a link. The zero value admits one key within 7 days.
type LinkOptions struct {
	Name     string        // Name is the group's name that the newcomer sees. It has at most 255 bytes.
	Lifetime time.Duration // Lifetime is at most 365 days. Zero means 7 days.
	Uses     int           // Uses is how many keys may join, at most 1,000. Zero means one.
	Approval bool          // Approval makes requests wait for Group.Approve.

	Relay string // Relay is the URL at which newcomers reach the relay. The default is Config.Address, if that is a URL.
	Page  string // Page is the URL that the link opens. The default is the demo of a ws or wss relay.
}

// NewLink makes a link with which others can ask to join; see [Client.JoinGroup]. The owner and the admins may call
// it, and it waits for a connection. The link is kept in Config.Store and in the identity's records at the relay.
// Whichever of the identity's Clients is not secondary answers the requests, also those that came while it was offline.
// If the relay cannot keep the link, only a Client with this Store does; see [LinkStatus].
//
// At a private relay, the link admits its holder too if [Client.Capabilities] lists the feature "passes"; see [Link.Pass].
//
// Removing any member ends all earlier links of the group, and so does the maker's demotion. A member's own leaving does not.
func (g *Group) NewLink(ctx context.Context, o LinkOptions) (*Link, error) {
	t, err := g.parts.links.NewLink(ctx, g.name, grouplinks.Options(o), g.client.cfg.Address)
	if err != nil {
		return nil, err
	}
	return linkOf(&t.Link, t.Page), nil
}

// A LinkStatus describes a link that this identity has made.
type LinkStatus struct {
	*Link
	Uses, Used int

	// Admitted lists the requests that have used the link, in no order. It may lack some that other devices answered.
	Admitted []JoinRequest
	Err      error // Err is nil, ErrLinkUsedUp, ErrLinkExpired or ErrLinkRevoked, as far as the Client knows.

	// Shared means that the link is in the identity's records at the relay, so that all its devices can answer it.
	Shared bool
}

// Links returns the links that this identity has made for the group, in the order of their expiry. Each is
// forgotten 30 days after that.
func (g *Group) Links(ctx context.Context) (all []LinkStatus, _ error) {
	statuses, err := g.parts.links.Statuses(ctx, g.name)
	for _, s := range statuses {
		link := linkOf(&s.Link, s.Page)
		all = append(all, LinkStatus{
			Link: link, Uses: s.Uses, Used: s.Used(), Admitted: joinRequestsOf(s.Admitted), Err: s.Err, Shared: s.Shared,
		})
	}
	return all, err
}

// RevokeLink ends the link with an ID. Those who have joined stay, and those who wait for approval are refused.
// If other devices have the link, it waits for a connection.
func (g *Group) RevokeLink(ctx context.Context, id string) error {
	return g.parts.links.Revoke(ctx, g.name, id)
}

// A JoinRequest is somebody's wish to join a group by a link.
type JoinRequest struct {
	Owner crypto.PublicKey
	Group crypto.GroupID
	Link  string // Link is the ID of the link.
	From  crypto.PublicKey
	Name  string // Name was chosen by the newcomer, and cannot be trusted.
	Time  time.Time
}

func joinRequestsOf(requests []grouplinks.Request) (all []JoinRequest) {
	for _, r := range requests {
		all = append(all, JoinRequest(r))
	}
	return all
}

// JoinRequests returns the requests that wait for this identity's approval, oldest first. A link holds up to 256.
// Trace.JoinRequest reports new ones.
func (g *Group) JoinRequests(ctx context.Context) ([]JoinRequest, error) {
	waiting, err := g.parts.links.Waiting(ctx, g.name)
	return joinRequestsOf(waiting), err
}

// Approve adds a key whose request to join is waiting for approval. If the link has ended or is used up by now, or
// the group is full, Approve refuses the request instead, and returns the reason. Other errors are those of
// [Group.Add]. A request no longer waits if its key has left the group since it asked.
func (g *Group) Approve(ctx context.Context, key crypto.PublicKey) error {
	return g.parts.links.Approve(ctx, g.name, key)
}

// Decline refuses a request that waits. The key cannot use that link again.
func (g *Group) Decline(ctx context.Context, key crypto.PublicKey) error {
	return g.parts.links.Decline(ctx, g.name, key)
}
