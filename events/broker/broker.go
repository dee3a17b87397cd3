package broker

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/integrity"
	"github.com/covey-dev/covey/internal/metricset"
)

// Config configures a Broker. All fields are required.
type Config struct {
	// Admit enforces storage quotas on this node's writes. It may be nil.
	Admit AdmitFunc
	// CheckUploads refuses a write whose blobs are gone. Unlike Admit, it also sees the results of calls. It may be nil.
	CheckUploads func(context.Context, *eventspb.Txn) error
	// Account holds back the subscriptions of full apps. It may be nil.
	Account AccountFunc
	// Group configures the Raft group, except for the state machine. See Tune.
	Group raftgroup.Config
	// Policy returns the policy for a queue or stream. The leader calls it frequently,
	// so it must not block.
	Policy func(name string) events.Policy
	// Fleet, if set, lets the leader prefer the nodes that are warm, or have a message's payload.
	Fleet Fleet
	// RefreshPolicies, if set, returns nil once Policy reflects every change that was acknowledged
	// before the call. The leader trims no stream while it fails.
	RefreshPolicies func(ctx context.Context) error
	// Deleted, if set, reports whether a name is that of a deleted incarnation. It must be fast.
	Deleted func(name string) bool
	// ShouldBootstrap reports whether this node should bootstrap the group. It blocks
	// until that is decided or ctx is done.
	ShouldBootstrap func(ctx context.Context) (bool, error)
	// RequireFeatures returns nil if entries may use the features; see cluster.Cluster.RequireFeatures.
	RequireFeatures func(ctx context.Context, names []string) error
	// Live returns the nodes that may hold leases. A new leader waits to hear from
	// them.
	Live func() []string
	// Dial returns a connection to another node. An error means that nothing was sent.
	Dial func(ctx context.Context, node string) (*grpc.ClientConn, error)
	// DialQuiet, if set, returns a connection for renewals, which must not wait behind messages. It may return nil, and must not block.
	DialQuiet func(node string) *grpc.ClientConn
	// Caller returns the calling node in a gRPC handler.
	Caller func(ctx context.Context) string
	// Clock is the wall clock. It is used only for timestamps.
	Clock clock.Clock
	// Dates fires the timers of items. If it is nil, none fires.
	Dates clock.Dates
}

// validate reports all missing fields. The group validates its own configuration.
func (c *Config) validate() error {
	var errs errdefs.Problems
	errs.Check(c.Policy != nil, "events config: Policy is nil")
	errs.Check(c.ShouldBootstrap != nil, "events config: ShouldBootstrap is nil")
	errs.Check(c.RequireFeatures != nil, "events config: RequireFeatures is nil")
	errs.Check(c.Live != nil, "events config: Live is nil")
	errs.Check(c.Dial != nil, "events config: Dial is nil")
	errs.Check(c.Caller != nil, "events config: Caller is nil")
	errs.Check(c.Clock != nil, "events config: Clock is nil")
	return errs.Err()
}

// GroupName names the events group and its directory.
const GroupName = "events"

// Tune adjusts a group for the events workload: large, frequent entries, and fewer
// heartbeats to keep idle nodes cheap. Replacing a dead leader can take up to five
// heartbeat timeouts, or three seconds.
func Tune(g *raftgroup.Config) {
	g.SegmentedLog = true
	g.Limits = raftgroup.Limits{
		Proposals:  20 * maxWorkers, // a tenth is for settlements and Raft itself
		Reads:      4096,
		EntryBytes: batchBytes + events.MaxTxnBytes + 64<<10,
		CacheBytes: 8 << 20,
		// The state is already on disk, so a snapshot only truncates the log.
		SnapshotEntries: 8192, SnapshotBytes: 64 << 20,
		TrailingEntries: 4096, TrailingBytes: 32 << 20,
	}
	g.Timings.Heartbeat = max(g.Timings.Heartbeat, min(2*g.Timings.Heartbeat, 600*time.Millisecond))
	g.Timings.Election = max(g.Timings.Election, g.Timings.Heartbeat)
}

const (
	// stateFile is the store's file, next to the Raft log.
	stateFile = "events.db"
	// journalFile is the lease journal.
	journalFile = "leases"
	// idleFile means that the last run left no call running under an exclusive lease.
	idleFile = "idle"
	// handOverTimeout limits the leadership transfer at shutdown.
	handOverTimeout = 2 * time.Second
)

// Broker is one node's part of the event system: a Client and a member of the events
// group.
type Broker struct {
	*Client

	cfg      Config
	log      zerolog.Logger
	store    *store.Store
	group    *raftgroup.Group
	server   *server
	counters *counters
	clock    clockTracker
	metrics  metricset.Set

	// leading is non-nil while this node is the leader.
	leading   atomic.Pointer[leader]
	closeOnce sync.Once
	closeErr  error
}

