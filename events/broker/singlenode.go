package broker

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/internal/errdefs"
)

// SingleNode is a broker without Raft that syncs every write to one disk. It is for
// tests and tools; clusters use Open.
type SingleNode struct {
	*Client

	store  *store.Store
	leader *leader
	stop   context.CancelFunc
	tasks  sync.WaitGroup
	once   sync.Once
	err    error
}

// OpenSingleNode opens or creates a broker in the given file. policy is the same as
// Config.Policy. The caller must close it.
func OpenSingleNode(path string, policy func(name string) events.Policy, log zerolog.Logger) (*SingleNode, error) {
	return openSingleNode(path, policy, log, clock.System{})
}

func openSingleNode(path string, policy func(name string) events.Policy, log zerolog.Logger, clk clock.Clock) (*SingleNode, error) {
	m, err := store.Open(path)
	if err != nil {
		return nil, fmt.Errorf("open event broker: %w", err)
	}
	disk := &diskProposer{store: m}
	s := &SingleNode{store: m}
	s.leader = newLeader(leaderConfig{
		policy: policy, wall: clk, clock: replicatedClock{ms: m.ClockMs(), at: time.Now()},
		log: log, counters: newCounters(), term: 1, dates: func() (time.Time, bool) { return clk.Now(), true },
		journal: path + "." + journalFile,
		recover: func(context.Context, adoptFunc, func()) bool { return true },
	}, m, disk)
	disk.onApplied = s.leader.onApplied
	srv := &server{
		leader: func() (*leader, error) { return s.leader, nil },
		caller: func(context.Context) string { return soloNode },
	}
	s.Client = newClient(localDialer{localClient{srv}}, log)
	srv.held = s.held
	ctx, stop := context.WithCancel(context.Background())
	s.stop = stop
	s.tasks.Go(func() { s.leader.run(ctx) })
	s.tasks.Go(func() { s.renewLoop(ctx) })
	return s, nil
}

// PoliciesChanged reloads the policies.
func (s *SingleNode) PoliciesChanged() { s.leader.policiesChanged() }

// Close cancels all calls and closes the file. It is idempotent.
func (s *SingleNode) Close() error {
	s.once.Do(func() {
		s.stop()
		s.Client.close()
		s.tasks.Wait()
		s.err = s.store.Close()
	})
	return s.err
}

// soloNode is the name of the only node.
const soloNode = "solo"

// localDialer always connects to the local server.
type localDialer struct{ service localClient }

var _ dialer = localDialer{}

func (d localDialer) dial(context.Context, string) (eventspb.EventsClient, error) {
	return d.service, nil
}

func (d localDialer) guess(string) string { return soloNode }

func (d localDialer) whileLeads(ctx context.Context, _ string, _ bool) (context.Context, context.CancelFunc) {
	return ctx, func() {}
}

func (d localDialer) whileLed(ctx context.Context) (context.Context, context.CancelFunc) {
	return ctx, func() {}
}

// diskProposer commits to a single file. It encodes and decodes each entry, as the Raft
// log would.
type diskProposer struct {
	store     *store.Store
	onApplied func([]*eventspb.Txn, []*eventspb.TxnResult)
	mu        sync.Mutex // one entry at a time, in order
}

var _ proposer = (*diskProposer)(nil)

func (d *diskProposer) propose(_ context.Context, txns []*eventspb.Txn, _ bool) ([]*eventspb.TxnResult, error) {
	data, err := store.Encode(txns)
	if err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	entry, err := store.Decode(d.store.Applied()+1, data)
	if err != nil {
		return nil, err
	}
	results, err := d.store.Apply([]store.Entry{entry})
	if err != nil {
		return nil, err
	}
	if err := d.store.Sync(); err != nil {
		return nil, fmt.Errorf("%w: %w", errdefs.ErrOutcomeUnknown, err)
	}
	d.onApplied(entry.Txns, results[0])
	return results[0], nil
}

func (d *diskProposer) readBarrier(context.Context) error { return nil }
