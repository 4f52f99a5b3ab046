package direct_test

import (
	"log"
	"sync/atomic"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/channel/direct"
	"github.com/sotto-relay/sotto/relay/client/pairing"
)

// Both sides make their Mux like this, and then listen and dial as usual.
func Example() {
	var (
		c      *client.Client   // from dial.Connect
		friend crypto.PublicKey // the other side's key
	)
	paths := direct.New(channel.Allow(friend), nil)
	mux := channel.New(c, &channel.Options{Direct: paths})
	defer mux.Close()
}

// With a short code, the peer's key is not known beforehand. Allow only the one that has proved the code.
func Example_pairing() {
	var c *client.Client // from dial.Connect
	var verified atomic.Value
	paths := direct.New(func(key crypto.PublicKey) bool { return verified.Load() == key }, nil)
	invitation, err := pairing.Invite(c, &pairing.Options{ // the other side passes the same to pairing.Join
		Purpose:  "example.org/backup",
		Channel:  &channel.Options{Direct: paths},
		Verified: func(key crypto.PublicKey) { verified.Store(key) },
	})
	if err != nil {
		log.Fatal(err)
	}
	log.Print(invitation.Code())
}