// Open opens the node's store and Raft group, which are empty on a new node. Call Run
// to start it. The caller must close the broker before the peer port. If the files are
// damaged, Open waits for a repair; see raftgroup.Repair.
func Open(cfg Config) (*Broker, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	if err := checkRestored(cfg.Group.Dir); err != nil {
		return nil, err
	}
	b, err := open(cfg)
	if !errors.Is(err, integrity.ErrDamaged) {
		return b, err
	}
	if err := raftgroup.Repair(cfg.Group, err); err != nil {
		return nil, err
	}
	return open(cfg)
}

func open(cfg Config) (*Broker, error) {
	if err := os.MkdirAll(cfg.Group.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("open event broker: %w", err)
	}
	m, err := OpenStore(cfg.Group.Dir)
	if err != nil {
		return nil, fmt.Errorf("open event broker: %w", err)
	}
	m.OnDamage = cfg.Group.Exit
	p := &Broker{cfg: cfg, store: m, counters: newCounters(), log: cfg.Group.Logger.With().Str("component", "events").Logger()}
	p.server = &server{broker: p}
	p.Client = newClient(p)
	// Only the mark proves an earlier run. The store may have written nothing before a crash, or be new after a repair.
	_, err = os.Stat(cfg.Group.MarkFile)
	ranBefore := err == nil
	err = os.Remove(filepath.Join(cfg.Group.Dir, idleFile))
	stoppedIdle := err == nil
	if ranBefore && !stoppedIdle {
		p.held.stopping = time.Now().Add(events.StopTime) // it may have crashed with calls on other nodes
	}
	p.clock.observe(m.ClockMs())
	cfg.Group.DiskFSM = replica{store: m, onApplied: p.onApplied}
	if err := adoptRestored(cfg.Group); err != nil {
		return nil, errors.Join(err, m.Close())
	}
	if p.group, err = raftgroup.Open(cfg.Group); err != nil {
		return nil, errors.Join(fmt.Errorf("open event broker: %w", err), m.Close())
	}
	p.group.LeaderWork(p.lead)
	if err := p.metrics.Register(cfg.Group.Registerer, p.counters, newDepthCollector(p)); err != nil {
		return nil, errors.Join(fmt.Errorf("open event broker: %w", err), p.Close())
	}
	return p, nil
}

// Register registers the broker's gRPC services. Call it before the server starts. Nearly all are open to
// any member, because every node serves queues, streams, tables and buckets to its clients and functions.
func (b *Broker) Register(r query.Cluster) {
	eventspb.RegisterEventsServer(r, b.server)
	eventspb.RegisterCopiesServer(r, &backupServer{broker: b})
	r.Require(query.EventsVoter, eventspb.Events_Holding_FullMethodName)
	r.Require(query.Member, eventspb.Events_Commit_FullMethodName, eventspb.Events_Lease_FullMethodName, eventspb.Events_Renew_FullMethodName,
		eventspb.Events_Read_FullMethodName, eventspb.Events_Get_FullMethodName, eventspb.Events_Range_FullMethodName, eventspb.Events_EndTurn_FullMethodName,
		eventspb.Events_Inspect_FullMethodName, eventspb.Events_Browse_FullMethodName, eventspb.Events_Cancel_FullMethodName,
		eventspb.Events_Survey_FullMethodName, eventspb.Events_ListGroups_FullMethodName,
		eventspb.Events_CountGroup_FullMethodName, eventspb.Events_Blobs_FullMethodName, eventspb.Events_Referrers_FullMethodName, eventspb.Copies_Copy_FullMethodName)
}

// Run runs the broker until ctx is done, then transfers leadership and waits for its
// goroutines. It may be called only once.
func (b *Broker) Run(ctx context.Context) error {
	work, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	tasks, work := errgroup.WithContext(work)
	tasks.Go(func() error {
		select {
		case <-ctx.Done():
			b.handOver()
			b.markIdle()
		case <-work.Done():
		}
		stop()
		return nil
	})
	tasks.Go(func() error { return b.group.Run(work) })
	tasks.Go(func() error { return b.bootstrap(work) })
	tasks.Go(func() error { b.renewLoop(work); return nil })
	tasks.Go(func() error { b.reclaimLoop(work); return nil })
	if err := tasks.Wait(); err != nil && !errors.Is(err, context.Canceled) {
		return fmt.Errorf("run event broker: %w", err)
	}
	return nil
}

// bootstrap creates the group if this node was chosen to. It is idempotent.
func (b *Broker) bootstrap(ctx context.Context) error {
	again := filepath.Join(b.cfg.Group.Dir, bootstrapFile)
	_, err := os.Stat(again)
	chosen := err == nil
	if !chosen {
		chosen, err = b.cfg.ShouldBootstrap(ctx)
		if err != nil || !chosen {
			return err
		}
	}
	err = b.group.Bootstrap()
	if errors.Is(err, raftgroup.ErrClosed) { // Close may come during Run, and the next start tries again
		return nil
	}
	if err != nil && !errors.Is(err, raftgroup.ErrBootstrapped) {
		return err
	}
	if err := os.Remove(again); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("bootstrap events group: %w", err)
	}
	return nil
}

