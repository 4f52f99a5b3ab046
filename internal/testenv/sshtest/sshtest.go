// Package sshtest runs a real SSH session over a connection that a test provides.
package sshtest

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"io"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/crypto/ssh"
)

// ExitStatus is how every command at a server of [Serve] ends.
const ExitStatus = 7

func hostKey() (ssh.Signer, error) {
	return ssh.NewSignerFromKey(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)))
}

// Serve is an SSH server on conn, at which every command copies its input to its output. It returns
// when the client has left.
func Serve(conn net.Conn) error {
	key, err := hostKey()
	if err != nil {
		return err
	}
	config := &ssh.ServerConfig{NoClientAuth: true}
	config.AddHostKey(key)
	server, sessions, requests, err := ssh.NewServerConn(conn, config)
	if err != nil {
		return err
	}
	defer server.Close()
	go ssh.DiscardRequests(requests)
	for offer := range sessions {
		if err := echo(offer); err != nil {
			return err
		}
	}
	return nil
}

func echo(offer ssh.NewChannel) error {
	session, requests, err := offer.Accept()
	if err != nil {
		return err
	}
	defer session.Close()
	go func() {
		for r := range requests {
			_ = r.Reply(r.Type == "exec", nil) // a failure also ends the copy
		}
	}()
	if _, err := io.Copy(session, session); err != nil {
		return err
	}
	_, err = session.SendRequest("exit-status", false, ssh.Marshal(struct{ Status uint32 }{ExitStatus}))
	return err
}

// Check runs a command at a server of [Serve], and checks its output and exit status. The data
// exceeds the windows of both SSH and a channel, and makes SSH change its keys. Check closes conn.
func Check(t *testing.T, conn net.Conn) {
	t.Helper()
	key, err := hostKey()
	require.NoError(t, err)
	config := &ssh.ClientConfig{User: "test", HostKeyCallback: ssh.FixedHostKey(key.PublicKey())}
	config.RekeyThreshold = 1 << 20
	c, sessions, requests, err := ssh.NewClientConn(conn, "test", config)
	require.NoError(t, err)
	client := ssh.NewClient(c, sessions, requests)
	defer client.Close()
	session, err := client.NewSession()
	require.NoError(t, err)
	input := make([]byte, 3<<20)
	_, _ = rand.Read(input) // never fails
	session.Stdin = bytes.NewReader(input)
	output, err := session.Output("cat")
	var exit *ssh.ExitError
	require.ErrorAs(t, err, &exit)
	require.Equal(t, ExitStatus, exit.ExitStatus())
	require.True(t, bytes.Equal(input, output), "the output of %d bytes differs from the input", len(output))
}
