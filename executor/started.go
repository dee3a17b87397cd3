package executor

import (
	"os"
	"path"
	"regexp"
	"syscall"
	"time"

	"github.com/covey-dev/covey/executor/scale"
	"github.com/covey-dev/covey/internal/setting"
)

const (
	// modelBytes is the size from which a cache that a start has filled is taken for a model.
	modelBytes = 16 << 20
	// maxCacheEntries bounds the search for one.
	maxCacheEntries = 2000
)

// modelHost matches the servers from which libraries download a model that is loaded by name.
var modelHost = regexp.MustCompile(`\b(huggingface\.co|hf\.co|openaipublic\.azureedge\.net)\b`)

// Started is what the start of an instance has shown.
type Started struct {
	// CPU is the time that its start has computed.
	CPU time.Duration
	// Download, if set, is evidence that it downloads a model, such as "it connects to huggingface.co".
	Download string
	// Database is the name of a database file that a web app has written, unless its owner has declared that temporary.
	Database string
}

// Started describes an instance of a version that is ready and has served no call, or returns the zero value.
func (e *Executor) Started(spec *Spec) (s Started) {
	p := e.checkedPool(spec)
	if p == nil {
		return s
	}
	var fresh *instance
	p.mu.Lock()
	for in := range p.instances {
		if in.State() == scale.StateReady && in.Calls() == 0 {
			fresh = in
		}
	}
	p.mu.Unlock()
	if fresh == nil {
		return s
	}
	s = Started{CPU: fresh.atReady.CPU, Download: fresh.lookedUp()}
	if fresh.spec.traits().WebServer {
		s.Database = fresh.searchFiles().DatabaseName
	}
	if cached := cacheBytes(fresh.dir); s.Download == "" && cached >= modelBytes {
		s.Download = "it writes " + setting.Rounded(cached) + " to $HOME/.cache"
	}
	return s
}

// Tasks returns [plugins.Conn.Tasks] of the last instance that has become ready for a version's check.
func (e *Executor) Tasks(spec *Spec) []byte {
	p := e.checkedPool(spec)
	if p == nil {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.tasks
}

// checkedPool returns the pool in which a version was checked, or nil.
func (e *Executor) checkedPool(spec *Spec) *pool {
	pools := *e.pools.Load()
	key := spec.Key
	for pools[key] != nil && pools[key].spec.Load().Nonce != spec.Nonce { // another deploy has the number; see Spec.successor
		key.Version++
	}
	return pools[key]
}

// noteLookup is told the names that the instance resolves.
func (in *instance) noteLookup(name string) {
	if modelHost.MatchString(name) {
		in.modelHost.CompareAndSwap(nil, &name)
	}
}

// lookedUp returns Started.Download by the names that the instance has resolved.
func (in *instance) lookedUp() string {
	if name := in.modelHost.Load(); name != nil {
		return modelHostIn(*name)
	}
	return ""
}

// modelHostIn returns Started.Download by a text, such as the error of a start.
func modelHostIn(text string) string {
	if host := modelHost.FindString(text); host != "" {
		return "it connects to " + host
	}
	return ""
}

// cacheBytes returns the size of the files in .cache below an instance's home directory, as far as it can read them.
func cacheBytes(home string) (sum int64) {
	root, err := os.OpenRoot(home) // links must not lead to the node's files
	if err != nil {
		return 0
	}
	defer root.Close()
	dirs := []string{".cache"}
	for left := maxCacheEntries; len(dirs) > 0 && left > 0; dirs = dirs[1:] {
		dir, err := root.OpenFile(dirs[0], os.O_RDONLY|syscall.O_DIRECTORY, 0) // a FIFO would block
		if err != nil {
			continue
		}
		entries, _ := dir.ReadDir(left) // the instance may be changing it
		_ = dir.Close()                 // read only
		left -= len(entries)
		for _, entry := range entries {
			if entry.IsDir() {
				dirs = append(dirs, path.Join(dirs[0], entry.Name()))
			} else if info, err := entry.Info(); err == nil {
				sum += info.Size()
			}
		}
	}
	return sum
}
