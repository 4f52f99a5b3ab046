package client

import (
	"context"
	"encoding/base64"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/files"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client/internal/request"
	"github.com/sotto-relay/sotto/relay/client/internal/transfer"
)

// storeFile leaves a file for an absent recipient, from a Client that then exits.
func (r *rig) storeFile(to *crypto.Identity, data []byte) {
	a := r.client(testenv.NumberedIdentity(1), secondary)
	ctx, cancel := context.WithTimeout(r.t.Context(), time.Minute)
	defer cancel()
	status, err := a.SendOrStoreFile(ctx, to.Public(), source("f", data))
	require.NoError(r.t, err)
	require.Equal(r.t, Stored, status)
	send(r.t, a, to, "behind the file")
	require.NoError(r.t, a.Close())
}

func answering(err error) func(*fileReceiver) {
	return func(b *fileReceiver) {
		b.policy.Accept = func(context.Context, FileOffer) (string, error) { return "", err }
	}
}

func TestStoredFile(t *testing.T) {
	testenv.Medium(t)
	for _, deciding := range []time.Duration{time.Second, time.Minute} {
		bubble(t, func(t *testing.T, r *rig) {
			bob, data := testenv.NumberedIdentity(2), content(few(36)*part)
			r.storeFile(bob, data)
			start := time.Now()
			b := r.receiver(bob, func(b *fileReceiver) {
				save := b.policy.Accept
				b.policy.Accept = func(ctx context.Context, o FileOffer) (string, error) {
					time.Sleep(deciding)
					return save(ctx, o)
				}
			})
			next(t, b.Client)
			require.LessOrEqual(t, time.Since(start), 5*time.Second, "parts that wait for the policy hold up letters only briefly")
			time.Sleep(2 * time.Minute)
			b.has("f", data)
			require.Zero(t, r.inboxLen(bob))
		})
	}
}

func TestStoredFileSurvivesPostponingAndRestart(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		bob, data := testenv.NumberedIdentity(2), content(6*part)
		r.storeFile(bob, data)
		b := r.receiver(bob, answering(ErrLater))
		next(t, b.Client)
		time.Sleep(time.Minute)
		require.NoError(t, b.Close())

		b = r.receiver(bob, func(b *fileReceiver) { b.policy.Event = func(FileEvent) { time.Sleep(time.Second) } })
		time.Sleep(2500 * time.Millisecond)
		require.NoError(t, b.Close())
		require.Less(t, r.inboxLen(bob), 7, "some parts were acknowledged")
		require.Equal(t, []string{"hidden"}, b.saved())
		b.start()
		time.Sleep(time.Minute)
		b.has("f", data)
		require.Zero(t, r.inboxLen(bob))
	})
}

func TestStoredFileRefused(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		bob := testenv.NumberedIdentity(2)
		r.storeFile(bob, content(3*part))
		next(t, r.receiver(bob, answering(ErrFileRefused)).Client)
		require.Zero(t, r.inboxLen(bob))
		revoked, trace := revocations()
		r.visit(testenv.NumberedIdentity(1), trace)
		require.Len(t, revoked, 1)
		require.ErrorIs(t, <-revoked, ErrDiscarded)
	})
}

func TestSendOrStoreFileOnline(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		a, bob, data := r.client(testenv.NumberedIdentity(1), secondary), testenv.NumberedIdentity(2), content(3*part)
		r.receiver(bob, answering(ErrLater))
		_, err := a.SendOrStoreFile(t.Context(), bob.Public(), source("f", data))
		require.ErrorIs(t, err, ErrFileRefused)
		require.Zero(t, r.inboxLen(bob))

		b := r.receiver(bob, nil)
		status, err := a.SendOrStoreFile(t.Context(), bob.Public(), source("f", data))
		require.NoError(t, err)
		require.Equal(t, Read, status)
		b.has("f", data)
	})
}

func TestStoredFileWithoutRoom(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		r.limit(relay.DialectLimits{InboxBytes: 10 * part})
		bob, data := testenv.NumberedIdentity(2), content(3*part)
		r.storeFile(bob, data)
		_, err := r.client(testenv.NumberedIdentity(1), nil).SendOrStoreFile(t.Context(), bob.Public(), source("g", data))
		require.True(t, errors.Is(err, ErrQuota), "%v", err)
		b := r.receiver(bob, nil)
		next(t, b.Client)
		require.Zero(t, r.inboxLen(bob))
		require.Equal(t, []string{"f"}, b.saved())
	})
}

