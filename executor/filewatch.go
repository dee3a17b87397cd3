package executor

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/plugins/runtime/container"
)

// earlyLooks is how often a new instance's files are examined even if it has no calls. The first
// look comes after a second, and the intervals double.
const earlyLooks = 4

// fileWatch warns once an instance has written a database or an upload, which will vanish with it,
// and while its runtime marks it as unhealthy. It belongs to the instance's supervisor.
type fileWatch struct {
	in     *instance
	early  *time.Timer
	looks  int
	active bool      // the previous look found that calls had run
	at     time.Time // of the previous look
	found  sandbox.Written
	logged sandbox.Written // the first of each kind
}

func newFileWatch(in *instance) *fileWatch {
	return &fileWatch{in: in, early: time.NewTimer(time.Second)}
}

// look examines the files unless the instance has been idle, and renews the warning.
func (w *fileWatch) look() {
	w.lookAtHealth()
	used := w.used()
	due := w.looks < earlyLooks || used || w.active // a server may save some time after a request
	w.at = time.Now()
	w.active = used
	w.looks++
	if w.looks < earlyLooks {
		w.early.Reset(time.Second << w.looks)
	}
	if due {
		w.search()
	}
	w.warn()
}

// lastLook finds what a web server has written since the previous look, just before it is lost.
// It does not delay an urgent kill.
func (w *fileWatch) lastLook() {
	w.in.p.mu.Lock()
	urgent := w.in.stopping.when == killNow
	w.in.p.mu.Unlock()
	due := w.active || w.used()
	if due && !urgent && w.in.spec.traits().WebServer {
		w.search()
		w.warn()
	}
}

// used reports whether calls have run since the previous look.
func (w *fileWatch) used() bool {
	w.in.p.mu.Lock()
	defer w.in.p.mu.Unlock()
	return w.in.Busy() > 0 || w.in.lastUsed.After(w.at)
}

// search updates w.found. It forgets a file that has gone, such as an upload on its way to a bucket.
func (w *fileWatch) search() { w.found = w.in.searchFiles() }

// searchFiles returns what a ready instance has written, and will lose. It notes the database for [instance.holdsData].
func (in *instance) searchFiles() sandbox.Written {
	found := in.writtenExcept(nil)
	in.database.Store(&found.Database)
	return found
}

// writtenExcept searches the files. It leaves out the databases that match some patterns, or those of the version.
func (in *instance) writtenExcept(temporary []string) sandbox.Written {
	traits := in.spec.traits()
	if in.written == nil || traits.CachesDatabases {
		return sandbox.Written{}
	}
	q := sandbox.WrittenQuery{
		Began: in.began.Add(in.fetch), WorkDir: in.spec.Image || traits.WebServer, Volumes: in.volumes,
		Temporary: slices.Concat(in.spec.Temporary, temporary), Known: in.knownDatabase(),
	}
	if traits.WebServer {
		q.Ready = in.readyAt
	}
	return in.written(q)
}

func (w *fileWatch) warn() {
	switch {
	case w.found.Database != "":
		w.report("database file", w.found.Database, "keep data in a table, a bucket or PostgreSQL", &w.logged.Database)
	case w.found.File != "":
		w.report("file", w.found.File, "keep uploads in a bucket, and disposable files in a folder named tmp or cache", &w.logged.File)
	}
}

// report renews the status's warning about a file, and logs it unless one of its kind has been logged.
func (w *fileWatch) report(kind, path, remedy string, logged *string) {
	p := w.in.p
	function := p.key.App + "/" + p.key.Function
	err := fmt.Errorf("%s writes the %s %.200q, which other instances do not see and which is lost when the instance stops", function, kind, path)
	if *logged == "" {
		*logged = path
		w.in.log.Platform(fmt.Sprintf("warning: %v; %s", err, remedy))
	}
	p.e.warnings.note("files "+function, errdefs.WithRemedy(err, remedy))
}

func (w *fileWatch) lookAtHealth() {
	if !w.in.spec.traits().WebServer {
		return
	}
	p := w.in.p
	info, err := os.Lstat(filepath.Join(w.in.dir, container.UnhealthyFile))
	if err != nil || info.Size() == 0 {
		w.clearHealth()
		return
	}
	w.setUnhealthy(true)
	p.e.warnings.note("health "+p.key.String(), errdefs.WithRemedy(
		fmt.Errorf("an instance of %v fails its health check, and has no healthy replacement yet", p.key),
		fmt.Sprintf("`covey logs %s/%s` has the reason", p.key.App, p.key.Function)))
}

// clearHealth withdraws the warning. Another unhealthy instance renews it at its next look.
func (w *fileWatch) clearHealth() {
	wasUnhealthy := w.setUnhealthy(false)
	if wasUnhealthy {
		w.in.p.e.warnings.forget("health " + w.in.p.key.String())
	}
}

func (w *fileWatch) setUnhealthy(unhealthy bool) (before bool) {
	w.in.p.mu.Lock()
	defer w.in.p.mu.Unlock()
	before = w.in.Unhealthy
	w.in.Unhealthy = unhealthy
	return before
}
