package node

import (
	"fmt"
	"html"
	"net/http"
)

// What Config.Remedy is asked about, in place of a dialect, if a link's page is missing.
const (
	invitationPage = "invitation-page"
	downloadPage   = "download-page"
)

// missingPages returns what browsers get if they open a link at a relay that does not serve its page, by the last
// segment of the link's path. The real pages are mounted in front of the node, so their requests never arrive here.
func missingPages(scheme string, remedy func(scheme, dialect string) string) map[string]http.Handler {
	return map[string]http.Handler{
		"demo": missingPage{
			title: "This relay has no page for invitations", command: "sotto group join LINK",
			remedy: func() string { return remedy(scheme, invitationPage) },
		},
		"file": missingPage{
			title: "This relay has no download page", command: "sotto get LINK",
			remedy: func() string { return remedy(scheme, downloadPage) },
		},
	}
}

// A missingPage tells the holder of a link how to use it without a browser. It has no script and loads nothing, so the
// secret in the link's fragment stays in the browser.
type missingPage struct {
	title, command string
	remedy         func() string
}

const missingPageHTML = `<!doctype html>
<html lang="en">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>%[1]s</title>
<h1>%[1]s</h1>
<p>You can still use your link. Copy all of it, including the part after the # sign, and paste it into the application
that made it. With the program sotto, run <code>%[2]s</code>, with the link in quotes.</p>
<p>If you run this relay and want such links to open in a browser: %[3]s.</p>
`

func (p missingPage) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	header := w.Header()
	header.Set("Content-Type", "text/html; charset=utf-8")
	header.Set("Content-Security-Policy", "default-src 'none'; frame-ancestors 'none'")
	header.Set("Cache-Control", "no-store") // the operator may add the real page
	w.WriteHeader(http.StatusNotFound)
	fmt.Fprintf(w, missingPageHTML, p.title, p.command, html.EscapeString(p.remedy()))
}
