//go:build long || medium

package sweep

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
)

// TestOutage checks that clients neither lose letters nor besiege a store that is down for a minute.
func TestOutage(t *testing.T) {
	testenv.Long(t)
	for name, o := range map[string]longOutage{
		"connected":           {stores: []string{"Store", "State"}},
		"reconnecting":        {stores: []string{"Store", "State"}, cutsConnections: true},
		"reconnecting, inbox": {stores: []string{"Store"}, cutsConnections: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, o.test)
		})
	}
}

type longOutage struct {
	stores          []string
	cutsConnections bool
}

func (o longOutage) test(t *testing.T) {
	const maxCallsPerClient = 30
	devices := make([]*person, 1000)
	if testenv.Quick() {
		devices = devices[:20]
	}
	w := newWorld(t, new(injector))
	w.startRelay()
	backend := w.newPerson("backend")
	backend.start()
	backend.stop() // so that its letters have to be stored
	for i := range devices {
		devices[i] = w.newPerson(fmt.Sprint("device", i)).withStore()
		devices[i].start()
	}
	writeAll := func(n int) {
		for _, device := range devices {
			device.write(backend, n, client.NoWait())
		}
	}
	writeAll(1)
	time.Sleep(10 * time.Second)

	w.faults.setDown(o.stores...)
	if o.cutsConnections {
		w.cutConnections()
	}
	for _, letters := range []int{5, 1, 1, 1} {
		writeAll(letters)
		time.Sleep(15 * time.Second)
	}
	w.faults.setDown()
	calls := w.faults.failed()
	t.Logf("%d clients have caused %d calls", len(devices), calls)
	w.check(calls >= len(devices) && calls <= maxCallsPerClient*len(devices), "want 1 to %d for each", maxCallsPerClient)

	backend.start()
	backend.readLetters()
	w.awaitArrival()
}
