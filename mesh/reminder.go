package mesh

import (
	"log/slog"
	"sync"
	"time"
)

// runGrace is how long a Mesh may be in use before Run is called. Programs usually start Run and
// their listeners in goroutines of their own, in any order.
const runGrace = 5 * time.Second

// A runReminder logs one error if a Mesh is in use and has not been started. Its mutex may be
// taken under the mesh's lock.
type runReminder struct {
	log *slog.Logger

	mu        sync.Mutex
	timer     *time.Timer // set at the first use
	dismissed bool
}

// used notes that the server has called a Mesh that is not running yet.
func (r *runReminder) used() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.timer == nil && !r.dismissed {
		r.timer = time.AfterFunc(runGrace, func() {
			r.log.Error("mesh: the mesh is in use but has not been started, so this relay links with no other; call Mesh.Run with the server whose Mesh field it is")
		})
	}
}

// dismiss is called by Run and Stop.
func (r *runReminder) dismiss() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.dismissed = true
	if r.timer != nil {
		r.timer.Stop()
	}
}
