package logstore

import (
	"runtime"
	"testing"

	"github.com/stretchr/testify/assert"
)

// Every idle client has a Listener. Spec logs.md, "Notices", states its cost.
func TestMemoryOfIdleListeners(t *testing.T) {
	keys := randomKeys(20_000)
	k := new(keeper)
	k.notifier = newNotifier(k)
	listeners := make([]*Listener, len(keys))
	before := liveHeap()
	for i, key := range keys {
		listeners[i] = &Listener{keeper: k, key: key}
		k.notifier.add(listeners[i])
	}
	each := (liveHeap() - before) / int64(len(keys))
	t.Log(each, "bytes each")
	assert.Less(t, each, int64(224))
	runtime.KeepAlive(keys)

	for _, l := range listeners {
		l.Close()
	}
	assert.Empty(t, k.notifier.listeners)
}
