package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/rs/zerolog"
	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/cluster/peernet"
	"github.com/covey-dev/covey/cluster/raftlog"
	"github.com/covey-dev/covey/internal/logadapt"
)

// Group is this node's member of a Raft group. It is safe for concurrent use.
type Group struct {
	cfg     Config
	log     zerolog.Logger
	metrics *groupMetrics

	fsm           raft.FSM
	disk          *raftlog.DiskAdapter // same as fsm for a DiskFSM, otherwise nil
	applyProgress *raftlog.Progress    // progress of fsm
	space         *raftlog.Space
	watch         *raftlog.Watch
	store         raftlog.LogStore
	file          *raftlog.Store // wrapped by watch
	snapshots     raftlog.Snapshots
	addresses     *addresses
	transport     *transport
	raft          *raft.Raft
	transfers     transferWatch

	proposals chan struct{} // semaphore for client proposals
	system    chan struct{} // semaphore for system proposals
	reads     chan struct{} // semaphore for linearizable reads
	change    chan struct{} // serializes membership changes
	// releasing serializes calls of release.
	releasing sync.Mutex
	compact   chan struct{} // serializes snapshots
	reloading sync.Mutex    // serializes changes to the settings of raft

	waitsMu sync.RWMutex   // held to add to waits, and to close closing
	waits   sync.WaitGroup // goroutines waiting on Raft futures

	opened      atomic.Bool   // set once raft is
	abstains    atomic.Bool   // set while a repaired member catches up
	agreed      atomic.Uint64 // The last index at which all voters had this state.
	mismatch    atomic.Pointer[Mismatch]
	prober      atomic.Pointer[prober]    // set while this node manages the members
	slowAt      atomic.Pointer[time.Time] // when the disk was last found slow
	voteTime    atomic.Int64              // nanoseconds that the last write of a term or vote took
	caughtUp    atomic.Uint64             // the last term in which this leader has applied all earlier entries
	demand      atomic.Pointer[demand]
	diskUse     atomic.Pointer[diskUse]
	received    atomic.Int64 // bytes of the copy that is arriving
	allocating  sync.Mutex   // held to create a Scratch
	lags        lags
	sightings   peerSightings
	stopQueries func()

	stall         Stall
	leaderApplied atomic.Uint64 // from the last probe, until progressLoop takes it
	conflictAt    atomic.Uint64 // the index of a snapshot that the log conflicts with, or 0

	leading   *leadership
	running   atomic.Bool
	closing   chan struct{} // closed when Close begins
	ended     chan struct{} // closed once no more futures will complete
	closeOnce sync.Once
	closeErr  error
}

// Open opens the group's directory, restores the FSM from the newest snapshot and
// starts Raft. With a new directory, the node waits for a leader to add it. Leader
// work, snapshots and voter management start with Run. The caller must call Close.
// If the error wraps integrity.ErrDamaged, see Repair.
func Open(cfg Config) (*Group, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("open group %s: %w", cfg.Name, err)
	}
	g := newGroup(cfg)
	// If a step fails, undo the earlier ones in reverse order.
	undo := []func() error{func() error { g.leading.close(); return nil }}
	fail := func(err error) (*Group, error) {
		for i := len(undo) - 1; i >= 0; i-- {
			err = errors.Join(err, undo[i]())
		}
		return nil, fmt.Errorf("open group %s: %w", cfg.Name, err)
	}

	var err error
	if g.metrics, err = newGroupMetrics(cfg.Registerer, cfg.Name, g.gauges()); err != nil {
		return fail(err)
	}
	undo = append(undo, func() error { g.metrics.set.Unregister(); return nil })
	if err := g.openStores(); err != nil {
		return fail(err)
	}
	undo = append(undo, g.closeStores)
	if err := g.openState(); err != nil {
		return fail(err)
	}
	stream, err := newStream(cfg.Mux, raftProto(cfg.Name), cfg.Advertise, cfg.Timings, g.suspect)
	if err != nil {
		return fail(err)
	}
	stream.Listener = votersOnly{stream.Listener, g}
	g.transport = newTransport(transportConfig{
		stream: stream, addresses: g.addresses, timings: cfg.Timings,
		logger: logadapt.NewHCLog(g.log, "raft-net"), onConfirm: g.metrics.confirmed.Inc,
		heartbeatWait: cfg.heartbeatWait, abstains: g.abstains.Load,
	})
	undo = append(undo, g.transport.Close)
	g.raft, err = g.startRaft()
	if err != nil {
		return fail(fmt.Errorf("start raft: %w", err))
	}
	g.transport.watch(g.raft)
	g.opened.Store(true)
	undo = append(undo, func() error { return g.raft.Shutdown().Error() })
	if g.stopQueries, err = g.serveQueries(); err != nil {
		return fail(err)
	}
	if cfg.OnOpen != nil {
		cfg.OnOpen(g)
	}
	return g, nil
}

