package main

import (
	"bufio"
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/dial"
)

// visit starts the relay, calls f with a client of it, and stops the relay.
func visit(t *testing.T, dir string, id *crypto.Identity, f func(context.Context, *client.Client)) {
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	output, out := io.Pipe()
	ended := make(chan error, 1)
	go func() {
		err := run(ctx, dir, "127.0.0.1:0", out)
		out.CloseWithError(err)
		ended <- err
	}()
	defer func() {
		stop()
		require.NoError(t, <-ended)
	}()
	url, err := bufio.NewReader(output).ReadString('\n')
	require.NoError(t, err)
	c, err := dial.Connect(ctx, strings.TrimSpace(url), id, nil)
	require.NoError(t, err)
	defer c.Close()
	f(ctx, c)
}

func TestLetterSurvivesRestart(t *testing.T) {
	dir := t.TempDir()
	ann, err := crypto.GenerateIdentity()
	require.NoError(t, err)
	bob, err := crypto.GenerateIdentity()
	require.NoError(t, err)

	visit(t, dir, ann, func(ctx context.Context, c *client.Client) {
		receipt, err := c.Send(ctx, bob.Public(), client.Text("see you at noon"))
		require.NoError(t, err)
		require.Equal(t, client.Stored, receipt.Status)
	})
	var got string
	visit(t, dir, bob, func(ctx context.Context, c *client.Client) {
		for letter, err := range c.Messages(ctx) {
			require.NoError(t, err)
			got = letter.Text()
			break
		}
	})
	require.Equal(t, "see you at noon", got)
}
