package probe

import (
	"context"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/httpconn"
	"github.com/sotto-relay/sotto/internal/wire/fileframe"
	"github.com/sotto-relay/sotto/internal/wire/passwire"
)

// A linkPage is the page that one kind of link opens.
type linkPage struct {
	links, path string
	flag        string // flag is the flag that makes the relay serve the page.

	// The feature of a private relay that lets outsiders use such links, and its flag.
	publicFeature, publicFlag string
}

func (d *doctor) checkInvitations(ctx context.Context) (status, text, advice string) {
	return d.checkPage(ctx, linkPage{
		links: "invitation links", path: "/demo/", flag: "--demo",
		publicFeature: passwire.GuestsFeature, publicFlag: "--guests",
	})
}

func (d *doctor) checkFileLinks(ctx context.Context) (status, text, advice string) {
	return d.checkPage(ctx, linkPage{
		links: "links to files", path: "/file/", flag: "--file-links",
		publicFeature: fileframe.PublicFeature, publicFlag: "--public-file-links",
	})
}

// checkPage checks that a browser gets a page, and can use the relay from there.
func (d *doctor) checkPage(ctx context.Context, p linkPage) (status, text, advice string) {
	doNotOpen := p.links + " do not open in a browser, because "
	response, err := d.get(ctx, p.path)
	switch {
	case err != nil:
		return statusWarn, "cannot tell whether " + p.links + " open in a browser: " + err.Error(), "does the port speak HTTP?"
	case response.StatusCode/100 == 3:
		return statusWarn, "the page for " + p.links + " redirects to " + httpconn.RedirectOf(response).Target(),
			"let any proxy pass " + p.path + " to the relay, which needs " + p.flag
	case response.StatusCode != http.StatusOK || !strings.HasPrefix(response.Header.Get("Content-Type"), "text/html"):
		return statusWarn, doNotOpen + "the relay has no page at " + p.path,
			"if you use them, start it with " + p.flag + ", and let any proxy pass that path"
	case !d.IsTLS() && !isLocalHost(d.URL.Hostname()):
		return statusWarn, doNotOpen + "the page needs TLS on other machines",
			`use --listen "wss://:443?acme=DOMAIN", or a proxy with TLS`
	case d.refusesOwnOrigin(ctx):
		return statusWarn, doNotOpen + "the relay refuses its own pages", "add --origin " + d.URL.Host
	case d.Token != "" && !slices.Contains(d.capabilities.Features, p.publicFeature) && d.refusesStrangers(ctx):
		return statusWarn, p.links + " open in a browser, but ask for a token",
			"if a link should be enough, start the relay with " + p.publicFlag
	}
	return statusOK, p.links + " open in a browser", ""
}

// isLocalHost reports whether browsers give the pages of a host their cryptography without TLS.
func isLocalHost(host string) bool {
	address, err := netip.ParseAddr(host)
	return host == "localhost" || strings.HasSuffix(host, ".localhost") || err == nil && address.IsLoopback()
}

// refusesOwnOrigin reports whether the relay refuses the WebSocket of a page that it has served.
func (d *doctor) refusesOwnOrigin(ctx context.Context) bool {
	origin := "http://" + d.URL.Host
	if d.IsTLS() {
		origin = "https://" + strings.TrimSuffix(d.URL.Host, ":443")
	}
	response, err := d.Get(ctx, *d.URL, http.Header{
		"Origin":                {origin},
		"Connection":            {"Upgrade"},
		"Upgrade":               {"websocket"},
		"Sec-Websocket-Version": {"13"},
		"Sec-Websocket-Key":     {"AAAAAAAAAAAAAAAAAAAAAA=="},
	})
	return err == nil && response.StatusCode == http.StatusForbidden
}

// refusesStrangers reports whether a login fails without the token.
func (d *doctor) refusesStrangers(ctx context.Context) bool {
	id, err := crypto.GenerateIdentity()
	if err != nil {
		return false
	}
	remote := *d.Remote
	remote.Token = ""
	options := *d.DoctorOptions
	options.Remote = &remote
	stranger, err := (&doctor{DoctorOptions: &options}).logIn(ctx, id)
	if err == nil {
		stranger.Close()
	}
	return err != nil
}