// handOver transfers leadership before shutdown.
func (b *Broker) handOver() {
	if !b.group.IsLeader() || len(b.group.Voters()) < 2 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), handOverTimeout)
	defer cancel()
	asked, _ := b.held.election()
	if err := b.group.TransferLeadership(ctx, ""); err != nil {
		b.log.Info().Err(err).Msg("failed to transfer events leadership")
		return
	}
	// Without this node's report, its successor would hold ordered messages back.
	select {
	case <-asked.Done():
		_, successor := b.held.election()
		if client, err := b.dial(ctx, successor); err == nil {
			_, _ = client.Renew(ctx, &eventspb.RenewRequest{AfterReports: true}) // a failure only costs time
		}
	case <-ctx.Done():
	}
}

// Close cancels all calls and releases all resources. It is idempotent and may be
// called before, during or after Run.
func (b *Broker) Close() error {
	b.closeOnce.Do(func() {
		b.metrics.Unregister()
		b.Client.close()
		b.closeErr = errors.Join(b.group.Close(), b.store.Close())
	})
	return b.closeErr
}

// PoliciesChanged reloads the policies if this node is the leader.
func (b *Broker) PoliciesChanged() {
	if l := b.leading.Load(); l != nil {
		l.policiesChanged()
	}
}

// Group returns this node's member of the events group.
func (b *Broker) Group() *raftgroup.Group { return b.group }

// onApplied follows the replicated clock, and forwards applied transactions if this node
// is the leader.
func (b *Broker) onApplied(txns []*eventspb.Txn, results []*eventspb.TxnResult) {
	b.clock.observe(b.store.ClockMs())
	if l := b.leading.Load(); l != nil {
		l.onApplied(txns, results)
	}
}

// lead runs one term as leader.
func (b *Broker) lead(ctx context.Context) {
	term := b.group.Term()
	skip, ok := b.awaitSkip(ctx)
	if !ok {
		return
	}
	l := newLeader(leaderConfig{
		slack:  b.slack,
		policy: b.cfg.Policy, fleet: b.cfg.Fleet, account: b.account, wall: b.cfg.Clock, dates: b.cfg.Dates, clock: b.clock.observe(b.store.ClockMs()),
		log: b.log, counters: b.counters, term: term, skip: skip, deleted: b.cfg.Deleted, refreshPolicies: b.cfg.RefreshPolicies,
		almostFull: func() bool { return b.group.Storage().AlmostFull() },
		journal:    filepath.Join(b.cfg.Group.Dir, journalFile),
		recover: func(ctx context.Context, adopt adoptFunc, resume func()) bool {
			return b.collectLeases(ctx, term, adopt, resume)
		},
	}, b.store, raftProposer{b.group, b.cfg.RequireFeatures})
	b.leading.Store(l)
	defer b.leading.Store(nil)
	b.log.Info().Uint64("term", term).Msg("became events leader")
	l.run(ctx)
}

// account is Config.Account, except that all apps are full while the store is. Feeding a
// subscription is never refused, so that backlogs can drain.
func (b *Broker) account(app string) (account string, full bool) {
	account = app
	if b.cfg.Account != nil {
		account, full = b.cfg.Account(app)
	}
	return account, full || b.group.Storage().Missing > 0
}

// leadership returns the local leader, or an error that names the remote one.
func (b *Broker) leadership() (*leader, error) {
	if l := b.leading.Load(); l != nil {
		return l, nil
	}
	id, _ := b.group.Leader()
	if id == b.cfg.Group.ID {
		id = "" // this node's term is just starting or finishing
	}
	return nil, notLeader(string(id))
}

// caller returns the calling node. A call without a peer is local.
func (b *Broker) caller(ctx context.Context) string {
	if node := b.cfg.Caller(ctx); node != "" {
		return node
	}
	return string(b.cfg.Group.ID)
}

// dial returns a client once it is connected to the node. An error means that nothing was sent.
func (b *Broker) dial(ctx context.Context, node string) (eventspb.EventsClient, error) {
	if node == string(b.cfg.Group.ID) {
		return localClient{b.server}, nil
	}
	conn, err := b.cfg.Dial(ctx, node)
	if err != nil {
		return nil, err
	}
	return remoteClient{eventspb.NewEventsClient(conn), b, node}, nil
}

// remoteClient sends renewals on their own connection.
type remoteClient struct {
	eventspb.EventsClient
	broker *Broker
	node   string
}

// Renew implements eventspb.EventsClient.
func (c remoteClient) Renew(ctx context.Context, req *eventspb.RenewRequest, options ...grpc.CallOption) (*eventspb.RenewResponse, error) {
	client := c.EventsClient
	if dial := c.broker.cfg.DialQuiet; dial != nil {
		if conn := dial(c.node); conn != nil {
			client = eventspb.NewEventsClient(conn)
		}
	}
	return client.Renew(ctx, req, options...)
}

// slack returns how much longer a node may take to answer, because its link is slow.
func (b *Broker) slack(node string) time.Duration {
	return b.cfg.Group.Mux.Slack(raftgroup.NodeID(node)).Truncate(time.Second)
}

var _ events.Log = (*Broker)(nil)
