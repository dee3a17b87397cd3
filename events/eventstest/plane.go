package eventstest

import (
	"path/filepath"
	"sync"
	"testing"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/broker"
)

// Plane is an event plane under test.
type Plane interface {
	events.Log
	events.Store
	events.Inspector
	// PoliciesChanged has the policies asked for again.
	PoliciesChanged()
}

var _ Plane = (*broker.SingleNode)(nil)

// New returns an event plane of its own, synced to a temporary file and closed with the
// test. Policy tells how each queue is handed out and how long each stream keeps its
// records; nil means that queues are handed out only to those who name them.
func New(t testing.TB, policy func(name string) events.Policy) *broker.SingleNode {
	t.Helper()
	if policy == nil {
		policy = func(string) events.Policy { return events.Policy{} }
	}
	s, err := broker.OpenSolo(filepath.Join(t.TempDir(), "events.db"), policy, zerolog.New(zerolog.NewTestWriter(t)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Errorf("close the event plane: %v", err)
		}
	})
	return s
}

// Policies are policies that a test can change. The zero value has none.
type Policies struct {
	mu    sync.Mutex
	named map[string]events.Policy
}

// Of returns the policy of a queue or a stream, the zero one if none was set.
func (p *Policies) Of(name string) events.Policy {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.named[name]
}

// Set changes a policy. The plane has to be told, see Plane.PoliciesChanged.
func (p *Policies) Set(name string, policy events.Policy) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.named == nil {
		p.named = make(map[string]events.Policy)
	}
	p.named[name] = policy
}
