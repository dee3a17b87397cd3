package connector

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/errdefs"
)

const (
	// statusAge is how long a Status is reused, and maxStandIn how long it may stand in for a late one.
	statusAge, maxStandIn = time.Second, time.Minute
	// statusTimeout bounds asking a server for one, and statusWait how long a caller waits
	// before it takes the previous one.
	statusTimeout, statusWait = 5 * time.Second, 750 * time.Millisecond
	// statusConcurrency limits the reads of the event store for one request.
	statusConcurrency = 16
	// maxAlerts limits the problems, and the incidents, that the cluster's status shows for a connection.
	maxAlerts = 8
	// metricsInterval is how often the leader asks for the metrics.
	metricsInterval = 5 * time.Second
	// retainedWarning is how many bytes a server may retain for a feed without a warning.
	retainedWarning = 1 << 30
)

// Status is the state of a connection.
type Status struct {
	Connection *clusterpb.Connection
	// Checked is false while the server's answer or the incidents are unknown.
	Checked bool
	// Failure says why this node cannot use the server, or is nil.
	Failure *Problem
	Feeds   []FeedStatus
}

// FeedStatus is the state of one feed.
type FeedStatus struct {
	*Feed
	// Lag counts events, or bytes if Copies is set. It is 0 after an error.
	Lag    uint64
	Copies bool
	// Problems are current. Incidents have happened, and stay until they are cleared.
	Problems, Incidents []Problem
}

// monitor caches what the servers say, which is fetched on demand.
type monitor struct {
	up, incidents, lag, retained *prometheus.GaugeVec
	// overflow logs the incidents that are too many to store.
	overflow zerolog.Logger

	mu     sync.Mutex
	latest map[string]*inquiry // by app and connection; guarded by mu
}

// inquiry is one request for a Status. Its fields are guarded by monitor.mu.
type inquiry struct {
	status   Status    // that of the previous inquiry, until done
	finished time.Time // zero until done
	done     chan struct{}
}

func (o *monitor) register(r prometheus.Registerer, log zerolog.Logger) error {
	gauge := func(name, help string, labels ...string) *prometheus.GaugeVec {
		return prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: name, Help: help + " Only the leader reports it."}, labels)
	}
	o.latest = map[string]*inquiry{}
	o.overflow = log.Sample(&zerolog.BurstSampler{Burst: logsPerMinute, Period: time.Minute})
	o.up = gauge("covey_connection_up", "1 if the server of a connection and all its feeds work on every node.", "app", "connection")
	o.incidents = gauge("covey_connection_incidents", "Gaps, rewinds and other incidents of a connection that are not cleared.", "app", "connection")
	o.lag = gauge("covey_connection_lag_events", "Events on a connection's server that are not acknowledged, by queue.", "queue")
	o.retained = gauge("covey_connection_retained_bytes", "Write-ahead log that a server retains for a source.", "source")
	return errors.Join(r.Register(o.up), r.Register(o.incidents), r.Register(o.lag), r.Register(o.retained))
}

// Statuses returns the state of an app's engines, or of all if app is empty. It asks the servers,
// the nodes and the event store, and blocks for at most [query.Timeout].
func (m *Manager) Statuses(ctx context.Context, app string) (all []Status) {
	view := m.cfg.View()
	connections := view.Engines(state.AppName(app))
	if len(connections) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, query.Timeout)
	defer cancel()
	var nodes []query.Result[map[string]Report]
	var incidents sync.Map // by app; an app is missing if its incidents are unknown
	var asking errgroup.Group
	asking.SetLimit(statusConcurrency)
	asking.Go(func() error { all = m.serverStatuses(ctx, app); return nil })
	asking.Go(func() error { nodes = m.cfg.Ask(ctx, app); return nil })
	for _, c := range slices.CompactFunc(connections, func(a, b *clusterpb.Connection) bool { return a.GetApp() == b.GetApp() }) {
		asking.Go(func() error {
			found, err := m.incidents(ctx, c.GetApp())
			if err == nil {
				incidents.Store(c.GetApp(), found)
			}
			return err
		})
	}
	_ = asking.Wait() // the cluster's status says why the event store is unavailable
	for i := range all {
		s := &all[i]
		found, known := incidents.Load(s.Connection.GetApp())
		byGroup, _ := found.(map[string][]Problem)
		s.Checked = s.Checked && (known || s.Failure != nil)
		s.Feeds = m.completeFeeds(view, s)
		for k := range s.Feeds {
			f := &s.Feeds[k]
			f.Incidents = byGroup[f.Group]
			if !s.Connection.GetPaused() {
				f.addReports(nodes)
			}
		}
	}
	return all
}

// completeFeeds returns a connection's present feeds, each with a copy of what the server has said about it.
func (m *Manager) completeFeeds(view *state.View, s *Status) (all []FeedStatus) {
	for _, f := range m.feeds(view, s.Connection.GetApp()) {
		if engine := m.engineOf(view, f); f.Connection == s.Connection.GetName() && engine != nil {
			status := FeedStatus{Feed: f, Copies: engine.Copies && !f.IsOutbox()}
			if i := slices.IndexFunc(s.Feeds, func(old FeedStatus) bool { return old.Group == f.Group }); i >= 0 {
				status.Lag = s.Feeds[i].Lag
				status.Problems = slices.Clone(s.Feeds[i].Problems)
			}
			all = append(all, status)
		}
	}
	return all
}

