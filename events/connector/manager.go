package connector

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/connector/connectorpb"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/plugins"
)

const (
	// checkTimeout bounds a test of a server, and each attempt to release a feed.
	checkTimeout = 15 * time.Second
	// These bound the delay before a failed consumer starts again.
	minRestart, maxRestart = 200 * time.Millisecond, 10 * time.Second
	// releaseAttempts lets the leader try for about ten minutes to release a deleted feed.
	releaseAttempts = 60
	// maxIdle is how long a node keeps the process of a connection that it does not use.
	maxIdle = 2 * time.Minute
	// maxChecks bounds the processes for connections that are not stored yet.
	maxChecks = 4
)

// Config configures a Manager. All fields are required.
type Config struct {
	Engines []Engine
	View    func() *state.View
	// Self returns this node's ID.
	Self func() state.NodeID
	// Changed returns a channel that is closed at the next change of the view.
	Changed func() <-chan struct{}
	// Consuming reports whether this node should consume. A drained node should not.
	Consuming func(*state.View) bool
	// Secret returns the value of an app's secret.
	Secret func(ctx context.Context, app, name string) ([]byte, error)
	// Dial connects to an address, if the connection's app may.
	Dial func(ctx context.Context, c *clusterpb.Connection, address string) (net.Conn, error)
	// Launch starts a process that runs [Serve], limited to [ProcessMemory]. The name is for display.
	Launch func(ctx context.Context, name string, conn plugins.ConnConfig) (Process, error)
	// Budget bounds what the node holds for those processes.
	Budget *budget.Budget
	// Process is [dispatch.Dispatcher.Process].
	Process func(context.Context, *events.Work) ([]*eventspb.Settle, error)
	// Ask returns the result of [Manager.Reports] on each live node.
	Ask func(ctx context.Context, app string) []query.Result[map[string]Report]
	// Policy returns the policy of a queue.
	Policy func(name string) events.Policy
	// DecodeRow returns the call that a row of an outbox describes, and Calls returns what stores it.
	DecodeRow  func(*clusterpb.Source, *Row) *dispatch.Submission
	Calls      func() Calls
	Store      events.Store
	Blobs      dispatch.Blobs
	Logger     zerolog.Logger
	Registerer prometheus.Registerer
}

// Manager keeps one client per connection, and runs consumers. It is safe for concurrent use.
type Manager struct {
	cfg      Config
	log      zerolog.Logger
	draining context.Context
	drain    context.CancelFunc
	running  atomic.Bool   // until Run's consumers have ended
	checks   chan struct{} // holds a token for each running Check
	restarts *prometheus.CounterVec
	// newClient is newRemote, except in tests on a fake clock.
	newClient func(*clusterpb.Connection, *connectorpb.Envelope_Login) Client
	monitor   monitor
	reports   reports

	mu      sync.Mutex
	clients map[revision]*shared // guarded by mu
}

// revision identifies a connection with its settings and secrets, and its app's network rules.
type revision struct {
	app, name          string
	own, password, key uint64
	rules              string
}

func revisionOf(view *state.View, c *clusterpb.Connection) revision {
	app := state.AppName(c.GetApp())
	rules := view.NetworkPolicy(app, nil)
	return revision{
		c.GetApp(), c.GetName(), c.GetRevision(), view.Secret(app, c.GetPasswordSecret()).GetRevision(),
		view.Secret(app, c.GetKeySecret()).GetRevision(), fmt.Sprint(c.GetUrl(), rules.AppCeiling, rules.ClusterCeiling, rules.Private, rules.ClusterPrivate),
	}
}

// shared is a client, which closes when it is unused, and outdated or idle.
type shared struct {
	Client
	users int       // guarded by Manager.mu
	used  time.Time // guarded by Manager.mu
}

