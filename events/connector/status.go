package connector

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/covey-dev/covey/cluster/clusterpb"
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
	// metricsInterval is how often the leader asks for the metrics.
	metricsInterval = 5 * time.Second
	// retainedWarning is how many bytes a server may retain for a feed without a warning.
	retainedWarning = 1 << 30
)

// Status is what this node has last learned from a connection's server.
type Status struct {
	Connection *clusterpb.Connection
	// Checked is false until the first answer or failure.
	Checked bool
	// Err says why the server cannot be used.
	Err   error
	Feeds []FeedStatus
}

// FeedStatus is the state of one feed.
type FeedStatus struct {
	*Feed
	// Lag counts events, or bytes if Copies is set. It is 0 after an error.
	Lag    uint64
	Copies bool
	Err    error
}

// monitor caches statuses, which are fetched on demand.
type monitor struct {
	up, lag, retained *prometheus.GaugeVec

	mu     sync.Mutex
	latest map[string]*inquiry // by app and connection; guarded by mu
}

// inquiry is one request for a Status. Its fields are guarded by monitor.mu.
type inquiry struct {
	status   Status    // that of the previous inquiry, until done
	finished time.Time // zero until done
	done     chan struct{}
}

func (o *monitor) register(r prometheus.Registerer) error {
	gauge := func(name, help string, labels ...string) *prometheus.GaugeVec {
		return prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: name, Help: help + " Only the leader reports it."}, labels)
	}
	o.latest = map[string]*inquiry{}
	o.up = gauge("covey_connection_up", "1 if the server of a connection and all its feeds work.", "app", "connection")
	o.lag = gauge("covey_connection_lag_events", "Events on a connection's server that are not acknowledged, by queue.", "queue")
	o.retained = gauge("covey_connection_retained_bytes", "Write-ahead log that a server retains for a source.", "source")
	return errors.Join(r.Register(o.up), r.Register(o.lag), r.Register(o.retained))
}

// Statuses returns the state of an app's engines, or of all if app is empty. It blocks for
// under a second; a slower server's previous status stands in, if it is recent.
func (m *Manager) Statuses(ctx context.Context, app string) []Status {
	view, o := m.cfg.View(), &m.monitor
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
			if o.latest[key] = q; old != nil && time.Since(old.finished) < maxStandIn {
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
	s.Err = m.use(ctx, c.GetApp(), c.GetName(), func(client Client) error {
		err := client.Check(ctx, nil)
		for _, f := range m.feeds(view, c.GetApp()) {
			if f.Connection == c.GetName() && err == nil {
				status := FeedStatus{Feed: f, Copies: m.engineOf(view, f).Copies}
				if status.Copies || f.Trigger != nil || f.Kind == string(state.QueueSource) {
					status.Lag, status.Err = client.Lag(ctx, f)
				}
				s.Feeds = append(s.Feeds, status)
			}
		}
		return err
	})
	m.monitor.mu.Lock()
	defer m.monitor.mu.Unlock()
	q.status, q.finished = s, time.Now()
	close(q.done)
}

// Problems describes what is wrong with the connection, with remedies where they are known.
func (s *Status) Problems() (all []error) {
	name := s.Connection.GetApp() + "/" + s.Connection.GetName()
	if s.Err != nil {
		all = append(all, fmt.Errorf("connection %s does not work: %w", name, s.Err))
	}
	for _, f := range s.Feeds {
		if f.Err != nil {
			all = append(all, fmt.Errorf("%s cannot use connection %s: %w", f.Name, name, f.Err))
		} else if f.Copies && f.Lag > retainedWarning {
			all = append(all, errdefs.WithRemedy(fmt.Errorf("slot %s of %s holds back %d MiB of write-ahead log", f.Group, f.Name, f.Lag>>20),
				"see the leader's log and the app's quota, or delete the source before the server's disk fills"))
		}
	}
	return all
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
		o.lag.Reset()
		o.retained.Reset()
		for _, s := range all {
			up := s.Err == nil
			for _, f := range s.Feeds {
				if up = up && f.Err == nil; f.Copies {
					o.retained.WithLabelValues(f.Name).Set(float64(f.Lag))
				} else if f.Err == nil {
					o.lag.WithLabelValues(f.Name).Set(float64(f.Lag))
				}
			}
			if s.Checked {
				o.up.WithLabelValues(s.Connection.GetApp(), s.Connection.GetName()).Set(map[bool]float64{true: 1}[up])
			}
		}
	}
}
