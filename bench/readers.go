package main

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
)

const (
	slowRate      = 500 << 10 // bytes per second
	loginInterval = 100 * time.Millisecond

	// The last bytes of the loopback addresses from which clients connect.
	crowdHost, ownerHost, visitorHost = 1, 2, 3
)

// memoryLimit is the baseline of a relay's peak memory.
func memoryLimit(mib int) measurement {
	return func(*trial) (sample, error) { return sample{value: float64(mib)}, nil }
}

// underLimit starts a relay with default limits and the given memory, and measures its peak memory in MiB
// while load runs. The trial fails unless user 1 can log in from another address throughout.
func underLimit(t *trial, mib int, flags []string, load func() error) (sample, error) {
	t.env = []string{fmt.Sprintf("GOMEMLIMIT=%dMiB", mib)}
	if err := startSotto(t, "tcp", "brep", flags...); err != nil {
		return sample{}, err
	}
	t.senders.Go(func() {
		for ; t.running(); t.sleep(loginInterval) {
			p, err := loginFrom(t, visitorHost, 1)
			if err != nil {
				t.fail(fmt.Errorf("a login from another address has failed: %w", err))
				return
			}
			p.conn.Close()
		}
	})
	err := load()
	t.stopping.Store(true)
	return sample{value: peakMemory(t.server.pid)}, err
}

// slowReaders measures a relay with 512 MiB whose group's members all download large posts at slowRate.
func slowReaders(posts int, flags ...string) measurement {
	return func(t *trial) (sample, error) {
		return underLimit(t, 512, flags, func() error {
			owner, members, feed, err := gatherCrowd(t, t.crowd)
			if err != nil {
				return err
			}
			post := append((&logs.Header{Log: feed, Epoch: 1}).Append(nil, frame.TypeAppend), make([]byte, t.postSize)...)
			_, _ = rand.Read(post[len(post)-t.postSize:]) // never fails
			var readers sync.WaitGroup
			for _, p := range members {
				if err := p.follow(feed); err != nil {
					return err
				}
				readers.Go(func() { t.check(p.download(posts, post)) })
			}
			for range posts {
				t.check(owner.call(frame.TypeAppend, post))
			}
			readers.Wait()
			return nil
		})
	}
}

// idleReads measures a relay with 128 MiB at which connections from one address each try to follow many
// empty logs.
func idleReads(t *trial) (sample, error) {
	return underLimit(t, 128, nil, func() error {
		_, members, feed, err := gatherCrowd(t, t.crowd*4/5)
		if err != nil {
			return err
		}
		var readers sync.WaitGroup
		for _, p := range members {
			readers.Go(func() {
				for n, log := 0, feed; n < 5*t.crowd && t.running(); n++ {
					_, _ = rand.Read(log[len(logs.Group{})+1:])
					if err := p.follow(log); !errors.Is(err, errQuota) {
						t.check(err)
					}
				}
			})
		}
		readers.Wait()
		t.sleep(t.settle) // the relay checks its load once a second
		return nil
	})
}

// A logPeer is a raw client of logs, over TCP.
type logPeer struct{ *brepPeer }

// loginFrom logs a user in from 127.0.0.host. Only Linux has all these addresses by default.
func loginFrom(t *trial, host byte, user int) (logPeer, error) {
	var dialer net.Dialer
	if hasProc() {
		dialer.LocalAddr = &net.TCPAddr{IP: net.IPv4(127, 0, 0, host)}
	}
	w, err := t.server.dialWire(t, &dialer, "")
	if err != nil {
		return logPeer{}, err
	}
	p := &brepPeer{wire: w, key: t.users[user].Public()}
	return logPeer{p}, p.handshake(t.users[user])
}

