package eventstest

import (
	"path/filepath"
	"sync"
	"testing"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/broker"
)

// Broker is the implementation under test.
type Broker interface {
	events.Log
	events.Store
	events.Inspector
	// PoliciesChanged reloads the policies.
	PoliciesChanged()
}

var _ Broker = (*broker.SingleNode)(nil)

// New returns a broker that uses a temporary file and is closed when the test finishes.
// If policy is nil, queues deliver only to requests that name them.
func New(t testing.TB, policy func(name string) events.Policy) *broker.SingleNode {
	t.Helper()
	if policy == nil {
		policy = func(string) events.Policy { return events.Policy{} }
	}
	s, err := broker.OpenSingleNode(filepath.Join(t.TempDir(), "events.db"), policy, zerolog.New(zerolog.NewTestWriter(t)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Errorf("close event broker: %v", err)
		}
	})
	return s
}

// Policies is a mutable set of policies. The zero value is empty.
type Policies struct {
	mu    sync.Mutex
	named map[string]events.Policy
}

// Of returns the policy for a queue or stream, or the zero policy.
func (p *Policies) Of(name string) events.Policy {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.named[name]
}

// Set changes a policy. Call Broker.PoliciesChanged afterwards.
func (p *Policies) Set(name string, policy events.Policy) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.named == nil {
		p.named = make(map[string]events.Policy)
	}
	p.named[name] = policy
}
