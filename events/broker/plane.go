package broker

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store"
	"github.com/covey-dev/covey/internal/backoff"
)

const (
	// stateFile holds the state, beside the group's log.
	stateFile = "events.db"
	// journalFile notes what this node handed out as the leader.
	journalFile = "claims"
	// goodbye bounds handing the leadership over at the end.
	goodbye = 2 * time.Second
)

// Broker is this node's part of the event plane: its Client, and its member of the group.
type Broker struct {
	*Client

	cfg     Config
	log     zerolog.Logger
	machine *store.Store
	group   *raftgroup.Group
	server  *server
	counts  *counts
	gauges  prometheus.Collector

	// leading is the present leadership of this node, or nil.
	leading   atomic.Pointer[leader]
	closeOnce sync.Once
	closeErr  error
}

// Open opens this node's state and joins the group, as an empty member if the node is
// new. Run does the rest; the caller closes the plane, before the peer port.
func Open(cfg Config) (*Broker, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(cfg.Group.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("open the event plane: %w", err)
	}
	m, err := store.Open(filepath.Join(cfg.Group.Dir, stateFile))
	if err != nil {
		return nil, fmt.Errorf("open the event plane: %w", err)
	}
	p := &Broker{cfg: cfg, machine: m, counts: newCounts(), log: cfg.Group.Logger.With().Str("component", "events").Logger()}
	p.server = &server{leader: p.leadership, caller: p.caller}
	p.Client = newClient((*paths)(p), p.log)
	p.server.held = p.held
	cfg.Group.DiskFSM = replica{machine: m, onApplied: p.onApplied}
	if p.group, err = raftgroup.Open(cfg.Group); err != nil {
		return nil, errors.Join(fmt.Errorf("open the event plane: %w", err), m.Close())
	}
	p.group.LeaderWork(p.lead)
	if err := p.registerMetrics(); err != nil {
		return nil, errors.Join(fmt.Errorf("open the event plane: %w", err), p.Close())
	}
	return p, nil
}

// Register offers the event plane to the other nodes. Call it before they are served.
func (p *Broker) Register(r grpc.ServiceRegistrar) {
	eventspb.RegisterEventsServer(r, p.server)
	eventspb.RegisterCopiesServer(r, &copies{plane: p})
}

// Run does this node's part of the work until ctx ends, hands the leadership over and
// returns when all of it has ended. It may be called once.
func (p *Broker) Run(ctx context.Context) error {
	work, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	tasks, work := errgroup.WithContext(work)
	tasks.Go(func() error {
		select {
		case <-ctx.Done():
			p.handOver()
		case <-work.Done():
		}
		stop()
		return nil
	})
	tasks.Go(func() error { return p.group.Run(work) })
	tasks.Go(func() error { return p.found(work) })
	tasks.Go(func() error { p.keep(work); return nil })
	if err := tasks.Wait(); err != nil && !errors.Is(err, context.Canceled) {
		return fmt.Errorf("run the event plane: %w", err)
	}
	return nil
}

// found founds the group if that is this node's to do. A node that has done it finds the
// group there.
func (p *Broker) found(ctx context.Context) error {
	again := filepath.Join(p.cfg.Group.Dir, foundFile)
	_, err := os.Stat(again)
	founds := err == nil
	if !founds {
		if founds, err = p.cfg.Founds(ctx); err != nil || !founds {
			return err
		}
	}
	if err := p.group.Bootstrap(); err != nil && !errors.Is(err, raftgroup.ErrBootstrapped) {
		return err
	}
	if err := os.Remove(again); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("found the events group: %w", err)
	}
	return nil
}

// handOver lets another node lead before this one goes.
func (p *Broker) handOver() {
	others := 0
	for _, m := range p.group.Members() {
		if m.Role == raftgroup.Voter && m.ID != p.cfg.Group.ID {
			others++
		}
	}
	if !p.group.IsLeader() || others == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), goodbye)
	defer cancel()
	if err := p.group.TransferLeadership(ctx, ""); err != nil {
		p.log.Info().Err(err).Msg("leadership of events not handed over")
	}
}

// Close ends all calls and frees everything; it may be called before, during and after
// Run, and twice.
func (p *Broker) Close() error {
	p.closeOnce.Do(func() {
		p.unregisterMetrics()
		p.Client.close()
		p.closeErr = errors.Join(p.group.Close(), p.machine.Close())
	})
	return p.closeErr
}

// PoliciesChanged has the policies asked for again, if this node leads.
func (p *Broker) PoliciesChanged() {
	if l := p.leading.Load(); l != nil {
		l.policiesChanged()
	}
}

