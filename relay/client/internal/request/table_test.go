package request

import (
	"io"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
)

func TestOnlyDoIsSentAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := NewTable()
		table.Connect()
		_, err := table.Post([]byte("posted"), nil)
		require.NoError(t, err)
		result := make(chan error)
		go func() {
			_, err := table.Do(t.Context(), []byte("done"))
			result <- err
		}()
		synctest.Wait()
		table.Disconnect()
		table.Connect()
		c := table.pop()
		require.Equal(t, "done", string(c.Body))
		require.Nil(t, table.pop())
		table.Fail(c.ID, io.EOF)
		require.Equal(t, io.EOF, <-result)
	})
}

func TestWithdraw(t *testing.T) {
	table := NewTable()
	table.Connect()
	unexpected := func(*frame.Response, error) { t.Error("a withdrawn call was answered") }
	sent, _ := table.Post(nil, unexpected)
	queued, _ := table.Post(nil, unexpected)
	require.Same(t, sent, table.pop())
	require.False(t, table.Withdraw(sent))
	require.True(t, table.Withdraw(queued))
	require.Nil(t, table.pop())
	table.Close(io.EOF)
}

func TestCloseEndsWaitForSlot(t *testing.T) {
	table := NewTable()
	for range MaxOpen {
		_, err := table.Reserve(t.Context())
		require.NoError(t, err)
	}
	table.Close(io.EOF)
	_, err := table.Do(t.Context(), nil)
	require.Equal(t, io.EOF, err)
}
