package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// While results arrive, Map polls every minPollInterval, and more often at the start of a run, which
	// may be short. Otherwise it backs off to maxMapPoll.
	minMapPoll, maxMapPoll = 2 * time.Millisecond, 250 * time.Millisecond
	// Calls finish roughly in order, so a poll ends at the first page without a result. A sweep reads all pages.
	sweepInterval = 500 * time.Millisecond
	// searchedOldest is how many of the oldest calls a sweep searches in the queue too. A call that was
	// purged, or that lost its node on every attempt, never gets a result, and becomes the oldest.
	searchedOldest = 8
	// A call is a straggler after straggleFactor times the mean, but nobody minds less than minStraggle.
	straggleFactor, minStraggle = 5, 10 * time.Second
	// cleanUpTimeout limits the cancelling and releasing after an early end.
	cleanUpTimeout = time.Minute
)

// mapPoller is the state of a run's polling.
type mapPoller struct {
	// warnedOfDelay is set once Failure has had a call whose next attempt is far away.
	warnedOfDelay bool
	timer         <-chan time.Time // nil unless a poll is scheduled
	polling       bool
	pause         time.Duration
	began, swept  time.Time
	// moved is set if a call has finished since the last sweep.
	moved    bool
	waitsFor string
	// warned is set once Failure has had an attempt.
	warned bool
}

// mapPoll is one round of requests about the pending calls. Its worker owns it.
type mapPoll struct {
	ids            []string
	upcoming       int
	sweep, explain bool

	mapFound
	// missing has the calls that the cluster no longer has.
	missing  map[string]bool
	waitsFor string
}

type mapFound struct {
	calls   map[string]*wire.FoundInvocation
	backlog wire.CallBacklog
}

// watch adds a call to those that are polled.
func (r *mapRun) watch(c *mapCall) {
	if len(r.pending) == 0 {
		r.poller.pause = r.poller.shortestPause()
		r.poller.timer = nil
	}
	r.pending = append(r.pending, c)
}

func (p *mapPoller) shortestPause() time.Duration {
	return min(max(time.Since(p.began)/50, minMapPoll), minPollInterval)
}

// schedulePoll also polls without pending calls, if fresh ones wait for room.
func (r *mapRun) schedulePoll() {
	if p := &r.poller; p.timer == nil && !p.polling && len(r.pending)+len(r.fresh) > 0 {
		p.timer = time.After(p.pause)
	}
}

func (r *mapRun) poll(ctx context.Context) {
	p := &r.poller
	p.timer = nil
	p.polling = true
	poll := &mapPoll{ids: idsOf(r.pending), upcoming: len(r.fresh), sweep: time.Since(p.swept) >= sweepInterval}
	if r.Total != nil && r.inputs != nil {
		poll.upcoming += max(r.Total()-r.read, 0) / max(r.Batch, 1)
	}
	if poll.sweep {
		poll.explain = !p.moved && len(r.pending) > 0
		p.moved = false
		p.swept = time.Now()
	}
	r.spawn(func() func() error {
		err := r.ask(ctx, poll)
		return func() error {
			p.polling = false
			if err == nil {
				r.applyPoll(poll)
			}
			return err
		}
	})
}

// ask makes the requests of a poll.
func (r *mapRun) ask(ctx context.Context, poll *mapPoll) (err error) {
	first := min(len(poll.ids), wire.MaxLookup)
	poll.mapFound, err = r.lookUp(ctx, wire.InvocationLookup{IDs: poll.ids[:first], Function: r.Call.Function, Run: r.Run, Upcoming: poll.upcoming})
	if err != nil {
		return err
	}
	last := len(poll.calls)
	for page := range slices.Chunk(poll.ids[first:], wire.MaxLookup) {
		if last == 0 && !poll.sweep {
			break
		}
		found, err := r.lookUp(ctx, wire.InvocationLookup{IDs: page})
		if err != nil {
			return err
		}
		last = len(found.calls)
		maps.Copy(poll.calls, found.calls)
	}
	if !poll.sweep {
		return nil
	}
	if poll.explain {
		if v, err := r.client.MapVersion(ctx, r.MapOptions); err == nil { // the run does not depend on the answer
			poll.waitsFor = v.WaitsFor
		}
	}
	return r.searchOldest(ctx, poll)
}