// serverStatuses returns only what the servers say. It blocks for under a second; a slower
// server's previous status stands in, if it is recent.
func (m *Manager) serverStatuses(ctx context.Context, app string) []Status {
	view := m.cfg.View()
	o := &m.monitor
	connections := view.Engines(state.AppName(app))
	inquiries := make([]*inquiry, len(connections))
	o.mu.Lock()
	for key, q := range o.latest {
		if c := q.status.Connection; view.Connection(state.AppName(c.GetApp()), c.GetName()) != c {
			delete(o.latest, key)
		}
	}
	for i, c := range connections {
		key := c.GetApp() + "/" + c.GetName()
		if old := o.latest[key]; old == nil || !old.finished.IsZero() && time.Since(old.finished) > statusAge {
			q := &inquiry{status: Status{Connection: c}, done: make(chan struct{})}
			o.latest[key] = q
			if old != nil && time.Since(old.finished) < maxStandIn {
				q.status = old.status
			}
			go m.inquire(view, q, c) // ends within statusTimeout
		}
		inquiries[i] = o.latest[key]
	}
	o.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, statusWait)
	defer cancel()
	all := make([]Status, len(inquiries))
	for i, q := range inquiries {
		select {
		case <-q.done:
		case <-ctx.Done():
		}
		o.mu.Lock()
		all[i] = q.status
		o.mu.Unlock()
	}
	return all
}

func (m *Manager) inquire(view *state.View, q *inquiry, c *clusterpb.Connection) {
	ctx, cancel := context.WithTimeout(m.draining, statusTimeout)
	defer cancel()
	s := Status{Connection: c, Checked: true}
	if err := m.use(ctx, c.GetApp(), c.GetName(), func(client Client) error {
		if err := client.Check(ctx, nil); err != nil {
			return err
		}
		s.Feeds = m.completeFeeds(view, &s)
		for i := range s.Feeds {
			s.Feeds[i].measure(ctx, client)
		}
		return nil
	}); err != nil {
		s.Failure = new(problemOf(err))
	}
	m.monitor.mu.Lock()
	defer m.monitor.mu.Unlock()
	q.status = s
	q.finished = time.Now()
	close(q.done)
}

// measure asks the server for the feed's lag, if it has a position there.
func (f *FeedStatus) measure(ctx context.Context, client Client) {
	hasBacklog := f.Trigger != nil || f.Kind == string(state.QueueSource) || f.IsOutbox()
	if !f.Copies && !hasBacklog {
		return
	}
	var err error
	if f.Lag, err = client.Lag(ctx, f.Feed); err != nil {
		f.Problems = []Problem{problemOf(err)}
	} else if f.Copies && f.Lag > retainedWarning {
		f.Problems = []Problem{{
			Text:   fmt.Sprintf("slot %s holds back %d MiB of write-ahead log", f.Group, f.Lag>>20),
			Remedy: "end long transactions, make room in the app's quota, or delete the source before the server's disk fills",
		}}
	}
}

// Problems describes the first problems and incidents of the connection, each with a remedy.
func (s *Status) Problems() []error {
	app := s.Connection.GetApp()
	name := app + "/" + s.Connection.GetName()
	list := "see `covey connection list " + app + "`"
	clearing := "run `covey connection clear " + name + "`"
	var problems, incidents []error
	if s.Failure != nil && !s.Connection.GetPaused() { // the caller names the paused ones together
		problems = append(problems, s.Failure.about("connection "+name+" does not work", list))
	}
	for _, f := range s.Feeds {
		subject := f.Name + " cannot use connection " + name
		if f.IsOutbox() { // its rows may also wait for a task
			subject = f.Name + " cannot move its rows"
		}
		for _, p := range f.Problems {
			problems = append(problems, p.about(subject, list))
		}
		for _, p := range f.Incidents {
			p.Remedy = cmp.Or(p.Remedy, "check the data") + ", then " + clearing
			incidents = append(incidents, p.about(f.Name+" had an incident", ""))
		}
	}
	first := func(all []error, what string) []error {
		if len(all) <= maxAlerts {
			return all
		}
		return append(all[:maxAlerts], errdefs.WithRemedy(fmt.Errorf("connection %s has %d more %s", name, len(all)-maxAlerts, what), list))
	}
	return append(first(problems, "problems"), first(incidents, "incidents")...)
}

// exportMetrics keeps the gauges current until ctx is done, and then removes them.
func (m *Manager) exportMetrics(ctx context.Context) {
	o := &m.monitor
	for leading := true; leading; {
		leading = backoff.Sleep(ctx, metricsInterval)
		var all []Status
		if leading {
			all = m.Statuses(ctx, "")
		}
		o.up.Reset()
		o.incidents.Reset()
		o.lag.Reset()
		o.retained.Reset()
		for _, s := range all {
			up := s.Failure == nil
			incidents := 0
			for _, f := range s.Feeds {
				up = up && len(f.Problems) == 0
				incidents = incidents + len(f.Incidents)
				if known := s.Checked && s.Failure == nil && (f.Lag > 0 || len(f.Problems) == 0); known && f.Copies {
					o.retained.WithLabelValues(f.Name).Set(float64(f.Lag))
				} else if known {
					o.lag.WithLabelValues(f.Name).Set(float64(f.Lag))
				}
			}
			if app, name := s.Connection.GetApp(), s.Connection.GetName(); s.Checked {
				value := 0.0
				if up {
					value = 1
				}
				o.up.WithLabelValues(app, name).Set(value)
				o.incidents.WithLabelValues(app, name).Set(float64(incidents))
			}
		}
	}
}
