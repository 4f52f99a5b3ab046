package account

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/channel/direct"
)

// DirectPaths returns the value for channel.Options.Direct, which is nil unless the user has opted in.
// It tells the user which path leads to each of the allowed peers, by the name that who returns.
func (a *Account) DirectPaths(allow func(crypto.PublicKey) bool, who func(crypto.PublicKey) Contact) *channel.Direct {
	if !a.Direct {
		return nil
	}
	a.Console.Warnf("starting on the relay; if the other side also has --direct, it learns your IP addresses and a direct path is tried")
	log := &pathLog{console: a.Console, who: who, peers: make(map[crypto.PublicKey]*peerLog)}
	return direct.New(allow, &direct.Options{Changed: log.report})
}

// WithDirect returns a command line for the other side, with --direct if this side has it.
func (a *Account) WithDirect(command string) string {
	if a.Direct {
		return command + " --direct"
	}
	return command
}

// A pathLog reports changes of path. It leaves out repetitions, and limits the lines for each peer.
type pathLog struct {
	console *console.Console
	who     func(crypto.PublicKey) Contact

	mu    sync.Mutex
	peers map[crypto.PublicKey]*peerLog // only allowed peers have paths
}

type peerLog struct {
	last  string
	lines *rate.Limiter
}

func (l *pathLog) report(key crypto.PublicKey, p channel.Path) {
	contact := l.who(key)
	line := describePath(cmp.Or(contact.Name, contact.Short()), p)
	l.mu.Lock()
	defer l.mu.Unlock()
	peer := l.peers[key]
	if peer == nil {
		peer = &peerLog{lines: rate.NewLimiter(rate.Every(10*time.Second), 10)}
		l.peers[key] = peer
	}
	if line != peer.last && peer.lines.Allow() {
		peer.last = line
		l.console.Warnf("%s", line)
	}
}

var packagePrefixes = strings.NewReplacer("direct: ", "", "channel: ", "", "client: ", "")

func describePath(peer string, p channel.Path) string {
	if p.Direct {
		return fmt.Sprintf("using a direct path to %s (%v)", peer, p.Remote)
	}
	why := packagePrefixes.Replace(fmt.Sprint(p.Err))
	if errors.Is(p.Err, direct.ErrDeclined) {
		why = "a direct path needs --direct on the other side too, and no proxy"
	}
	return fmt.Sprintf("traffic with %s goes through the relay: %s", peer, why)
}
