package direct_test

import (
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/channel/direct"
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
