//go:build long || medium

package account

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/channel"
)

func TestNoDirectPathsWithoutOptIn(t *testing.T) {
	assert.Nil(t, new(Account).DirectPaths(channel.AllowAll, nil))
}

func TestPathLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		bob, stranger := crypto.PublicKey{1}, crypto.PublicKey{2}
		log := &pathLog{console: &console.Console{Stderr: &out}, peers: make(map[crypto.PublicKey]*peerLog), who: func(key crypto.PublicKey) Contact {
			return Contact{Key: key, Name: map[crypto.PublicKey]string{bob: "bob"}[key]}
		}}
		up := channel.Path{Direct: true, Remote: netip.MustParseAddrPort("192.0.2.7:41234")}
		down := channel.Path{Err: errors.New("direct: the attempt failed: channel: aborted\x1b[2J")}
		for _, p := range []channel.Path{down, down, up, down, down} {
			log.report(bob, p)
		}
		const failure = "sotto: traffic with bob goes through the relay: the attempt failed: aborted\\x1b[2J\n"
		assert.Equal(t, failure+"sotto: using a direct path to bob (192.0.2.7:41234)\n"+failure, out.String())

		for i := range 100 {
			log.report(bob, channel.Path{Err: fmt.Errorf("cause %d", i)})
		}
		assert.Equal(t, 10, strings.Count(out.String(), "\n"))
		out.Reset()
		log.report(stranger, up)
		time.Sleep(10 * time.Second)
		log.report(bob, down)
		assert.Equal(t, "sotto: using a direct path to 02000000 (192.0.2.7:41234)\n"+failure, out.String())
	})
}
