package client

import (
	"bytes"
	"errors"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client/internal/transfer"
)

// TestFileChanged: a file that changes while it is sent, or cannot be read, ends the
// transfer on both sides.
func TestFileChanged(t *testing.T) {
	testenv.Medium(t)
	broken := errors.New("broken disk")
	for name, at := range map[string]func(n int, b []byte) (int, error){
		"changed": func(_ int, b []byte) (int, error) { b[0]++; return len(b), nil },
		"shrunk":  func(int, []byte) (int, error) { return 0, io.EOF },
		"broken":  func(int, []byte) (int, error) { return 0, broken },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, r *rig) {
				bob := testenv.NumberedIdentity(2)
				a, b := r.client(testenv.NumberedIdentity(1), nil), r.receiver(bob, nil)
				data := content(9 * part)
				err := a.SendFile(t.Context(), bob.Public(), FileSource{
					Name: "a", Size: int64(len(data)), Content: &secondTime{ReaderAt: bytes.NewReader(data), at: at},
				})
				synctest.Wait()
				e, _ := b.last()
				if name == "broken" {
					require.ErrorIs(t, err, broken)
				} else {
					require.ErrorIs(t, err, ErrFileChanged)
				}
				require.ErrorIs(t, e.Err, ErrFileCancelled)
				require.ErrorIs(t, e.Err, ErrFileChanged)
				require.Empty(t, b.saved())
			})
		})
	}
}

// A secondTime reads by itself what is read for the second time.
type secondTime struct {
	*bytes.Reader
	ReaderAt *bytes.Reader
	at       func(n int, b []byte) (int, error)
	read     int64
}

func (s *secondTime) ReadAt(b []byte, off int64) (int, error) {
	n, err := s.ReaderAt.ReadAt(b, off)
	if s.read < s.ReaderAt.Size() {
		s.read += int64(n)
		return n, err
	}
	if off < 4*part {
		return n, err
	}
	return s.at(n, b)
}

// TestFileLegacyRelay: a relay that carries nothing sealed carries no large files.
func TestFileLegacyRelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &fakeRelay{t: t, seed: relaySeed, legacy: true, script: (*fakeConn).hold}
		c, err := r.client(nil)
		require.NoError(t, err)
		require.Equal(t, ErrLegacySession, c.SendFile(t.Context(), testenv.NumberedIdentity(2).Public(), source("a", content(part))))
	})
}

// TestFileRelayFull: a sender waits for room at the relay, and sends what was refused.
func TestFileRelayFull(t *testing.T) {
	testenv.Medium(t)
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.limits.Dialects = map[string]relay.DialectLimits{"brep": {InboxMessages: 3}}
		r.start()
		alice, bob := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)
		a, b := r.client(alice, nil), r.receiver(bob, nil)
		data := content(30 * part)
		going := make(chan struct{})
		var once sync.Once
		f := source("a", data)
		f.Progress = func(done int64) {
			if done > 5*part {
				once.Do(func() { close(going) })
			}
		}
		wait := background(t.Context(), a, bob.Public(), f)
		<-going
		require.NoError(t, b.Close())
		time.Sleep(5 * time.Minute)
		b.start()
		require.NoError(t, wait())
		b.has("a", data)
	})
}

func TestSealedPartWaitsForItsTurn(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		a, bob := r.client(testenv.NumberedIdentity(1), nil), testenv.NumberedIdentity(2)
		offer, err := parts("f", content(10))[0].Content()
		require.NoError(t, err)
		turn, result := make(chan struct{}), make(chan error)
		go func() {
			_, err := fileCourier{s: a.sender}.SendPart(t.Context(), bob.Public(), offer, transfer.PartOptions{After: turn})
			result <- err
		}()
		time.Sleep(time.Second)
		require.Zero(t, r.inboxLen(bob))
		close(turn)
		require.NoError(t, <-result)
		time.Sleep(time.Second)
		require.EqualValues(t, 1, r.inboxLen(bob))
	})
}
