package probe

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/internal/netconn"
)

// MeshOptions holds the arguments of sotto mesh.
type MeshOptions struct {
	*account.Account
	JSON    bool
	Timeout time.Duration
	Wanted  crypto.PublicKey // the client to find
}

// MeshPeers prints the relays that a relay is linked with.
func MeshPeers(ctx context.Context, o *MeshOptions) error { return o.run(ctx, o.peers) }

// MeshFind prints the relay at which a client is connected.
func MeshFind(ctx context.Context, o *MeshOptions) error { return o.run(ctx, o.find) }

// run logs in and calls ask, within the timeout.
func (o *MeshOptions) run(ctx context.Context, ask func(context.Context, *Client) error) (err error) {
	if o.KnownRelays == "" && o.RelayKey == nil {
		if o.KnownRelays, err = account.FindKnownRelays(o.Console, o.Address, o.IdentityFile); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	err = o.logIn(ctx, ask)
	if deadline, _ := ctx.Deadline(); !time.Now().Before(deadline) {
		<-ctx.Done() // a socket can notice the deadline before the context does
	}
	if err != nil && !errors.Is(err, netconn.ErrNoChallenge) {
		err = cmp.Or(ctx.Err(), err)
	}
	return o.Explain(ctx, err)
}

func (o *MeshOptions) logIn(ctx context.Context, ask func(context.Context, *Client) error) error {
	id, err := o.identity()
	if err != nil {
		return err
	}
	if o.IdentityFile != "" {
		o.Key = id.Public()
	}
	dial, err := o.Dialer()
	if err != nil {
		return err
	}
	expect, err := handshake.Expect(o.RelayKey, handshake.NewFileTrust(o.KnownRelays), o.Address)
	if err != nil {
		return err
	}
	c, err := loginWith(ctx, dial, &brepclient.ClientOptions{Identity: id, Expect: expect, Token: o.Token, Secondary: true, ManualAck: true})
	if err != nil {
		return err
	}
	defer c.Close()
	return ask(ctx, c)
}

// identity returns the identity to ask with.
func (o *MeshOptions) identity() (*crypto.Identity, error) {
	if o.IdentityFile == "" {
		return crypto.GenerateIdentity()
	}
	return account.LoadIdentity(o.Console, o.IdentityFile)
}

// peers prints the relays that the relay lists.
func (o *MeshOptions) peers(ctx context.Context, c *Client) error {
	answer, err := c.nodeInfo(ctx, frame.NodeInfo{Subtype: frame.NodeInfoRequestServers}, frame.NodeInfoResponseServers)
	if err != nil {
		return err
	}
	for _, s := range answer.Servers {
		self := crypto.PublicKey(s.Key) == c.relay().Key
		if o.JSON {
			err = console.WriteJSON(o.Console.Stdout, struct {
				Key     string `json:"key"`
				Address string `json:"address"`
				Self    bool   `json:"self"` // it is the relay that was asked
			}{hex.EncodeToString(s.Key[:]), s.Address, self})
		} else {
			line := hex.EncodeToString(s.Key[:]) + "  " + console.Printable(s.Address)
			if self {
				line += "  (itself)"
			}
			_, err = fmt.Fprintln(o.Console.Stdout, line)
		}
		if err != nil {
			return err
		}
	}
	if len(answer.Servers) == 0 {
		o.Console.Warnf("the relay at %s lists no relays; it may have links all the same, since it lists only its peers and the relays that run with --advertise", o.Address)
	}
	return nil
}

// find shows whether a client is connected.
func (o *MeshOptions) find(ctx context.Context, c *Client) error {
	answer, err := c.nodeInfo(ctx, frame.NodeInfo{Subtype: frame.NodeInfoQueryClient, Client: o.Wanted}, frame.NodeInfoQueryResponse)
	if err != nil {
		return err
	}
	if o.JSON {
		relay := ""
		if answer.Found {
			relay = hex.EncodeToString(answer.Relay[:])
		}
		return console.WriteJSON(o.Console.Stdout, struct {
			Key   string `json:"key"`
			Found bool   `json:"found"`
			Relay string `json:"relay,omitempty"`
		}{o.Wanted.String(), answer.Found, relay})
	}
	text := "not found"
	if answer.Found {
		text = "found at the relay " + hex.EncodeToString(answer.Relay[:])
	}
	_, err = fmt.Fprintln(o.Console.Stdout, text)
	return err
}
