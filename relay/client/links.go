package client

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/internal/invite"
)

var (
	// ErrInvalidLink is wrapped by the errors of [ParseLink].
	ErrInvalidLink = invite.ErrInvalid

	errNoLink    = errors.New("client: this identity has made no link with that ID for the group; Group.Links lists them")
	errNoRequest = errors.New("client: no request of that key waits for approval; Group.JoinRequests lists them")
	errLinkName  = fmt.Errorf("client: a name must be valid UTF-8 of at most %d bytes", invite.MaxText)
)

// A Link invites whoever has it to a group (spec invitations.md). Anybody can make one with any fields, so treat
// Name as untrusted text, and ask the user before joining. Only [Link.URL] reveals its secret. Changing the
// fields has no effect.
type Link struct {
	ID       string // identifies the link among those of its maker; not secret
	Name     string // of the group, as the maker gives it
	Relay    string // the relay's URL; may be empty
	RelayKey crypto.PublicKey
	Owner    crypto.PublicKey
	Group    crypto.GroupID
	Maker    crypto.PublicKey // the owner or an admin, whose Client answers requests
	Expires  time.Time
	Approval bool // the maker decides on each request

	text *string // a pointer, which package fmt does not follow
}

func linkOf(l *invite.Link, page string) *Link {
	id, text := l.Secret.ID(), l.Text(page)
	return &Link{hex.EncodeToString(id[:]), l.Name, l.Relay, l.RelayKey, l.Owner, l.Group, l.Maker, l.Expiry(), l.Approval, &text}
}

// ParseLink reads any URL with the fragment of a link, or that fragment's value alone. Its errors do not quote text.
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

// LinkOptions are the terms of a link. The zero value admits one key within 7 days.
type LinkOptions struct {
	Name     string        // of the group, for the newcomer; at most 255 bytes
	Lifetime time.Duration // at most 365 days; zero means 7
	Uses     int           // how many keys may join, at most 1,000; zero means one
	Approval bool          // requests wait for Group.Approve

	Relay string // the URL at which newcomers reach the relay; by default Config.Address, if that is one
	Page  string // the URL that the link opens; by default the demo of a ws or wss relay
}

// terms checks the options, and fills in the defaults.
func (o LinkOptions) terms(address string, now time.Time) (*invite.Terms, error) {
	relay := cmp.Or(o.Relay, address)
	if u, err := url.Parse(relay); err == nil { // the rest may hold a token
		relay = (&url.URL{Scheme: strings.Replace(u.Scheme, "http", "ws", 1), Host: u.Host, Path: u.Path}).String()
	} else {
		relay = ""
	}
	switch page, err := url.Parse(o.Page); {
	case !invite.IsName(o.Name):
		return nil, errLinkName
	case o.Lifetime < 0 || o.Lifetime > invite.MaxLifetime:
		return nil, errors.New("client: the lifetime of a link must be positive, and at most 365 days")
	case o.Uses < 0 || o.Uses > invite.MaxUses:
		return nil, fmt.Errorf("client: a link must have between 1 and %d uses", invite.MaxUses)
	case o.Page != "" && (err != nil || !page.IsAbs() || strings.ContainsAny(o.Page, "# ")):
		return nil, errors.New("client: the page of a link must be an absolute URL without a fragment")
	case o.Relay != "" && (relay == "" || !invite.IsRelay(relay)):
		return nil, fmt.Errorf("client: the relay of a link must be a ws, wss, tcp or tls URL of at most %d ASCII characters", invite.MaxText)
	case !invite.IsRelay(relay):
		relay = ""
	}
	expires := now.Add(cmp.Or(o.Lifetime, invite.DefaultLifetime) + time.Second - 1)
	return &invite.Terms{
		Link: invite.Link{Secret: randomID(), Expires: uint32(expires.Unix()), Approval: o.Approval, Relay: relay, Name: o.Name},
		Page: cmp.Or(o.Page, invite.DemoPage(relay)), Uses: cmp.Or(o.Uses, 1),
	}, nil
}

// NewLink makes a link with which others can ask to join; see [Client.JoinGroup]. The owner and the admins may call
// it, and it waits for a connection. The link is kept in Config.Store, and whichever Client then has that Store and
// is not secondary answers the requests, also those that came while it was offline.
//
// Removing any member ends all earlier links of the group, and so does the maker's demotion. A member's own leaving does not.
func (g *Group) NewLink(ctx context.Context, o LinkOptions) (*Link, error) {
	d := g.parts.desk
	conn, err := d.links.Link(ctx)
	if err != nil {
		return nil, err
	}
	t, err := o.terms(g.client.cfg.Address, d.driver.clock.now())
	if err != nil {
		return nil, err
	}
	s, err := d.compare(ctx, g.name)
	switch {
	case err != nil:
		return nil, err
	case s.Err() != nil:
		return nil, s.Err()
	case !s.IsAdmin(g.client.Key()):
		return nil, ErrNotOwner
	case s.Roster != nil:
		t.Admins = s.Roster.Admins.Serial
	}
	t.RelayKey, t.Owner, t.Group, t.Maker, t.Epoch = conn.Relay, g.Owner(), g.ID(), g.client.Key(), s.Epoch()
	if _, err := d.offers(ctx, g.name); err != nil { // which forgets old ones
		return nil, err
	} else if err := d.stored.PutTerms(ctx, t); err != nil {
		return nil, err
	}
	return linkOf(&t.Link, t.Page), nil
}

