package webpush

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/internal/httpconn"
	"github.com/sotto-relay/sotto/relay/internal/push"
)

// This file has what push services expect of a request, and what their answers mean. The sources are:
//
//   - https://developer.apple.com/documentation/usernotifications/sending-web-push-notifications-in-web-apps-and-browsers
//   - https://github.com/mozilla-services/autopush-rs
//   - https://firebase.google.com/docs/cloud-messaging/scale-fcm
//   - https://learn.microsoft.com/en-us/windows/apps/design/shell/tiles-and-notifications/push-request-response-headers
//   - https://docs.ntfy.sh/config/#rate-limiting

const (
	keepSeconds = "604800" // how long a service keeps a push for a device that is off; an inbox does the same

	mozillaDomain = "push.services.mozilla.com"
	googleDomain  = "fcm.googleapis.com"

	// Google asks for these pauses before a repeat, and after a 429 that names none.
	googleRetryPause    = 10 * time.Second
	googleThrottlePause = time.Minute

	maxAnswer = 4 << 10 // bytes that are read
	maxReason = 200     // bytes that are logged
)

// Microsoft's service throttles with 406. ntfy answers 507 while it knows no subscriber whose rate it could charge.
var throttling = []int{http.StatusTooManyRequests, http.StatusNotAcceptable, http.StatusInsufficientStorage}

func isAt(endpoint *url.URL, domain string) bool {
	host := strings.ToLower(strings.TrimSuffix(endpoint.Hostname(), "."))
	return strings.HasSuffix("."+host, "."+domain)
}

func requestHeader(endpoint *url.URL, authorization string) http.Header {
	header := http.Header{
		"Authorization": {authorization}, "Content-Encoding": {"aes128gcm"}, "Content-Type": {"application/octet-stream"},
		"Ttl": {keepSeconds}, "Urgency": {"high"},
	}
	// Mozilla drops the registration of a browser for which about 100 pushes have waited, and a push replaces the one with
	// its topic. The topic is constant because it is not encrypted. Google would delay pushes that have one.
	if isAt(endpoint, mozillaDomain) {
		header.Set("Topic", "push")
	}
	return header
}

// readAnswer returns nil if the service has accepted the push, and otherwise a *push.Refusal.
func readAnswer(endpoint *url.URL, response *http.Response) error {
	body, _ := io.ReadAll(io.LimitReader(response.Body, maxAnswer)) // also so that the connection can be used again
	status := httpconn.StatusOf(response)

	// Microsoft's service can report a failure in a header of a response with 200.
	microsoft := strings.ToLower(cmp.Or(response.Header.Get("X-Wns-Status"), response.Header.Get("X-Wns-Notificationstatus")))
	refusal := &push.Refusal{Err: status, Status: status.Code, RetryAfter: status.RetryAfter}
	refusal.Throttled = slices.Contains(throttling, status.Code) || microsoft == "channelthrottled"
	refusal.Temporary = refusal.Throttled || status.IsTemporary()
	switch {
	case status.Redirect != nil:
		refusal.Err = fmt.Errorf("%w (status %d)", status.Redirect, status.Code)
	case status.Code/100 != 2:
	case refusal.Throttled || microsoft == "dropped":
		refusal.Err = fmt.Errorf("the server reports the push as %s", microsoft)
	default:
		return nil
	}

	if isAt(endpoint, googleDomain) {
		if refusal.Throttled && refusal.RetryAfter == 0 {
			refusal.RetryAfter = googleThrottlePause
		}
		refusal.RetryAfter = max(refusal.RetryAfter, googleRetryPause)
	}
	if reason := loggable(cmp.Or(response.Header.Get("X-Wns-Error-Description"), string(body)), endpoint); reason != "" {
		refusal.Err = fmt.Errorf("%w: %+q", refusal.Err, reason)
	}
	return refusal
}

// tokenPattern matches what could be part of an endpoint or a VAPID token, but none of the reasons that services document.
var tokenPattern = regexp.MustCompile(`[\w%+/=-]{24,}`)

// loggable shortens a service's reason, and removes the secrets that it may repeat.
func loggable(reason string, endpoint *url.URL) string {
	const shortestSecret = 4
	for _, secret := range []string{endpoint.RawQuery, path.Base(endpoint.Path)} {
		if len(secret) >= shortestSecret {
			reason = strings.ReplaceAll(reason, secret, "...")
		}
	}
	reason = tokenPattern.ReplaceAllString(reason, "...")
	reason = strings.Join(strings.Fields(reason), " ")
	if len(reason) > maxReason {
		return reason[:maxReason] + "..."
	}
	return reason
}
