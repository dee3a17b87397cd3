package history

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// maxFailedCalls is how many calls have their attempts remembered, and maxAttempts how many of each.
	// Together with maxAttemptsInAll, they keep that below about 20 MiB.
	maxFailedCalls, maxAttempts, maxAttemptsInAll = 30_000, 20, 60_000
	maxAttemptError                               = 160
)

type callKey struct{ app, id string }

type attempt struct {
	wire.FailedAttempt
	function state.FunctionName
}

// attempts remembers the latest failed attempts of events and asynchronous calls. It is only in memory.
type attempts struct {
	mu     sync.Mutex
	byCall map[callKey][]attempt
	order  []callKey // by the first failure
	count  int
}

func (a *attempts) add(r *wire.Record) {
	line, _, _ := strings.Cut(r.Error, "\n")
	if line == "" {
		line = fmt.Sprint("status ", r.Status)
	}
	failed := wire.FailedAttempt{Attempt: r.EarlierAttempts + 1, Version: r.Version, Start: r.Start.UTC(), Took: r.Took, Error: clip(line[:min(len(line), maxAttemptError)])}
	key := callKey{strings.Clone(r.App), strings.Clone(r.RequestID)}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.byCall == nil {
		a.byCall = map[callKey][]attempt{}
	}
	own := a.byCall[key]
	if own == nil {
		a.order = append(a.order, key)
	} else if len(own) == maxAttempts {
		own = slices.Delete(own, 0, 1)
		a.count--
	}
	a.byCall[key] = append(own, attempt{failed, state.FunctionName(r.Function)})
	a.count++
	for len(a.order) > maxFailedCalls || a.count > maxAttemptsInAll {
		a.count -= len(a.byCall[a.order[0]])
		delete(a.byCall, a.order[0])
		a.order = a.order[1:]
	}
}

// FailedAttempts returns those of a call that this node has delivered. It leaves out those of an earlier function with the same name.
func (h *History) FailedAttempts(app, id string) (found []wire.FailedAttempt) {
	h.failed.mu.Lock()
	defer h.failed.mu.Unlock()
	for _, a := range h.failed.byCall[callKey{app, id}] {
		created := h.cfg.Created(state.FunctionKey{App: state.AppName(app), Name: a.function})
		if !created.IsZero() && !a.Start.Before(created) {
			found = append(found, a.FailedAttempt)
		}
	}
	return found
}
