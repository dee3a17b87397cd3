// Package access records which resources and network destinations functions have used on
// this node, so that `covey permissions suggest` can write their lists. The record is advisory:
// it is bounded, saved only periodically, and dropped if its file is damaged.
package access

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/integrity"
	"github.com/covey-dev/covey/internal/permission"
)

// Network is the Kind of a connection. Its Name is the destination, and its Key the entry of
// the network list that allowed it.
const Network = "network"

const (
	// maxUses bounds the record of one function, maxAppUses that of an app, and maxNodeUses the
	// whole record, to about 20 MiB.
	maxUses, maxAppUses, maxNodeUses = 300, 10_000, 50_000
	// maxText drops names that no resource can have.
	maxText = 600
	// retention covers work that runs once a quarter.
	retention = 100 * 24 * time.Hour
	// saveEvery is also the precision of Use.Last.
	saveEvery = time.Minute
)

// Use is one kind of request, and when it last happened.
type Use struct {
	permission.Request
	Allowed bool
	Last    time.Time
}

// Record holds one function's uses.
type Record struct {
	Function state.FunctionKey
	Uses     []Use
	// Full means that some uses were dropped.
	Full bool
}

// Log holds the records of all functions. Set its fields and call Load. It is then safe for
// concurrent use.
type Log struct {
	Path string
	Now  func() time.Time
	// Exists reports whether a function is still deployed.
	Exists func(state.FunctionKey) bool
	Logger zerolog.Logger

	mu        sync.Mutex
	functions map[state.FunctionKey]*function
	counts    map[state.AppName]int // "" counts all apps
	changed   bool
}

type function struct {
	uses map[permission.Request]Use
	full bool
}

// Load reads the saved records, if there are any.
func (l *Log) Load() {
	l.functions = map[state.FunctionKey]*function{}
	l.counts = map[state.AppName]int{}
	var saved []Record
	if text, err := integrity.ReadFile(l.Path); err != nil || json.Unmarshal(text, &saved) != nil {
		return
	}
	for _, r := range saved {
		for _, u := range r.Uses {
			l.add(r.Function, u)
		}
	}
}

// Observe records a request.
func (l *Log) Observe(key state.FunctionKey, q permission.Request, allowed bool) {
	if len(q.Name)+len(q.App)+len(q.Key) <= maxText {
		l.add(key, Use{q, allowed, l.Now()})
	}
}

func (l *Log) add(key state.FunctionKey, u Use) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f := l.functions[key]
	if f == nil {
		f = &function{uses: map[permission.Request]Use{}}
		l.functions[key] = f
	}
	full := len(f.uses) >= maxUses || l.counts[key.App] >= maxAppUses || l.counts[""] >= maxNodeUses
	switch old, known := f.uses[u.Request]; {
	case known && old.Allowed == u.Allowed && u.Last.Sub(old.Last) < saveEvery:
		return
	case !known && full:
		f.full = true
		return
	case !known:
		l.counts[key.App]++
		l.counts[""]++
	}
	// The strings may be parts of large requests.
	u.Kind = strings.Clone(u.Kind)
	u.Name = strings.Clone(u.Name)
	u.App = strings.Clone(u.App)
	u.Key = strings.Clone(u.Key)
	delete(f.uses, u.Request)
	f.uses[u.Request] = u
	l.changed = true
}

// Of returns a function's record.
func (l *Log) Of(key state.FunctionKey) Record {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.recordLocked(key)
}

func (l *Log) recordLocked(key state.FunctionKey) Record {
	if f := l.functions[key]; f != nil {
		return Record{Function: key, Uses: slices.Collect(maps.Values(f.uses)), Full: f.full}
	}
	return Record{Function: key}
}

// Run saves the records every minute, and when ctx is done.
func (l *Log) Run(ctx context.Context) error {
	for running := true; running; {
		running = backoff.Sleep(ctx, saveEvery)
		if records, changed := l.prune(); changed {
			text, _ := json.Marshal(records) // it holds only strings and times
			if err := integrity.WriteFile(l.Path, text); err != nil {
				l.Logger.Warn().Err(err).Msg("cannot save the record of used permissions")
			}
		}
	}
	return nil
}

// prune drops old uses and those of deleted functions, and returns the rest if they changed.
func (l *Log) prune() (records []Record, changed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for key, f := range l.functions {
		keep := retention
		if !l.Exists(key) {
			keep = 10 * time.Minute // a first version starts before it is committed
		}
		for q, u := range f.uses {
			if l.Now().Sub(u.Last) > keep {
				delete(f.uses, q)
				l.counts[key.App]--
				l.counts[""]--
				l.changed = true
				f.full = false
			}
		}
		if len(f.uses) == 0 {
			delete(l.functions, key)
		}
	}
	for key := range l.functions {
		if l.changed {
			records = append(records, l.recordLocked(key))
		}
	}
	changed = l.changed
	l.changed = false
	return records, changed
}
