//go:build long || medium

package compat

// tools/baseline also compiles this file against the release that it records.

import (
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/mesh"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/webpush"
)

// The people around a group with invitation links.
var (
	maker    = identity(30) // owns the group
	joined   = identity(31) // has joined by a link, and subscribes to pushes
	waiting  = identity(32) // waits for approval
	declined = identity(33)
	muted    = identity(34) // causes no pushes
)

// attachment is the content of the stored file. It has several chunks.
var attachment = strings.Repeat("attached ", 8000)

// pushAddress is fixed, because the stored subscription names it. It is below the ports that other tests choose.
const pushAddress = "127.0.0.1:11873"

var pushOptions = webpush.Options{Contact: "mailto:ops@example.org", Allow: []string{pushAddress}}

// servePushes returns the bodies that are sent to pushAddress. Call it outside of a synctest bubble.
func servePushes(t *testing.T) <-chan []byte {
	var l net.Listener
	require.Eventually(t, func() bool {
		var err error
		l, err = net.Listen("tcp", pushAddress)
		return err == nil
	}, time.Minute, 10*time.Millisecond, "another program is using %s", pushAddress)

	bodies := make(chan []byte, 16)
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // an incomplete one fails to open
		bodies <- body
		w.WriteHeader(http.StatusCreated)
	})}
	server.SetKeepAlivesEnabled(false) // an idle connection would stop the bubble's clock
	go func() { _ = server.Serve(l) }()
	t.Cleanup(func() { _ = server.Close() })
	return bodies
}

// newServiceRig returns a relay with logs, stored files and pushes.
func newServiceRig(t *testing.T, dir string) *rig {
	db := openStore(t, dir)
	r := newRigOn(t, db, mesh.Config{Identity: relayID}, func(s *relay.Server) {
		s.Files = db.Files()
		s.Push = must(webpush.New(relayID, pushOptions))
	})
	r.brep.Logs = true
	return r
}