// New returns a Manager and registers its metrics.
func New(cfg Config) (*Manager, error) {
	m := &Manager{cfg: cfg, log: cfg.Logger.With().Str("component", "connector").Logger(), clients: map[revision]*shared{}}
	m.draining, m.drain = context.WithCancel(context.Background())
	m.reports.byFeed = map[*Feed]*feedReport{}
	m.newClient = m.newRemote
	m.checks = make(chan struct{}, maxChecks)
	m.restarts = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "covey_connection_crashes_total", Help: "Times that a connection's process on this node crashed, hung or ran out of memory.",
	}, []string{"app", "connection"})
	return m, errors.Join(cfg.Registerer.Register(m.restarts), m.monitor.register(cfg.Registerer, m.log))
}

// use calls do with the client of an app's connection.
func (m *Manager) use(ctx context.Context, app, name string, do func(Client) error) error {
	client, done, err := m.borrow(ctx, m.cfg.View(), app, name)
	if err != nil {
		return err
	}
	defer done()
	return do(client)
}

// borrow returns the client of a connection as it is in view, unless it is paused. The client stays open until done.
func (m *Manager) borrow(ctx context.Context, view *state.View, app, name string) (_ Client, done func(), _ error) {
	c := view.Connection(state.AppName(app), name)
	if c == nil {
		return nil, nil, fmt.Errorf("no connection %s/%s; see `covey connection create --help`", app, name)
	} else if err := state.CheckNotPaused(c); err != nil {
		return nil, nil, err
	}
	at := revisionOf(view, c)
	s := m.retain(at, nil)
	if s == nil {
		_, client, err := m.open(ctx, c)
		if err != nil {
			return nil, nil, fmt.Errorf("connection %s: %w", name, err)
		}
		s = m.retain(at, &shared{Client: client}) // if another was faster, this one has no process yet
	}
	return s.Client, func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		s.users = s.users - 1
		s.used = time.Now()
	}, nil
}

// retain returns the client of a revision, after storing fresh if there is none.
func (m *Manager) retain(at revision, fresh *shared) *shared {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.clients[at] == nil && fresh != nil {
		m.clients[at] = fresh
	}
	s := m.clients[at]
	if s != nil {
		s.users++
	}
	return s
}

// closeUnused closes the unused clients that are idle or outdated in view. If view is nil, it closes all.
func (m *Manager) closeUnused(view *state.View) {
	var unused []Client
	m.mu.Lock()
	for at, s := range m.clients {
		if view == nil || s.users == 0 && (time.Since(s.used) > maxIdle || revisionOf(view, view.Connection(state.AppName(at.app), at.name)) != at) {
			delete(m.clients, at)
			unused = append(unused, s.Client)
		}
	}
	m.mu.Unlock()
	for _, client := range unused {
		client.Close()
	}
}

// engineOf returns the engine of a feed's connection, or nil.
func (m *Manager) engineOf(view *state.View, f *Feed) *Engine {
	engine, _, _ := parseURL(m.cfg.Engines, view.Connection(state.AppName(f.App), f.Connection).GetUrl())
	return engine
}

// Check tests a connection that is about to be stored.
func (m *Manager) Check(ctx context.Context, c *clusterpb.Connection) error {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	select {
	case m.checks <- struct{}{}:
		defer func() { <-m.checks }()
	case <-ctx.Done():
		return fmt.Errorf("%w: this node is testing %d other connections", errdefs.ErrOverloaded, maxChecks)
	}
	engine, client, err := m.open(ctx, c)
	if err != nil {
		return err
	}
	defer client.Close()
	for _, f := range m.feeds(m.cfg.View(), c.GetApp()) {
		if f.Connection == c.GetName() && !slices.Contains(engine.Kinds, f.Kind) {
			return fmt.Errorf("%s uses the connection, and cannot use %s", f.Name, engine.Name)
		}
	}
	return client.Check(ctx, nil)
}