// searchOldest looks in the queue for the oldest calls that have no result, until it finds an unfinished one.
func (r *mapRun) searchOldest(ctx context.Context, poll *mapPoll) error {
	poll.missing = map[string]bool{}
	unseen := slices.DeleteFunc(slices.Clone(poll.ids), func(id string) bool { return poll.calls[id] != nil })
	for page := range slices.Chunk(unseen, searchedOldest) {
		found, err := r.lookUp(ctx, wire.InvocationLookup{IDs: page, Unfinished: true})
		if err != nil {
			return err
		}
		maps.Copy(poll.calls, found.calls)
		unfinished := false
		for _, id := range page {
			call := found.calls[id]
			poll.missing[id] = call == nil
			unfinished = unfinished || call != nil && !call.Done()
		}
		if unfinished {
			break
		}
	}
	return nil
}

func (r *mapRun) applyPoll(poll *mapPoll) {
	p := &r.poller
	ended, cancelled := 0, 0
	r.pending = slices.DeleteFunc(r.pending, func(c *mapCall) bool {
		status := poll.calls[c.id]
		switch {
		case poll.missing[c.id]:
			r.complete(c, MapResult{Err: fmt.Errorf("%w: the cluster no longer has call %s; its queue may have been purged", ErrNotFound, c.id)})
		case status == nil:
			return false
		case !status.Done():
			r.warnOfAttempt(c, &status.Invocation)
			c.observe(&status.Invocation)
			return false
		default:
			if status.Status == wire.InvocationCancelled {
				cancelled++
			}
			r.ended(c, status)
		}
		ended++
		return true
	})
	r.window.observe(poll.backlog, ended-cancelled, len(poll.ids)-ended, time.Now())
	p.pause = min(p.pause*3/2, maxMapPoll)
	if poll.explain {
		p.waitsFor = poll.waitsFor
	}
	if ended > cancelled {
		p.pause = p.shortestPause()
		p.moved = true
		p.waitsFor = ""
	}
}

// observe notes since when the call's present attempt is running.
func (c *mapCall) observe(status *wire.Invocation) {
	switch {
	case status.Status != wire.InvocationRunning:
		c.running = time.Time{}
	case c.running.IsZero(), status.Attempts != c.attempts:
		c.running = time.Now()
	}
	c.attempts = status.Attempts
}

// straggler returns the oldest call that runs far longer than the finished ones did, or nil.
func (r *mapRun) straggler(now time.Time) *MapStraggler {
	var all MapShare
	for _, share := range r.progress.Nodes {
		all.Calls += share.Calls
		all.Took += share.Took
	}
	if all.Calls == 0 {
		return nil
	}
	usual := all.Took / time.Duration(all.Calls)
	for _, c := range r.pending[:min(len(r.pending), searchedOldest)] {
		if running := now.Sub(c.running); !c.running.IsZero() && running > max(minStraggle, straggleFactor*usual) {
			return &MapStraggler{Name: c.items[0].Name, Number: c.items[0].Number, Running: running, Usual: usual}
		}
	}
	return nil
}

// warnOfAttempt reports the run's first failed attempt, because the call's retries take a while, and the first long delay.
func (r *mapRun) warnOfAttempt(c *mapCall, status *wire.Invocation) {
	known := r.poller.warned || r.progress.Failed > 0
	hasFailed := status.Reason != "" && status.Attempts > 0
	longDelay := time.Until(status.Next) > maxHoldBack && !r.poller.warnedOfDelay
	if r.Failure == nil || known && !longDelay || !hasFailed {
		return
	}
	r.poller.warned = true
	r.poller.warnedOfDelay = r.poller.warnedOfDelay || longDelay
	attempt := c.items[0].MapResult
	attempt.Call = status
	attempt.Err = errors.New(status.Reason)
	r.Failure(attempt, false)
}

