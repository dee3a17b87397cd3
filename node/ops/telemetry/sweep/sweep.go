// Package sweep removes what deleted functions, queues, triggers and apps leave on a node: their
// logs and their metric series. Each node compares its own with the replicated state, so it does
// not matter whether it was up during the deletion.
package sweep

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/internal/backoff"
)

const (
	// lateSweep follows a change, for the calls and messages that were still running then.
	// Each later sweep waits twice as long, up to maxInterval.
	lateSweep, maxInterval = time.Second, time.Minute
	// restFactor limits sweeping to a twentieth of the time, whatever the number of series.
	restFactor = 20
)

// Vector is a metric with labels, such as a [prometheus.CounterVec].
type Vector interface {
	prometheus.Collector
	DeletePartialMatch(prometheus.Labels) int
}

// Registry sweeps each registered [Vector] that has one of the labels app, queue and function_name.
// A collector that computes its series from the state needs no sweeping. It is safe for concurrent use.
type Registry struct {
	*prometheus.Registry
	vectors sync.Map // its keys are the vectors
}

// Register implements [prometheus.Registerer].
func (s *Registry) Register(c prometheus.Collector) error {
	err := s.Registry.Register(c)
	if v, ok := c.(Vector); ok && err == nil {
		s.vectors.Store(v, nil)
	}
	return err
}

// Unregister implements [prometheus.Registerer].
func (s *Registry) Unregister(c prometheus.Collector) bool {
	if v, ok := c.(Vector); ok {
		s.vectors.Delete(v)
	}
	return s.Registry.Unregister(c)
}

// Run sweeps after each change of the state, until ctx is done. It calls deleteLogs only with a view
// that has caught up, because a function that an old view lacks may well exist.
func (s *Registry) Run(ctx context.Context, c *cluster.Cluster, deleteLogs func() error, log zerolog.Logger) error {
	for _, err := c.Consistent(ctx); err != nil; _, err = c.Consistent(ctx) {
		if !backoff.Sleep(ctx, time.Second) {
			return nil
		}
	}
	before := c.View()
	wait := lateSweep
	failing := false
	sweptLogs := time.Now()
	for timed := true; ; {
		changed := c.Changed()
		now := c.View()
		began := time.Now()
		s.sweep(before, now)
		if timed || !now.SameFunctions(before) || time.Since(sweptLogs) > maxInterval {
			err := deleteLogs()
			if err != nil && !failing {
				log.Warn().Err(err).Msg("cannot delete the logs of deleted functions")
			}
			failing = err != nil
			sweptLogs = began
		}
		before = now
		backoff.Sleep(ctx, min(restFactor*time.Since(began), lateSweep))
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
			timed = false
			wait = lateSweep
		case <-time.After(wait):
			timed = true
			wait = min(2*wait, maxInterval)
		}
	}
}

// sweep deletes the series whose owner does not exist now, or is not the one that existed before.
func (s *Registry) sweep(before, now *state.View) {
	createdBefore := owners(before)
	createdNow := owners(now)
	for key := range s.vectors.Range {
		v := key.(Vector)
		for label := range labelsOf(v) {
			is, owned := createdNow(label[0], label[1])
			if !owned {
				continue
			}
			if was, _ := createdBefore(label[0], label[1]); is == 0 || was != 0 && was != is {
				v.DeletePartialMatch(prometheus.Labels{label[0]: label[1]})
			}
		}
	}
}

// labelsOf returns the names and values of the labels in use.
func labelsOf(v Vector) map[[2]string]bool {
	labels := map[[2]string]bool{}
	series := make(chan prometheus.Metric)
	var reading sync.WaitGroup
	reading.Go(func() {
		for m := range series {
			var written dto.Metric
			_ = m.Write(&written) // a series that fails has no labels to look at
			for _, l := range written.GetLabel() {
				labels[[2]string{l.GetName(), l.GetValue()}] = true
			}
		}
	})
	v.Collect(series)
	close(series)
	reading.Wait()
	return labels
}

// owners returns a function that says when the owner of a label was created, or 0 if it does not exist.
// Other labels, and values such as "unknown" and "other", have no owner.
func owners(view *state.View) func(label, value string) (created int64, owned bool) {
	apps := sync.OnceValue(view.AllApps)
	function := func(app, name string) int64 {
		if owner := view.Owner(state.AppName(app), state.FunctionName(name)); owner != nil {
			return view.FunctionCreated(owner.Key())
		}
		return view.FunctionCreated(state.FunctionKey{App: state.AppName(app), Name: state.FunctionName(name)})
	}
	return func(label, value string) (int64, bool) {
		switch label {
		case "app":
			i, ok := slices.BinarySearchFunc(apps(), value, func(a *state.App, name string) int { return strings.Compare(string(a.Name), name) })
			if ok {
				return max(apps()[i].Created.UnixMilli(), 1), true
			}
			return 0, true
		case "function_name": // APP/NAME; the executor deletes the series with the label "function" itself
			if app, name, ok := strings.Cut(value, "/"); ok {
				return function(app, name), true
			}
		case "queue":
			switch kind, app, name, _ := events.Split(value); kind {
			case events.KindAsync, events.KindSend, events.KindRun, events.KindTimer, events.KindChain:
				if kind == events.KindSend && view.Connection(state.AppName(app), name) != nil { // a receiver sends too
					return 1, true
				}
				name, _ = events.CutCallee(name)
				return function(app, name), true
			case events.KindQueue:
				return view.Source(state.SourceKey{Kind: state.QueueSource, App: state.AppName(app), Name: name}).GetCreatedUnixMs(), true
			case events.KindTrigger:
				return view.BacklogTrigger(state.AppName(app), name).GetCreatedUnixMs(), true
			default:
			}
		}
		return 0, false
	}
}

// Created returns an executor.Config.Created, for a key's app, function and version.
func Created(view *state.View, key state.VersionKey) int64 {
	// Version numbers continue after a deletion, so an earlier function's are lower than all of this one's.
	if f := view.StoredFunction(key.FunctionKey()); f == nil || key.Number != 0 && key.Number < f.Versions[0].Key.Number {
		return 0
	}
	return view.FunctionCreated(key.FunctionKey())
}