// CheckFeed tests a trigger or a source that is about to be stored. One of them may be nil. view
// has its connection and source. After [state.ErrPaused] it may still be stored, because it asks nothing new of its server.
func (m *Manager) CheckFeed(ctx context.Context, view *state.View, t *clusterpb.Trigger, s *clusterpb.Source) error {
	f, err := proposed(m.cfg.View(), view, t, s)
	if err != nil {
		return err
	}
	if f == nil || !state.IsEngine(view.Connection(state.AppName(f.App), f.Connection)) {
		return nil // the state machine refuses other connections
	}
	v, err := view.Resolve(state.AppName(f.App), state.FunctionName(t.GetFunction()), t.GetQualifier(), 0)
	startsJob := err == nil && v.IsJob()
	switch engine := m.engineOf(view, f); {
	case engine == nil:
	case !slices.Contains(engine.Kinds, f.Kind):
		return fmt.Errorf("connection %s is to %s, which does not serve %s", f.Connection, engine.Name, f.Kind)
	case engine.Copies && t != nil:
		return nil
	case engine.NoJobs && startsJob:
		return fmt.Errorf("starting a job from %s is %w; let a function pass the work to a queue", engine.Name, ErrRefused)
	}
	if err := paused(view, f); err != nil && !f.unchanged(m.cfg.View()) {
		return errdefs.New(errdefs.ErrConflict, "its server cannot be checked: "+err.Error())
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	client, done, err := m.borrow(ctx, view, f.App, f.Connection)
	if err != nil {
		return err
	}
	defer done()
	return client.Check(ctx, f)
}

// AwaitSource waits until the changes that a source copies are safe from being missed. The
// source must have been stored with that revision.
func (m *Manager) AwaitSource(ctx context.Context, key state.SourceKey, revision uint64) error {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	deadline, _ := ctx.Deadline()
	err := errors.New("this node has not seen it yet")
	for n := 0; err != nil && !errors.Is(err, state.ErrPaused) && backoff.Sleep(ctx, backoff.Exponential(10*time.Millisecond, time.Second, n)); n++ {
		if s := m.cfg.View().Source(key); s.GetRevision() >= revision {
			began := time.Now()
			allowed := engineTimeout(deadline)
			latest := m.use(ctx, s.GetApp(), s.GetConnection(), func(c Client) error {
				_, err := c.Lag(ctx, FeedOf(nil, s))
				return err
			})
			// A late attempt can time out on a healthy server, before ctx does. That must not hide the last answer.
			cutShort := allowed < checkTimeout/2 && time.Since(began) >= allowed
			if latest == nil || ctx.Err() == nil && !cutShort {
				err = latest
			}
		}
	}
	return err
}

// feeds returns the feeds of an app, or of all apps if it is empty.
func (m *Manager) feeds(view *state.View, app string) (all []*Feed) {
	connections := view.Engines(state.AppName(app))
	for i, c := range connections {
		if i > 0 && connections[i-1].GetApp() == c.GetApp() {
			continue
		}
		for _, t := range view.Triggers(state.AppName(c.GetApp())) {
			if f := FeedOf(t, nil); f != nil {
				all = append(all, f)
			}
		}
		for _, s := range view.Sources(state.AppName(c.GetApp()), "") {
			f := sourceFeed(view, s)
			if f == nil {
				continue
			}
			all = append(all, f)
			if engine := m.engineOf(view, f); engine != nil && !engine.Copies && s.GetKind() != string(state.QueueSource) {
				for t := range view.SourceTriggers(state.SourceKeyOf(s)) {
					all = append(all, FeedOf(t, s))
				}
			}
		}
	}
	return all
}

// sourceFeed returns the feed of a source, which includes a queue's trigger, or nil.
func sourceFeed(view *state.View, s *clusterpb.Source) *Feed {
	if s.GetConnection() != "" && s.GetKind() == string(state.QueueSource) {
		return FeedOf(view.QueueTrigger(state.AppName(s.GetApp()), s.GetName()), s)
	}
	return FeedOf(nil, s)
}

// Drain stops the consumers of triggers for good. They finish the events in process.
func (m *Manager) Drain() { m.drain() }

// AwaitDrain waits until those events are acknowledged, or ctx is done.
func (m *Manager) AwaitDrain(ctx context.Context) {
	for m.running.Load() && backoff.Sleep(ctx, 10*time.Millisecond) {
	}
}

// Run consumes for triggers until ctx is done, which cancels the events in process.
func (m *Manager) Run(ctx context.Context) error {
	var closer sync.WaitGroup
	defer closer.Wait()
	closer.Go(func() {
		for backoff.Tick(ctx, time.Second) {
			m.closeUnused(m.cfg.View())
		}
	})
	m.running.Store(true)
	defer m.running.Store(false)
	m.supervise(ctx, m.draining, func(view *state.View) []*Feed {
		return slices.DeleteFunc(m.feeds(view, ""), func(f *Feed) bool {
			return f.Trigger == nil || f.Trigger.GetPaused() || !m.cfg.Consuming(view)
		})
	})
	return nil
}

// Close ends the processes of all connections. Call it after Run and Lead have returned.
func (m *Manager) Close() error {
	m.closeUnused(nil)
	return nil
}

// Lead does the leader's part until ctx is done. It runs the engines that copy, releases deleted
// feeds, and keeps the metrics current.
func (m *Manager) Lead(ctx context.Context) {
	var work sync.WaitGroup
	defer work.Wait()
	work.Go(func() { m.exportMetrics(ctx) })
	var before []*Feed
	var earlier *state.View
	m.supervise(ctx, ctx, func(view *state.View) []*Feed {
		feeds := m.feeds(view, "")
		for _, old := range before {
			if !slices.ContainsFunc(feeds, func(f *Feed) bool { return f.Group == old.Group }) {
				then := earlier
				work.Go(func() { m.release(ctx, then, old) })
			}
		}
		before = feeds
		earlier = view
		return slices.DeleteFunc(slices.Clone(feeds), func(f *Feed) bool {
			engine := m.engineOf(view, f)
			return engine == nil || !engine.Copies
		})
	})
}

// release deletes a feed's position on its server. The feed exists in view.
func (m *Manager) release(ctx context.Context, view *state.View, f *Feed) {
	_ = m.clearIncidents(ctx, f) // if they stay, they are not shown and go with the app
	if paused(view, f) != nil || paused(m.cfg.View(), f) != nil {
		return // another cluster may use the position
	}
	client, done, err := m.borrow(ctx, view, f.App, f.Connection)
	if err == nil {
		defer done()
		err = retryRelease(ctx, client, f)
	}
	if err != nil && m.cfg.View().Connection(state.AppName(f.App), f.Connection) != nil { // otherwise see Deleting
		m.log.Warn().Err(err).Str("feed", f.Name).Str("group", f.Group).Msg("cannot delete the position of a deleted feed; delete it on the server")
	}
}

// retryRelease releases a feed, whose consumers may take a moment to leave.
func retryRelease(ctx context.Context, client Client, f *Feed) (err error) {
	for n := range releaseAttempts {
		attempt, cancel := context.WithTimeout(ctx, checkTimeout)
		err = client.Release(attempt, f)
		cancel()
		if err == nil || !backoff.Sleep(ctx, backoff.Exponential(minRestart, maxRestart, n)) {
			break
		}
	}
	return err
}

// ErrNotReleased means that a deleted source still makes its server retain data.
var ErrNotReleased = errors.New("it is deleted, but a replication slot is left and will fill the server's disk")

// Deleting calls remove, which must delete the app's feed with that name, or all its feeds if
// name is empty, and then releases them. The leader tries that too, but it may change, or find the
// app's secrets gone. Deleting reports only the failures of engines that copy.
func (m *Manager) Deleting(ctx context.Context, view *state.View, app, name string, remove func() error) error {
	clients := map[*Feed]Client{}
	failures := map[*Feed]error{}
	for _, f := range m.feeds(view, app) {
		if f.IsOutbox() || name != "" && f.Name != name {
			continue
		}
		if client, done, err := m.borrow(ctx, view, app, f.Connection); err != nil {
			failures[f] = err
		} else {
			defer done()
			clients[f] = client
		}
	}
	if err := remove(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), checkTimeout)
	defer cancel()
	var work sync.WaitGroup
	var mu sync.Mutex
	for f, client := range clients {
		work.Go(func() {
			err := retryRelease(ctx, client, f)
			mu.Lock()
			defer mu.Unlock()
			failures[f] = err
		})
	}
	work.Wait()
	var left []error
	for f, err := range failures {
		switch engine := m.engineOf(view, f); {
		case err == nil || engine == nil || !engine.Copies:
		case errors.Is(err, state.ErrPaused):
			left = append(left, fmt.Errorf("connection %s is %w, so slot %s stays on its server; drop it there only if no other cluster uses it", f.Connection, state.ErrPaused, f.Group))
		default:
			left = append(left, fmt.Errorf("%w; run SELECT pg_drop_replication_slot('%s') there (%w)", ErrNotReleased, f.Group, err))
		}
	}
	return errors.Join(left...)
}

