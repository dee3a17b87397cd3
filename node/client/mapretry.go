package client

import (
	"slices"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
)

// A map's calls use up their attempts within seconds, because someone is watching. An outage may last longer, so a
// failed input is set aside, and gets one more call: at the end, or when it holds the run back.

const (
	// maxHoldBack is how long a failed input may keep the later results of an ordered run from being reported.
	maxHoldBack = 30 * time.Second
	// maxStandstill is how long a run may have no calls, such as for want of room or of inputs.
	maxStandstill = time.Second
)

// mapFailure is a call that is set aside.
type mapFailure struct {
	*mapCall
	err error
	at  time.Time
}

// setsAside keeps a failed call for a second try, if it deserves one. A failed batch is divided instead.
func (r *mapRun) setsAside(c *mapCall, failure error) bool {
	s := c.status
	if failure == nil || s.Status != wire.InvocationFailed || s.Final || s.Dropped || c.spent > 0 || len(c.items) > 1 || r.stopped {
		return false
	}
	r.window.charge(c, mapCharge{stored: c.charge.stored, expected: c.charge.stored})
	r.aside = append(r.aside, mapFailure{c, failure, time.Now()})
	if mayStop := c.items[0].first && !r.succeeded; r.Failure != nil && !mayStop {
		attempt := c.items[0].MapResult
		attempt.Call = s
		attempt.Err = failure
		r.Failure(attempt, false)
	}
	r.countFirstFailure(c.items[0])
	return true
}

// resumeAside repeats the calls whose time has come. In a run that has stopped, it lets them fail.
func (r *mapRun) resumeAside(now time.Time) {
	if r.unfinished() > 0 || len(r.aside) == 0 {
		r.lastBusy = now
	}
	if len(r.aside) == 0 {
		return
	}
	atEnd := r.inputs == nil && r.unfinished()+len(r.fresh) == 0
	due := len(r.aside)
	if !atEnd && !r.stopped && now.Sub(r.lastBusy) < maxStandstill {
		if r.Unordered || now.Sub(r.aside[0].at) < maxHoldBack {
			return
		}
		if due = slices.IndexFunc(r.aside, func(f mapFailure) bool { return now.Sub(f.at) < maxHoldBack }); due < 0 {
			due = len(r.aside)
		}
	}
	calls := r.aside[:due]
	r.aside = r.aside[due:]
	for _, f := range calls {
		if r.stopped {
			r.progress.countCall(f.status)
			r.complete(f.mapCall, MapResult{Err: f.err})
			continue
		}
		f.spent = max(f.status.Attempts, 1)
		r.repeat(f.mapCall)
	}
}
