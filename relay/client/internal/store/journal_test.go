package store

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
)

// A busyState counts its deletions, and fails them while it is busy.
type busyState struct {
	inbox.State
	isBusy            atomic.Bool
	failed, succeeded atomic.Int32
}

func (s *busyState) Delete(context.Context, string, string) error {
	if s.isBusy.Load() {
		s.failed.Add(1)
		return errors.New("the disk is busy")
	}
	s.succeeded.Add(1)
	return nil
}

// If Erase waited, then after a crash the next client would send a letter whose failure has been reported.
func TestEraseDoesNotWaitForThePauseAfterAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		state := new(busyState)
		j := newJournal(&bucket{state: state, report: func(error) {}})
		defer j.Close()
		state.isBusy.Store(true)
		j.Erase(1)
		synctest.Wait()
		require.EqualValues(t, 1, state.failed.Load())

		time.Sleep(time.Minute)
		synctest.Wait()
		state.isBusy.Store(false)
		j.Erase(2)
		synctest.Wait()
		require.EqualValues(t, 2, state.succeeded.Load())
	})
}