// consumer is one run of a feed, which restarts if anything that it depends on changes.
type consumer struct {
	group           string
	trigger, source uint64
	connection      revision
}

// supervise runs the consumers of the wanted feeds until stop is done.
func (m *Manager) supervise(ctx, stop context.Context, wanted func(*state.View) []*Feed) {
	var work sync.WaitGroup
	defer work.Wait()
	taking, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(stop, cancel)()
	running := map[consumer]context.CancelFunc{}
	ended := map[string]chan struct{}{} // by group; closed when its latest consumer has returned
	for {
		changed := m.cfg.Changed()
		view := m.cfg.View()
		next := map[consumer]context.CancelFunc{}
		nextEnded := map[string]chan struct{}{}
		for _, f := range wanted(view) {
			if paused(view, f) != nil {
				continue
			}
			c := consumer{f.Group, f.Trigger.GetRevision(), f.Source.GetRevision(), revisionOf(view, view.Connection(state.AppName(f.App), f.Connection))}
			next[c] = running[c]
			nextEnded[f.Group] = ended[f.Group]
			if next[c] != nil {
				continue
			}
			own, cancel := context.WithCancel(taking)
			previous := ended[f.Group]
			done := make(chan struct{})
			next[c] = cancel
			nextEnded[f.Group] = done
			work.Go(func() {
				defer close(done)
				if previous != nil {
					<-previous
				}
				m.consume(ctx, own, f)
			})
		}
		for c, cancel := range running {
			if next[c] == nil {
				cancel()
			}
		}
		running = next
		ended = nextEnded
		select {
		case <-changed:
		case <-taking.Done():
			return
		}
	}
}

// consume runs a feed's consumer until taking is done.
func (m *Manager) consume(ctx, taking context.Context, f *Feed) {
	sink := m.sink(ctx, f)
	defer m.track(f)()
	for failures := 0; taking.Err() == nil; failures++ {
		began := time.Now()
		var err error
		if f.IsOutbox() {
			err = m.withMover(taking, f, func(v *mover) error { return v.run(taking, sink) })
		} else {
			err = m.use(taking, f.App, f.Connection, func(c Client) error { return c.Consume(taking, f, sink) })
		}
		if time.Since(began) > maxRestart {
			failures = 0
		}
		m.clearParts(f)
		if err != nil && taking.Err() == nil {
			sink.Report("", err)
		}
		backoff.Sleep(taking, backoff.Jitter(backoff.Exponential(minRestart, maxRestart, failures)))
	}
}
