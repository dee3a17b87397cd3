package durable

import (
	"cmp"
	"errors"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/covey-dev/covey/events/durable/durablepb"
)

// Span is the start of an execution, or an operation or an execution that has ended.
type Span struct {
	// Parent is a W3C traceparent, or empty.
	Parent, Name             string
	App, Function, Execution string
	Version                  uint64
	Start, End               time.Time
	// Failure is the status, unless that is a success.
	Failure string
}

type metrics struct {
	started, ended, retries *prometheus.CounterVec
	interrupted             *prometheus.CounterVec
	open                    *prometheus.GaugeVec
	checkpoints, lateness   prometheus.Histogram
}

func newMetrics(r prometheus.Registerer) (*metrics, error) {
	m := &metrics{
		started: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "covey_executions_started_total", Help: "Durable executions that this node has started.",
		}, []string{"app", "function"}),
		ended: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "covey_executions_ended_total", Help: "Durable executions that this node has ended, by status: succeeded, failed, timed_out or stopped.",
		}, []string{"app", "function", "status"}),
		retries: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "covey_execution_retries_total", Help: "Failed attempts of steps and invocations that will be repeated.",
		}, []string{"app", "function"}),
		interrupted: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "covey_execution_interrupted_steps_total", Help: "Steps whose invocation ended before their outcome was recorded. They may run twice.",
		}, []string{"app", "function"}),
		open: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "covey_executions_open", Help: "Durable executions that have not ended. Only the leader reports it.",
		}, []string{"app"}),
		checkpoints: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "covey_execution_checkpoint_seconds", Help: "Time to commit a checkpoint.", Buckets: prometheus.ExponentialBuckets(0.001, 2.5, 10),
		}),
		lateness: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "covey_execution_wait_lateness_seconds", Help: "Time from the date of a wait until its end was recorded.", Buckets: prometheus.ExponentialBuckets(0.01, 4, 8),
		}),
	}
	return m, errors.Join(r.Register(m.started), r.Register(m.ended), r.Register(m.retries), r.Register(m.interrupted),
		r.Register(m.open), r.Register(m.checkpoints), r.Register(m.lateness))
}

// setOpen replaces the numbers of open executions, by app.
func (m *metrics) setOpen(totals map[string]uint64) {
	m.open.Reset()
	for app, total := range totals {
		m.open.WithLabelValues(app).Set(float64(total))
	}
}

// observe counts and traces a change that has been committed.
func (e *Engine) observe(c *change) {
	h := c.head
	for _, entry := range c.entries {
		if entry.Interrupted > 0 {
			e.metrics.interrupted.WithLabelValues(h.App, h.Function).Add(float64(entry.Interrupted))
			e.log.Warn().Str("function", h.App+"/"+h.Function).Str("execution", h.Name).Str("invocation", entry.RequestId).
				Msg("steps were interrupted and may run twice; see `covey execution show`")
		}
		op := entry.Operation
		switch {
		case entry.EventId == 1:
			e.metrics.started.WithLabelValues(h.App, h.Function).Inc()
		case op.GetType() == TypeExecution && op.EndMs != 0:
			e.metrics.ended.WithLabelValues(h.App, h.Function, strings.ToLower(op.Status)).Inc()
		case op.GetStatus() == Pending && op.Error != nil, entry.Error != nil && !c.ended():
			e.metrics.retries.WithLabelValues(h.App, h.Function).Inc()
		case op.GetType() == TypeWait && op.Status == Succeeded:
			e.metrics.lateness.Observe(Seconds(c.now - op.DueMs))
		}
		if op.GetEndMs() == 0 || e.cfg.Span == nil {
			continue
		}
		name := cmp.Or(op.Name, op.SubType)
		if op.Type == TypeExecution {
			name = h.App + "/" + h.Function
		}
		e.span(h, strings.ToLower(op.Type)+" "+name, op.StartMs, op.EndMs, strings.TrimPrefix(op.Status, Succeeded))
	}
}

// span exports a span in an execution's trace, and returns the context for its children.
func (e *Engine) span(h *durablepb.Execution, name string, startMs, endMs int64, failure string) (traceparent string) {
	if e.cfg.Span == nil {
		return h.Trace
	}
	return e.cfg.Span(Span{
		Parent: h.Trace, Name: name, App: h.App, Function: h.Function, Execution: h.Name, Version: h.Version,
		Start: time.UnixMilli(startMs), End: time.UnixMilli(endMs), Failure: failure,
	})
}