// find returns the finished calls among ids. With search, it looks for the others in their queue.
func (r *mapRun) find(ctx context.Context, ids []string, search bool) (map[string]*wire.FoundInvocation, error) {
	found, err := r.lookUp(ctx, wire.InvocationLookup{IDs: ids})
	if err != nil || !search {
		return found.calls, err
	}
	unseen := slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return found.calls[id] != nil })
	queued, err := r.lookUp(ctx, wire.InvocationLookup{IDs: unseen, Unfinished: true})
	maps.Copy(found.calls, queued.calls)
	return found.calls, err
}

// lookUp repeats a lookup until the responses cover all of it.
func (r *mapRun) lookUp(ctx context.Context, lookup wire.InvocationLookup) (mapFound, error) {
	found := mapFound{calls: map[string]*wire.FoundInvocation{}}
	for len(lookup.IDs) > 0 || lookup.Function != "" {
		var page *wire.FoundInvocations
		err := r.persist(ctx, func() (err error) {
			page, err = r.client.LookUpInvocations(ctx, r.Call.App, lookup)
			return err
		})
		if err != nil {
			return found, fmt.Errorf("look for results: %w", err)
		}
		if page.Answered < min(len(lookup.IDs), 1) || page.Answered > len(lookup.IDs) {
			return found, fmt.Errorf("look for results: the response covers %d of %d calls", page.Answered, len(lookup.IDs))
		}
		if page.Backlog != nil {
			found.backlog = *page.Backlog
		}
		for i := range page.Found {
			found.calls[page.Found[i].ID] = &page.Found[i]
		}
		lookup = wire.InvocationLookup{IDs: lookup.IDs[page.Answered:], Unfinished: lookup.Unfinished}
	}
	return found, nil
}

// cancel cancels the calls that have not ended, and returns the last status of all that the cluster has.
func (r *mapRun) cancel(ctx context.Context, ids []string) (map[string]*wire.FoundInvocation, error) {
	all := map[string]*wire.FoundInvocation{}
	for page := range slices.Chunk(ids, 4*mapRequests) {
		found, err := r.find(ctx, page, true)
		if err != nil {
			return all, err
		}
		maps.Copy(all, found)
		errs := make([]error, len(page))
		var cancels sync.WaitGroup
		for i, id := range page {
			if call := found[id]; call != nil && !call.Done() {
				cancels.Go(func() {
					switch err := r.client.CancelInvocation(ctx, r.Call.App, id); {
					case err == nil:
						call.Status = wire.InvocationCancelled
					case !errors.Is(err, ErrNotFound): // then it has just finished
						errs[i] = err
					}
				})
			}
		}
		cancels.Wait()
		if err := cmp.Or(errs...); err != nil {
			return all, fmt.Errorf("cancel calls: %w", err)
		}
	}
	return all, nil
}

// cleanUp cancels the calls of a run that has ended early, oldest first, because those run or are the next
// to begin. It then releases them, and what the caller has received.
func (r *mapRun) cleanUp(ctx context.Context) error {
	ctx, stop := context.WithTimeout(ctx, cleanUpTimeout)
	defer stop()
	found, err := r.cancel(ctx, idsOf(r.pending))
	for _, c := range r.pending {
		switch call := found[c.id]; {
		case call == nil && err != nil, call != nil && !call.Done():
			continue
		case call == nil:
		case call.Status == wire.InvocationCancelled:
			r.progress.Cancelled++
			r.releases = append(r.releases, c)
		default:
			r.progress.countCall(&call.Invocation)
			for range c.items {
				r.progress.count(failureOf(&call.Invocation), false)
			}
		}
		r.progress.Left--
	}
	for _, f := range r.aside { // a resumed run makes them again
		r.releases = append(r.releases, f.mapCall)
	}
	if err == nil {
		_ = r.syncAndRelease(ctx, idsOf(r.releases)) // the results expire, and a resumed run releases them
	}
	return err
}