// gatherCrowd connects user 0 and n members of its new group, and returns them with a feed of that group.
func gatherCrowd(t *trial, n int) (owner logPeer, members []logPeer, feed logs.ID, err error) {
	if owner, err = loginFrom(t, ownerHost, 0); err != nil {
		return owner, nil, feed, err
	}
	var listed []crypto.PublicKey
	for i := range n {
		p, err := loginFrom(t, crowdHost, 2+i)
		if err != nil {
			return owner, nil, feed, err
		}
		members, listed = append(members, p), append(listed, p.key)
	}
	payload, feed, err := firstRoster(t.users[0], crypto.GroupID{1}, owner.relay, listed)
	if err != nil {
		return owner, nil, feed, err
	}
	return owner, members, feed, owner.call(frame.TypeRoster, payload)
}

// firstRoster returns the payload of a new group's ROSTER frame, which has no keys, and a feed of that group.
func firstRoster(
	owner *crypto.Identity, id crypto.GroupID, relay crypto.PublicKey, keys []crypto.PublicKey,
) ([]byte, logs.ID, error) {
	var members []roster.Member
	for _, key := range keys {
		members = append(members, roster.Member{Key: key, Since: 1})
	}
	signed, err := roster.Sign(owner, roster.Roster{
		Admins: roster.SignAdmins(owner, id, 1, nil), Members: members,
		Serial: 1, Epoch: 1, Relay: relay, KeyBlock: make([]byte, 4),
	})
	if err != nil {
		return nil, logs.ID{}, err
	}
	feed := signed.Address().Roster()
	feed[len(logs.Group{})] = byte(logs.KindFeed)
	return slices.Concat([]byte{0}, signed.Encoded, signed.KeyBlock), feed, nil
}

var errQuota = errors.New("quota")

// call sends a frame, and waits for its first reply.
func (p logPeer) call(typ frame.Type, payload []byte) error {
	p.write(&frame.Brep{Type: typ, ID: randomID(), Payload: payload})
	b, err := p.exchange(splitBrep)
	for err == nil && frame.Type(b[frame.BrepTypeOffset]) == frame.TypePing {
		b, err = p.next(splitBrep)
	}
	if err != nil {
		return err
	} else if frame.Type(b[frame.BrepTypeOffset]) != frame.TypeLogReply {
		return unexpectedFrame(b)
	}
	switch reply, err := logs.DecodeReply(b[frame.BrepHeaderSize:]); {
	case err != nil || reply.Code == 0:
		return err
	case reply.Code == frame.CodeQuota:
		return fmt.Errorf("%w: %s", errQuota, reply.Reason)
	default:
		return fmt.Errorf("the relay has refused a frame: %s", reply.Reason)
	}
}

func (p logPeer) follow(log logs.ID) error {
	return p.call(frame.TypeRead, (&logs.Read{Log: log, Credit: math.MaxInt32}).Append(nil))
}

// download reads at slowRate, without keeping anything, until n entries with the given payload have arrived.
func (p logPeer) download(n int, payload []byte) error {
	in := io.MultiReader(bytes.NewReader(p.in), slowReader{p.conn})
	for header := make([]byte, frame.BrepHeaderSize); n > 0; {
		if _, err := io.ReadFull(in, header); err != nil {
			return fmt.Errorf("a slow reader was disconnected: %w", err)
		}
		size := int64(binary.BigEndian.Uint32(header[frame.BrepIDOffset-4:]))
		tail := min(size, int64(len(payload)))
		sum := crc32.NewIEEE()
		_, headErr := io.CopyN(io.Discard, in, size-tail)
		_, tailErr := io.CopyN(sum, in, tail)
		switch err := errors.Join(headErr, tailErr); {
		case err != nil:
			return fmt.Errorf("a slow reader was disconnected: %w", err)
		case tail < int64(len(payload)): // no entry
		case sum.Sum32() != crc32.ChecksumIEEE(payload):
			return errors.New("an entry has changed")
		default:
			n--
		}
	}
	return nil
}

type slowReader struct{ io.Reader }

func (r slowReader) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)
	time.Sleep(time.Duration(n) * time.Second / slowRate)
	return n, err
}
