package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// A batch of inputs is complete at wire.MaxLookup inputs, at maxBatchBytes, or batchLinger after its first.
	maxBatchBytes = 8 << 20
	batchLinger   = 5 * time.Millisecond
	// mapRequests is how many calls Map submits or cancels at once. The cluster syncs them together.
	mapRequests = 64
	// submitGrace is how long a submission may go on after the run has ended. One that is cut off
	// could be accepted after Map has looked for calls to cancel.
	submitGrace = 5 * time.Second
)

// submission is a task that still has its input.
type submission struct {
	*mapTask
	call Call
	// firstID is the ID of the input's first call, and cancelled counts the calls that were cancelled.
	firstID   string
	cancelled int
}

// submitAll makes a call for each input, and returns their number.
func (r *mapRun) submitAll(ctx context.Context, inputs <-chan MapInput) (read int, err error) {
	for more := true; more; {
		var batch []*submission
		batch, more = r.readBatch(ctx, inputs, &read)
		if ctx.Err() != nil {
			return read, ctx.Err()
		}
		if r.Resume {
			if batch, err = r.adopt(ctx, batch); err != nil {
				return read, err
			}
		}
		// The first call goes alone, because only its answer shows whether the function is durable.
		for ; len(batch) > 0 && !r.accepted.Load(); batch = batch[1:] {
			if err := r.submit(ctx, batch[0]); err != nil {
				return read, err
			}
		}
		if err := inParallel(batch, func(s *submission) error { return r.submit(ctx, s) }); err != nil {
			return read, err
		}
	}
	return read, nil
}

// readBatch takes inputs while there is room for them, and adds their number to read.
func (r *mapRun) readBatch(ctx context.Context, inputs <-chan MapInput, read *int) (batch []*submission, more bool) {
	var linger <-chan time.Time
	for size := 0; len(batch) < wire.MaxLookup && size < maxBatchBytes; {
		if !take(ctx, r.unreported, linger) {
			break
		}
		if !take(ctx, r.unfinished, linger) {
			<-r.unreported
			break
		}
		var in MapInput
		received := false
		more = true
		select {
		case in, more = <-inputs:
			received = more
		case <-linger:
		case <-ctx.Done():
		}
		if !received {
			<-r.unreported
			<-r.unfinished
			return batch, more
		}
		t := &mapTask{MapResult: MapResult{Name: in.Name, Number: in.Number, Err: in.Err}, position: *read}
		*read++
		if in.Err != nil {
			r.finish(t, nil)
			continue
		}
		if linger == nil {
			linger = time.After(batchLinger)
		}
		batch = append(batch, r.prepare(t, in))
		size += len(in.Body)
	}
	return batch, true
}

// take puts a token into a semaphore, unless ctx or the timer ends first.
func take(ctx context.Context, semaphore chan<- struct{}, timer <-chan time.Time) bool {
	select {
	case semaphore <- struct{}{}:
		return true
	case <-timer:
	case <-ctx.Done():
	}
	return false
}

// prepare builds the call for an input.
func (r *mapRun) prepare(t *mapTask, in MapInput) *submission {
	call := r.Call
	call.Body = in.Body
	call.ContentType = cmp.Or(in.ContentType, call.ContentType)
	call.Qualifier = fmt.Sprint(r.Version)
	t.Digest = r.Digest(in)
	t.id = r.callID(in, t.Digest)
	return &submission{mapTask: t, call: call, firstID: t.id}
}

// adopt takes over the calls that the run has made before, and returns the inputs that need one.
func (r *mapRun) adopt(ctx context.Context, batch []*submission) (fresh []*submission, _ error) {
	for len(batch) > 0 {
		ids := make([]string, len(batch))
		for i, s := range batch {
			ids[i] = s.id
		}
		found, err := r.lookUp(ctx, ids, true)
		if err != nil {
			return nil, err
		}
		var again []*submission
		for _, s := range batch {
			switch call := found[s.id]; {
			case call == nil:
				fresh = append(fresh, s)
			case call.Status == wire.InvocationCancelled:
				// The cluster would take a call with the same ID for a duplicate, and keep showing the old result.
				s.cancelled++
				s.id = fmt.Sprint(s.firstID, ".", s.cancelled)
				again = append(again, s)
			case call.Done():
				s.earlier = true
				r.finish(s.mapTask, call)
			default:
				r.watch(s.mapTask)
			}
		}
		batch = again
	}
	return fresh, nil
}

// submit makes one call. It fails only if other inputs would fail too.
func (r *mapRun) submit(ctx context.Context, s *submission) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	sending, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(submitGrace, stop) })()
	s.call.RequestID = s.id // the cluster drops a duplicate for ten minutes
	var accepted wire.Accepted
	inDoubt := false
	err := r.persist(ctx, func() (err error) {
		accepted, err = r.client.Submit(sending, &s.call, AsyncOptions{})
		inDoubt = inDoubt || sending.Err() != nil || errors.As(err, new(*UnknownOutcomeError))
		return err
	})
	refusal, refused := errors.AsType[*Error](err)
	switch {
	case err == nil && accepted.Execution != "":
		return fmt.Errorf("%w: %s is a durable function, whose calls have no result of their own; only its execution %s has begun",
			ErrInvalid, r.Call.Function, accepted.Execution)
	case err == nil:
		r.accepted.Store(true)
		r.watch(s.mapTask)
	case refused && (refusal.Code == wire.CodeBadRequest || refusal.Code == wire.CodeTooLarge):
		s.Err = err
		r.finish(s.mapTask, nil)
	case inDoubt: // the cluster may have the call, which must then be cancelled
		r.watch(s.mapTask)
		return err
	default:
		return err
	}
	return nil
}

// inParallel does the work for each item, and returns the first error. It starts no more after that.
func inParallel[T any](items []T, work func(T) error) error {
	slots := make(chan struct{}, mapRequests)
	first := make(chan error, 1)
	var workers sync.WaitGroup
	for _, item := range items {
		slots <- struct{}{}
		if len(first) > 0 {
			break
		}
		workers.Go(func() {
			defer func() { <-slots }()
			if err := work(item); err != nil {
				select {
				case first <- err:
				default:
				}
			}
		})
	}
	workers.Wait()
	close(first)
	return <-first
}