func TestAwkwardFileNames(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		a, b := r.client(testenv.NumberedIdentity(1), nil), r.receiver(testenv.NumberedIdentity(2), nil)
		for _, name := range []string{"Re: offer.pdf", "aux.c"} {
			_, err := a.Send(t.Context(), b.id.Public(), File(name, nil))
			require.NoError(t, err)
			require.Equal(t, files.LocalName(name), next(t, b.Client).Name)
			require.NoError(t, a.SendFile(t.Context(), b.id.Public(), source(name, content(1))))
			b.has(files.LocalName(name), content(1))

			// Other clients do not escape names.
			parsed, err := crypto.ParseContent(append([]byte{byte(crypto.File), byte(len(name))}, name...))
			require.NoError(t, err)
			require.Equal(t, File(name, nil).Name, parsed.Name)
		}
	})
}

// Without an inbox, an offer gets no better receipt than Handed until its file is complete.
func TestUnstoredOffersDoNotBlockParts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.store = nil
		b := r.start().receiver(testenv.NumberedIdentity(2), func(b *fileReceiver) {
			b.policy.PerSender = transfer.MaxInFlight
			b.policy.Known = func(crypto.PublicKey) bool { time.Sleep(time.Millisecond); return true }
		})
		a, errs := r.client(testenv.NumberedIdentity(1), nil), make(chan error, transfer.MaxInFlight)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for range transfer.MaxInFlight {
			go func() {
				_, err := a.SendOrStoreFile(ctx, b.id.Public(), source("f", content(2*firstPart)))
				errs <- err
			}()
		}
		for range transfer.MaxInFlight {
			require.NoError(t, <-errs)
		}
	})
}

func TestNoStoredFileForOlderClient(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		bob := testenv.NumberedIdentity(2)
		r.visit(bob, nil)
		r.storeFile(bob, content(part))

		older := r.client(bob, secondary)
		card := base64.StdEncoding.EncodeToString(derivedCard(t, bob).Bytes())
		_, err := older.requests.Do(t.Context(), request.Body("put_card", "card", card))
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err = r.client(testenv.NumberedIdentity(1), nil).SendOrStoreFile(ctx, bob.Public(), source("g", content(part)))
		require.ErrorIs(t, err, context.DeadlineExceeded, "it waits for the receiver")
	})
}

func TestInterruptedStoredFileNeedsItsRoomOnce(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		r.limit(relay.DialectLimits{InboxSenderBytes: 6 * part})
		a, bob, data := r.client(testenv.NumberedIdentity(1), secondary), testenv.NumberedIdentity(2), content(5*part)
		f := source("f", data)
		f.Transfer, f.ReuseParts = [16]byte{1}, true
		f.Progress = func(done int64) {
			if done > 3*part {
				_ = a.Close()
			}
		}
		_, err := a.SendOrStoreFile(t.Context(), bob.Public(), f)
		require.ErrorIs(t, err, ErrClosed)
		_, err = r.client(testenv.NumberedIdentity(1), secondary).SendOrStoreFile(t.Context(), bob.Public(), f)
		require.NoError(t, err)
		b := r.receiver(bob, nil)
		require.Zero(t, r.inboxLen(bob))
		b.has("f", data)
	})
}

func TestWithdrawalSurvivesReceiverExit(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		bob := testenv.NumberedIdentity(2)
		b := r.receiver(bob, func(b *fileReceiver) {
			answering(ErrLater)(b)
			b.policy.Event = func(FileEvent) { time.Sleep(time.Second) }
		})
		_, err := r.client(testenv.NumberedIdentity(1), nil).SendOrStoreFile(t.Context(), bob.Public(), source("f", content(part)))
		require.ErrorIs(t, err, ErrFileRefused)
		synctest.Wait()
		require.NoError(t, b.Close())
		b.start()
		time.Sleep(time.Minute)
		require.Zero(t, r.inboxLen(bob))
	})
}