// A LinkStatus describes a link that this identity has made.
type LinkStatus struct {
	*Link
	Uses, Used int
	Admitted   []JoinRequest // the requests that have taken the uses, in no order
	Err        error         // nil, ErrLinkUsedUp, ErrLinkExpired or ErrLinkRevoked, as far as the Client knows
}

// Links returns the links that this identity has made for the group, in the order of their expiry. Each is
// forgotten 30 days after that.
func (g *Group) Links(ctx context.Context) (all []LinkStatus, _ error) {
	s := g.parts.table.get(g.name).State
	offers, err := g.parts.desk.offers(ctx, g.name)
	for _, o := range offers {
		status := LinkStatus{Link: linkOf(&o.Link, o.Page), Uses: o.Uses, Used: o.Used()}
		for key, a := range o.Applicants {
			if a.Counted {
				status.Admitted = append(status.Admitted, requestOf(o, key, a))
			}
		}
		if v := o.Judge(s, crypto.PublicKey{}, g.parts.driver.clock.now(), false); v != invite.Full {
			status.Err = refusals[v]
		}
		all = append(all, status)
	}
	return all, err
}

// RevokeLink ends the link with an ID. Those who have joined stay, and those who wait for approval are refused.
func (g *Group) RevokeLink(ctx context.Context, id string) error {
	d := g.parts.desk
	return d.withOffers(ctx, g.name, errNoLink, func(o *invite.Offer) (bool, error) {
		if linkOf(&o.Link, "").ID != id {
			return false, nil
		}
		o.Revoked = true
		err := d.stored.PutTerms(ctx, &o.Terms)
		for key, a := range o.Applicants {
			if a.Waiting && err == nil {
				err = d.refuse(ctx, o, key, a, invite.Revoked)
			}
		}
		return true, err
	})
}

// A JoinRequest is somebody's wish to join a group by a link.
type JoinRequest struct {
	Owner crypto.PublicKey
	Group crypto.GroupID
	Link  string // its ID
	From  crypto.PublicKey
	Name  string // untrusted text, which the newcomer has chosen
	Time  time.Time
}

func requestOf(o *invite.Offer, key crypto.PublicKey, a invite.Applicant) JoinRequest {
	return JoinRequest{o.Owner, o.Group, linkOf(&o.Link, "").ID, key, a.Name, a.Asked}
}

// JoinRequests returns the requests that wait for this identity's approval, oldest first. A link holds up to 256.
// Trace.JoinRequest reports new ones.
func (g *Group) JoinRequests(ctx context.Context) (all []JoinRequest, _ error) {
	s := g.parts.table.get(g.name).State
	offers, err := g.parts.desk.offers(ctx, g.name)
	for _, o := range offers {
		for key, a := range o.Applicants {
			if a.Waiting && !o.HasEnded(s) && !s.Has(key) {
				all = append(all, requestOf(o, key, a))
			}
		}
	}
	slices.SortFunc(all, func(a, b JoinRequest) int {
		return cmp.Or(a.Time.Compare(b.Time), slices.Compare(a.From[:], b.From[:]))
	})
	return all, err
}

// Approve adds a key whose request waits. If the link has ended or is used up by now, or the group is full, it
// refuses the request instead, and returns that reason. Other errors are those of [Group.Add].
func (g *Group) Approve(ctx context.Context, key crypto.PublicKey) error {
	d := g.parts.desk
	s, err := d.compare(ctx, g.name)
	if err != nil {
		return err
	}
	var refusal error // under another link, the key may fare better
	err = d.withOffers(ctx, g.name, errNoRequest, func(o *invite.Offer) (bool, error) {
		a := o.Applicants[key]
		if !a.Waiting {
			return false, nil
		}
		v := o.Judge(s, key, a.Asked, true)
		refusal = refusals[v]
		err := d.carryOut(ctx, o, s, key, a, v)
		return err != nil || refusal == nil, err
	})
	return cmp.Or(refusal, err)
}

// Decline refuses a request that waits. The key cannot use that link again.
func (g *Group) Decline(ctx context.Context, key crypto.PublicKey) error {
	d, missing := g.parts.desk, errNoRequest
	err := d.withOffers(ctx, g.name, nil, func(o *invite.Offer) (_ bool, err error) {
		if a := o.Applicants[key]; a.Waiting {
			missing, err = nil, d.refuse(ctx, o, key, a, invite.Declined)
		}
		return err != nil, err
	})
	return cmp.Or(err, missing)
}