// Leader returns the node that leads the event plane, as far as this one knows, or "".
func (p *Broker) Leader() string {
	id, _ := p.group.Leader()
	return string(id)
}

// TransferLeadership lets another node lead, if this one does.
func (p *Broker) TransferLeadership(ctx context.Context) error {
	return p.group.TransferLeadership(ctx, "")
}

// Halted returns why this node applies no events any more, or nil.
func (p *Broker) Halted() error { return p.group.Halted() }

// Role returns this node's part in the group.
func (p *Broker) Role() raftgroup.Role { return p.group.RoleOf(p.cfg.Group.ID) }

// onApplied passes on what was applied, if this node leads.
func (p *Broker) onApplied(txns []*eventspb.Txn, results []*eventspb.TxnResult) {
	if l := p.leading.Load(); l != nil {
		l.onApplied(txns, results)
	}
}

// lead is one leadership.
func (p *Broker) lead(ctx context.Context) {
	if !p.installRestored(ctx) {
		return
	}
	term := p.group.Term()
	l := newLeader(leaderConfig{
		policy: p.cfg.Policy, clock: p.cfg.Clock, log: p.log, counts: p.counts, term: term,
		journal: filepath.Join(p.cfg.Group.Dir, journalFile),
		recover: func(ctx context.Context, heard func(string, []*eventspb.Held)) { p.askAll(ctx, term, heard) },
	}, p.machine, throughRaft{p.group})
	p.leading.Store(l)
	defer p.leading.Store(nil)
	p.log.Info().Uint64("term", term).Msg("leading the event plane")
	l.run(ctx)
}

// leadership returns the present one, or who leads instead.
func (p *Broker) leadership() (*leader, error) {
	if l := p.leading.Load(); l != nil {
		return l, nil
	}
	id, _ := p.group.Leader()
	if id == p.cfg.Group.ID {
		id = "" // about to begin, or to end
	}
	return nil, notLeader(string(id))
}

// caller returns the node that asks; a call without one comes from this node.
func (p *Broker) caller(ctx context.Context) string {
	if node := p.cfg.Caller(ctx); node != "" {
		return node
	}
	return string(p.cfg.Group.ID)
}

const (
	// recoverMost is how long a new leader waits for nodes that may be dead.
	recoverMost = 5 * time.Second
	// recoverPause is the wait before a node is asked again.
	recoverPause = 100 * time.Millisecond
)

// askAll asks every live node what it has at work, until all have answered or recoverMost
// is over.
func (p *Broker) askAll(ctx context.Context, term uint64, heard func(string, []*eventspb.Held)) {
	ctx, cancel := context.WithTimeout(ctx, recoverMost)
	defer cancel()
	var questions sync.WaitGroup
	for _, node := range p.cfg.Live() {
		questions.Go(func() {
			// A node that is found to be dead in the meantime has nothing at work.
			for ctx.Err() == nil && slices.Contains(p.cfg.Live(), node) {
				held, err := p.askHolding(ctx, node, term)
				if err == nil {
					heard(node, held)
					return
				}
				p.log.Debug().Err(err).Str("peer", node).Msg("node does not say what it has at work")
				backoff.Sleep(ctx, recoverPause)
			}
		})
	}
	questions.Wait()
}

func (p *Broker) askHolding(ctx context.Context, node string, term uint64) ([]*eventspb.Held, error) {
	client, err := (*paths)(p).reach(ctx, node)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, recoverMost/3)
	defer cancel()
	res, err := client.Holding(ctx, &eventspb.HoldingRequest{Term: term})
	return res.GetHeld(), err
}

// paths is the plane as the way to the nodes.
type paths Broker

var _ route = (*paths)(nil)

// reach implements route.
func (p *paths) reach(ctx context.Context, node string) (eventspb.EventsClient, error) {
	if node == string(p.cfg.Group.ID) {
		return direct{p.server}, nil
	}
	conn, err := p.cfg.Reach(ctx, node)
	if err != nil {
		return nil, err
	}
	return eventspb.NewEventsClient(conn), nil
}

// guess implements route. A node that is no member asks one that probably is.
func (p *paths) guess() string {
	if id, _ := p.group.Leader(); id != "" {
		return string(id)
	}
	var likely, others []string
	for _, s := range p.cfg.Group.Servers() {
		switch {
		case s.ID == p.cfg.Group.ID:
		case s.Prefer:
			likely = append(likely, string(s.ID))
		default:
			others = append(others, string(s.ID))
		}
	}
	if len(likely) == 0 {
		likely = others
	}
	if len(likely) == 0 {
		return string(p.cfg.Group.ID)
	}
	return likely[rand.IntN(len(likely))]
}

var _ events.Log = (*Broker)(nil)
