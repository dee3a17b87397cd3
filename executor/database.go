package executor

import (
	"fmt"
	"time"

	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/plugins"
)

// earlyLooks is how often a new instance's files are examined even if it has no calls. The first
// look comes after a second, and the intervals double.
const earlyLooks = 4

// fileWatch warns once an instance has written a database, which will vanish with it. It belongs
// to the instance's supervisor.
type fileWatch struct {
	in      *instance
	early   *time.Timer
	looks   int
	active  bool      // the previous look found that calls had run
	at      time.Time // of the previous look
	warning error
}

func newFileWatch(in *instance) *fileWatch {
	return &fileWatch{in: in, early: time.NewTimer(time.Second)}
}

// look examines the files unless the instance has been idle, and renews the warning.
func (w *fileWatch) look() {
	in, p := w.in, w.in.p
	p.mu.Lock()
	used := in.busy > 0 || in.lastUsed.After(w.at)
	p.mu.Unlock()
	due := w.looks < earlyLooks || used || w.active // a server may save some time after a request
	w.at, w.active = time.Now(), used
	if w.looks++; w.looks < earlyLooks {
		w.early.Reset(time.Second << w.looks)
	}
	if w.warning == nil && due && in.database != nil {
		if path := in.database(in.began.Add(in.fetch), in.spec.Image || in.spec.Runtime == plugins.RuntimeHTTP); path != "" {
			const remedy = "keep data in a table, a bucket or PostgreSQL"
			err := fmt.Errorf("%s/%s writes the database file %.200q, which other instances do not see and which is lost when the instance stops", p.key.App, p.key.Function, path)
			w.warning = errdefs.WithRemedy(err, remedy)
			in.log.platform(fmt.Sprintf("warning: %v; %s", err, remedy))
		}
	}
	if w.warning != nil {
		p.e.shortages.note("database "+p.key.App+"/"+p.key.Function, w.warning)
	}
}
