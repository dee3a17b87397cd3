package sim

import (
	"slices"

	"github.com/covey-dev/covey/executor/scale"
	"github.com/covey-dev/covey/test/covey-sim/workload"
)

// This file has the references, Config.FixedMax and Config.Warm. They use a scale.Pool only for its queue and slots.

// fixed reports whether instances take their whole concurrency at once.
func (s *Sim) fixed() bool { return s.cfg.FixedMax > 0 || s.cfg.Warm }

// prepareFixed readies the pool for a call, and reports whether it takes it.
func (s *Sim) prepareFixed(p *pool, c *call) bool {
	if s.cfg.Warm {
		s.growWarm(p)
	}
	if c.request.Class == scale.Client {
		return true
	}
	c.request.Class = scale.Nested // which no policy holds back
	counts := p.Counts()
	return counts.Queued < max(counts.Running/2, s.cfg.CPUs)
}

// growFixed starts an instance for every queued call that lacks a slot.
func (s *Sim) growFixed(p *pool) {
	counts := p.Counts()
	each := s.functions[p.fn].Concurrency
	n := max((counts.Queued+each-1)/each, p.min-counts.Ready) - counts.Starting
	for n > 0 && s.start(p) {
		n--
	}
}

// growWarm creates an instance of a warm pool at its first use.
func (s *Sim) growWarm(p *pool) {
	f := &s.functions[p.fn]
	full := p.Counts().Running >= len(p.all)*f.Concurrency
	lacksLoop := f.Kind == workload.EventLoop && len(p.all) < s.cfg.CPUs &&
		!slices.ContainsFunc(p.all, func(in *instance) bool { return in.Busy() == 0 })
	if full || lacksLoop {
		s.ready(s.newInstance(p))
		s.grow(p)
	}
}
