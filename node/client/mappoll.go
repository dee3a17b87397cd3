package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// Map polls every minPollInterval while results arrive, and otherwise backs off to maxMapPoll.
	maxMapPoll = 250 * time.Millisecond
	// Calls finish roughly in order, so a poll ends at the first page without a result. A sweep reads all pages.
	sweepInterval = time.Second
	// searchedOldest is how many of the oldest calls a sweep searches in the queue too. A call that was
	// purged, or that lost its node on every attempt, never gets a result, and becomes the oldest.
	searchedOldest = 8
	// cancelTimeout limits the cancelling of all waiting calls.
	cancelTimeout = time.Minute
)

// watch adds a call to those that are polled.
func (r *mapRun) watch(t *mapTask) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pending = append(r.pending, t)
}

// poll collects results until ctx ends or an error ends the run.
func (r *mapRun) poll(ctx context.Context) error {
	swept := time.Now()
	stalled := true // no call has finished since the last sweep
	for pause := minPollInterval; sleep(ctx, pause); {
		sweep := time.Since(swept) >= sweepInterval
		finished, err := r.pollOnce(ctx, sweep)
		if err != nil {
			return err
		}
		pause = min(pause*3/2, maxMapPoll)
		if finished > 0 {
			pause = minPollInterval
			stalled = false
			r.waitsFor.Store(nil)
		}
		if sweep {
			if stalled {
				r.explainStall(ctx)
			}
			stalled = true
			swept = time.Now()
		}
	}
	return ctx.Err()
}

// explainStall finds out whether the calls wait for a node. It ignores errors, because the run does not depend on the answer.
func (r *mapRun) explainStall(ctx context.Context) {
	if r.Progress == nil || len(r.watched()) == 0 {
		return
	}
	if v, err := r.client.MapVersion(ctx, r.MapOptions); err == nil {
		r.waitsFor.Store(&v.WaitsFor)
	}
}

func (r *mapRun) pollOnce(ctx context.Context, sweep bool) (finished int, _ error) {
	for page := range slices.Chunk(r.watched(), wire.MaxLookup) {
		n, err := r.collect(ctx, page, false)
		if err != nil {
			return 0, err
		}
		finished += n
		if n == 0 && !sweep {
			break
		}
	}
	if !sweep {
		return finished, nil
	}
	for page := range slices.Chunk(r.watched(), searchedOldest) {
		n, err := r.collect(ctx, page, true)
		if err != nil || n < len(page) {
			return finished + n, err
		}
	}
	return finished, nil
}

// watched returns the pending calls, oldest first.
func (r *mapRun) watched() []*mapTask {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.pending)
}

// collect finishes those of the tasks whose calls have ended, and returns their number.
func (r *mapRun) collect(ctx context.Context, tasks []*mapTask, search bool) (int, error) {
	found, err := r.lookUp(ctx, idsOf(tasks), search)
	if err != nil {
		return 0, err
	}
	ended := map[*mapTask]bool{}
	for _, t := range tasks {
		switch call := found[t.id]; {
		case call == nil && search:
			t.Err = fmt.Errorf("%w: the cluster no longer has call %s; its queue may have been purged", ErrNotFound, t.id)
		case call == nil || !call.Done():
			continue
		}
		ended[t] = true
		r.finish(t, found[t.id])
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pending = slices.DeleteFunc(r.pending, func(t *mapTask) bool { return ended[t] })
	return len(ended), nil
}

func idsOf(tasks []*mapTask) []string {
	ids := make([]string, len(tasks))
	for i, t := range tasks {
		ids[i] = t.id
	}
	return ids
}

// lookUp returns the finished calls among ids. With search, it looks for the others in their queue.
func (r *mapRun) lookUp(ctx context.Context, ids []string, search bool) (map[string]*wire.FoundInvocation, error) {
	found := map[string]*wire.FoundInvocation{}
	if err := r.lookUpInto(ctx, found, wire.InvocationLookup{IDs: ids}); err != nil || !search {
		return found, err
	}
	missing := slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return found[id] != nil })
	return found, r.lookUpInto(ctx, found, wire.InvocationLookup{IDs: missing, Unfinished: true})
}

func (r *mapRun) lookUpInto(ctx context.Context, found map[string]*wire.FoundInvocation, lookup wire.InvocationLookup) error {
	for len(lookup.IDs) > 0 {
		var page *wire.FoundInvocations
		err := r.persist(ctx, func() (err error) {
			page, err = r.client.LookUpInvocations(ctx, r.Call.App, lookup)
			return err
		})
		if err != nil {
			return fmt.Errorf("look for results: %w", err)
		}
		if page.Answered < 1 || page.Answered > len(lookup.IDs) {
			return fmt.Errorf("look for results: the response covers %d of %d calls", page.Answered, len(lookup.IDs))
		}
		for i := range page.Found {
			found[page.Found[i].ID] = &page.Found[i]
		}
		lookup.IDs = lookup.IDs[page.Answered:]
	}
	return nil
}

// cancelWaiting cancels the calls that are not running, oldest first, because those are the next to begin.
// A call that begins between its lookup and its cancellation is stopped.
func (r *mapRun) cancelWaiting(ctx context.Context, progress *MapProgress) error {
	ctx, stop := context.WithTimeout(ctx, cancelTimeout)
	defer stop()
	for page := range slices.Chunk(r.watched(), mapRequests) {
		found, err := r.lookUp(ctx, idsOf(page), true)
		if err != nil {
			return fmt.Errorf("cancel waiting calls: %w", err)
		}
		var waiting []string
		for _, t := range page {
			switch call := found[t.id]; {
			case call == nil:
				progress.Left--
			case call.Done():
				progress.Left--
				t.Call = &call.Invocation
				t.Err = failureOf(t.Call)
				progress.count(t)
			case call.Status == wire.InvocationWaiting:
				waiting = append(waiting, t.id)
			}
		}
		var cancelled atomic.Int64
		err = inParallel(waiting, func(id string) error {
			err := r.client.CancelInvocation(ctx, r.Call.App, id)
			if err == nil {
				cancelled.Add(1)
			}
			if errors.Is(err, ErrNotFound) { // it has just finished
				return nil
			}
			return err
		})
		progress.Cancelled += int(cancelled.Load())
		progress.Left -= int(cancelled.Load())
		if err != nil {
			return fmt.Errorf("cancel waiting calls: %w", err)
		}
	}
	return nil
}