func (g *Group) startRaft() (*raft.Raft, error) {
	if g.disk == nil {
		g.transport.serve(g.refuseRepeat)
		return raft.NewRaft(g.raftConfig(), g.fsm, g.store, g.store, g.snapshots, g.transport)
	}
	t := &diskTransport{transport: g.transport, g: g, receiving: make(chan struct{}, 1)}
	t.serve(t.handler)
	return raft.NewRaft(g.raftConfig(), g.fsm, g.store, g.store, freshMarkers{g.snapshots, g}, t)
}

// newGroup initializes the fields that need no I/O.
func newGroup(cfg Config) *Group {
	g := &Group{
		cfg:       cfg,
		log:       cfg.logger(),
		proposals: make(chan struct{}, cfg.Limits.Proposals),
		system:    make(chan struct{}, max(cfg.Limits.Proposals/10, 8)),
		reads:     make(chan struct{}, cfg.Limits.Reads),
		change:    make(chan struct{}, 1),
		compact:   make(chan struct{}, 1),
		closing:   make(chan struct{}),
		ended:     make(chan struct{}),
		leading:   newLeadership(),
		sightings: peerSightings{wanted: make(chan struct{}, 1), asking: map[NodeID]bool{}, answered: map[NodeID]time.Time{}},
	}
	g.lags.window = cfg.Timings.RPC
	g.lags.members = map[NodeID]*lag{}
	g.demand.Store(&demand{})
	g.diskUse.Store(&diskUse{})
	g.addresses = &addresses{
		self: cfg.ID, advertise: cfg.Advertise, servers: cfg.Servers, members: g.Members,
	}
	return g
}

// raftProto returns the protocol name for Raft RPCs.
func raftProto(name string) string { return "covey-raft-" + name }

// statProto returns the protocol name for health probes.
func statProto(name string) string { return "covey-stat-" + name }

// openStores layers the stores: file, fault injection, disk monitor, cache.
func (g *Group) openStores() error {
	file, err := raftlog.Open(g.cfg.store())
	if err != nil {
		return err
	}
	g.snapshots = file.Snapshots
	g.abstains.Store(file.Synced() < file.RemovedAt())
	var store raftlog.LogStore = file
	if g.cfg.Disk.Wrap != nil {
		store = g.cfg.Disk.Wrap(store)
	}
	g.file = file
	if g.cfg.ShareDiskWith != nil {
		g.space = g.cfg.ShareDiskWith.space
	} else {
		g.space = raftlog.NewSpace(g.cfg.Dir, g.cfg.Disk, g.log)
	}
	g.watch = raftlog.NewWatch(store, g.cfg.Dir, g.space, g.cfg.Exit)
	g.watch.Written = g.metrics.write
	g.watch.Full = g.metrics.diskFull
	g.watch.VoteStored = g.voteStored
	file.OnDamage = g.watch.Fatal
	g.store = raftlog.NewCache(g.watch, g.cfg.Limits.CacheBytes)
	return nil
}

// openState connects the state machine to Raft. For a DiskFSM it first finishes any
// snapshot install that a crash interrupted.
func (g *Group) openState() error {
	if g.cfg.DiskFSM == nil {
		b := raftlog.NewAdapter(g.cfg.FSM)
		g.fsm = b
		g.applyProgress = b.Progress
		return nil
	}
	b := raftlog.NewDiskAdapter(g.cfg.DiskFSM, g.retryUntilSpace)
	last, err := g.store.LastIndex()
	if err != nil {
		return err
	}
	if err := b.Resume(g.snapshots, last); err != nil {
		return err
	}
	g.fsm = b
	g.disk = b
	g.applyProgress = b.Progress
	g.space.Lend(g.copyBytes)
	g.measureDisk()
	return nil
}

// retryUntilSpace retries a state machine write until the disk has space or the group
// is closed.
func (g *Group) retryUntilSpace(write func() error) error {
	return g.watch.RetryWhileFull(write, g.closing)
}

// closeStores closes the disk monitor first, to release writes that are waiting for
// space.
func (g *Group) closeStores() error {
	g.watch.Close()
	if g.cfg.ShareDiskWith == nil {
		g.space.Close()
	}
	return g.file.Close()
}

// raftConfig maps our configuration to the library's.
func (g *Group) raftConfig() *raft.Config {
	c := raft.DefaultConfig()
	t := g.cfg.Timings
	c.LocalID = raft.ServerID(g.cfg.ID)
	c.HeartbeatTimeout, c.ElectionTimeout = g.timeouts()
	c.LeaderLeaseTimeout = t.Lease
	c.CommitTimeout = min(50*time.Millisecond, t.Heartbeat/10)
	c.BatchApplyCh = true
	// snapshotLoop takes the snapshots and trims the log, because it also counts bytes.
	c.TrailingLogs = 1 << 62
	c.SnapshotInterval = 24 * time.Hour
	c.SnapshotThreshold = 1 << 62
	// Keep running when removed or demoted. The caller decides what happens next.
	c.ShutdownOnRemove = false
	c.NoLegacyTelemetry = true
	if g.cfg.DiskFSM != nil {
		c.NoSnapshotRestoreOnStart = true // it already has its state
		c.MaxAppendEntries = diskBatch
		// Its followers serve no reads, and an empty request holds the next entry up for a round trip.
		c.CommitTimeout = t.Heartbeat / 3
	}
	c.NotifyCh = g.leading.notify
	c.Logger = logadapt.NewHCLog(g.log, "raft")
	return c
}

