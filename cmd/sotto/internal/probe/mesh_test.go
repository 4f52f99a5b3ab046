//go:build long || medium

package probe

import (
	"context"
	"io"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
)

// A lateContext is done some time after its deadline, as on a busy machine.
type lateContext struct {
	context.Context
	deadline time.Time
}

func (c lateContext) Deadline() (time.Time, bool) { return c.deadline, true }

func TestMeshTimeoutThatTheSocketNoticesFirst(t *testing.T) {
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer silent.Close()
	remote, err := account.ParseRemote("--relay", "ws://"+silent.Addr().String(), "")
	require.NoError(t, err)
	a := &account.Account{Remote: remote, Console: &console.Console{Stderr: io.Discard}, RelayKey: new(crypto.PublicKey)}

	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	late := lateContext{ctx, time.Now().Add(50 * time.Millisecond)}
	assert.ErrorContains(t, MeshPeers(late, &MeshOptions{Account: a, Timeout: time.Minute}), "within --timeout")
}
