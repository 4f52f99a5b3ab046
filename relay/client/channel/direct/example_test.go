package direct_test

import (
	"log"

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
	paths := direct.New(channel.Allow(friend), &direct.Options{
		Changed: func(_ crypto.PublicKey, p channel.Path) { log.Println("direct:", p.Direct, p.Err) },
	})
	mux := channel.New(c, &channel.Options{Direct: paths})
	defer mux.Close()
}
