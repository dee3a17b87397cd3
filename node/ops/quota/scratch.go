package quota

import (
	"fmt"
	"sync"

	"github.com/covey-dev/covey/internal/capacity"
)

// Scratch reserves a scratch disk on this node until release is called. An account's disks may
// together be as large as its quota. It measures nothing, so instances start without a quorum.
// The error is a *capacity.ScratchError if only the account's other disks are in the way.
func (q *Quotas) Scratch(app string, bytes uint64) (release func(), err error) {
	app = q.accountOf(app)
	limit := q.Limit(app)
	q.mu.Lock()
	defer q.mu.Unlock()
	a := q.accountLocked(app)
	if a.scratch+bytes > limit {
		err := fmt.Errorf("the scratch disks of app %s would take %d of %d MiB on this node; lower scratch or maxInstances, or run `covey app limits '%[1]s' --max-storage SIZE`",
			app, (a.scratch+bytes)>>20, limit>>20)
		if bytes > limit {
			return nil, err
		}
		return nil, &capacity.ScratchError{Reason: err.Error(), Competes: func(other string) bool { return q.accountOf(other) == app }}
	}
	a.scratch += bytes
	return sync.OnceFunc(func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		a.scratch -= bytes
	}), nil
}