// Bootstrap creates the group with this node as its only voter. It must be called on
// exactly one node, once in the cluster's lifetime.
func (g *Group) Bootstrap() error {
	err := g.raft.BootstrapCluster(raft.Configuration{Servers: []raft.Server{{
		Suffrage: raft.Voter,
		ID:       raft.ServerID(g.cfg.ID),
		Address:  raft.ServerAddress(g.cfg.Advertise),
	}}}).Error()
	if errors.Is(err, raft.ErrCantBootstrap) {
		return ErrBootstrapped
	}
	if errors.Is(err, raft.ErrRaftShutdown) {
		return ErrClosed
	}
	if err != nil {
		return fmt.Errorf("bootstrap group %s: %w", g.cfg.Name, err)
	}
	return g.campaign()
}

// Run runs the group's background tasks until ctx is done or the group is closed, and
// waits for them to exit. It may be called only once. It also ends with ErrConflictingLog.
func (g *Group) Run(ctx context.Context) error {
	if !g.running.CompareAndSwap(false, true) {
		return fmt.Errorf("run group %s: Run was already called", g.cfg.Name)
	}
	if !g.cfg.ManualMembership {
		g.leading.add(g.manageMembers)
		g.leading.add(g.roomLoop)
	}
	// Opening a DiskFSM has taken long enough, and the only voter has no leader to wait for.
	if g.disk != nil && slices.Equal(g.Voters(), []NodeID{g.cfg.ID}) && !g.abstains.Load() {
		if err := g.campaign(); err != nil {
			return err
		}
	}
	stats, err := g.cfg.Mux.Listen(statProto(g.cfg.Name), peernet.MembersOnly)
	if err != nil {
		return fmt.Errorf("run group %s: %w", g.cfg.Name, err)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	work, ctx := errgroup.WithContext(ctx)
	work.Go(func() error {
		select {
		case <-g.closing:
		case <-ctx.Done():
		}
		cancel()
		return stats.Close()
	})
	work.Go(func() error { return g.leading.run(ctx, g.catchUp) })
	work.Go(func() error { return g.snapshotLoop(ctx) })
	work.Go(func() error { g.stepDownLoop(ctx); return nil })
	work.Go(func() error { g.progressLoop(ctx); return nil })
	work.Go(func() error { return g.conflictLoop(ctx) })
	work.Go(func() error { g.slowDiskLoop(ctx); return nil })
	work.Go(func() error { g.askLoop(ctx); return nil })
	work.Go(func() error { return g.rejoinLoop(ctx) })
	work.Go(func() error { return g.scrubLoop(ctx) })
	work.Go(func() error { return g.compareLoop(ctx) })
	work.Go(func() error { peernet.Serve(stats, maxProbers, g.serveHealth); return nil })
	if err := work.Wait(); err != nil && !errors.Is(err, context.Canceled) {
		return fmt.Errorf("run group %s: %w", g.cfg.Name, err)
	}
	return nil
}

// Close stops Run and Raft and closes the stores. It does not notify peers, so transfer
// leadership first. Proposals in flight fail with errdefs.ErrOutcomeUnknown. Close may be
// called before Run, repeatedly and concurrently.
func (g *Group) Close() error {
	g.closeOnce.Do(func() {
		g.waitsMu.Lock()
		close(g.closing)
		g.waitsMu.Unlock()
		g.stopQueries()
		// Raft never completes futures that are still queued at shutdown
		// (https://github.com/hashicorp/raft/issues/498, TestCloseCompletesPendingRequests). Wait for
		// pending ones first: they either commit, or fail when the leader lease
		// expires.
		t := g.cfg.Timings
		g.awaitFutures(t.Election + 2*t.Lease + time.Second)
		stopped := g.raft.Shutdown()
		g.transport.stream.cancel() // Raft waits for its requests, which may be copies
		err := errors.Join(stopped.Error(), g.transport.Close())
		if !g.awaitFutures(time.Second) {
			g.log.Warn().Msg("closed with raft futures still pending")
		}
		close(g.ended)
		g.leading.close()
		g.closeErr = errors.Join(err, g.closeStores())
		g.metrics.set.Unregister()
	})
	return g.closeErr
}

// awaitFutures waits up to limit for pending Raft futures and reports whether they all
// completed.
func (g *Group) awaitFutures(limit time.Duration) bool {
	done := make(chan struct{})
	// Exits when the last future completes.
	go func() {
		g.waits.Wait()
		close(done)
	}()
	select {
	case <-done:
		return true
	case <-time.After(limit):
		return false
	}
}
