package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// submitLinger is how long a small input waits for others to share its request.
	submitLinger = 2 * time.Millisecond
	// mapRequests is how many requests of one kind Map has under way.
	mapRequests = 16
	// maxUploading is the size of the uploads beyond which no other begins, so that the first can soon run.
	maxUploading = 64 << 20
	// submitGrace is how long a submission may go on after the run has ended. One that is cut off
	// could be accepted after Map has looked for calls to cancel.
	submitGrace = 5 * time.Second
	// fullPatience outlasts the age of a node's measurement of the storage.
	fullPatience = 5 * time.Second
	// maxDropped is how many results in a row a bucket may have no room for. One may just be too large.
	maxDropped = 10
)

// mapSender is the state of a run's submissions.
type mapSender struct {
	// requests, calls and bytes count what is under way.
	requests, calls int
	bytes           int64
	linger          <-chan time.Time // nil once the fresh calls have waited long enough
	serial          int              // of the last request
	// unknown counts the latest calls that a resumed run has looked for in vain.
	unknown   int
	fullSince time.Time
	// dropped counts the inputs that have failed for lack of room since a bucket last took a result.
	dropped int
}

// enqueue adds a call to the fresh ones.
func (r *mapRun) enqueue(items []*mapItem, in MapInput) {
	in.ContentType = cmp.Or(in.ContentType, r.Call.ContentType)
	r.memory += int64(len(in.Body))
	if len(r.fresh) == 0 {
		r.sender.linger = time.After(submitLinger)
	}
	first := r.callID(items, in.Output)
	id := first
	for n := 1; r.unreleased[id]; n++ { // the same input has come twice
		id = fmt.Sprint(first, ".", n)
	}
	r.unreleased[id] = true
	r.putFresh(&mapCall{id: id, items: items, input: in, unsure: r.Resume})
}

func (r *mapRun) putFresh(c *mapCall) {
	at, _ := slices.BinarySearchFunc(r.fresh, c, func(a, b *mapCall) int { return cmp.Compare(a.items[0].position, b.items[0].position) })
	r.fresh = slices.Insert(r.fresh, at, c)
}

// submit starts requests for the fresh calls that fit in the window.
func (r *mapRun) submit(ctx context.Context) error {
	if r.stopped { // a few failed batches leave thousands of fresh calls
		return nil
	}
	for len(r.fresh) > 0 && r.sender.requests < mapRequests && r.sender.bytes < maxUploading {
		if r.sender.linger != nil && len(r.fresh) < wire.MaxSubmissions && r.wantsInput() {
			return nil
		}
		idle := r.idle()
		if full, err := r.outputsFull(); full {
			return err
		}
		calls := r.nextRequest(idle)
		if len(calls) == 0 {
			return nil
		}
		r.send(ctx, calls, idle)
	}
	return nil
}

// outputsFull reports whether results in a bucket would take the app's last room. If that lasts, it returns an error too.
func (r *mapRun) outputsFull() (bool, error) {
	if r.sender.dropped >= maxDropped { // each further input would run in vain, and fill the quota meanwhile
		if !r.idle() {
			return true, nil
		}
		return true, r.fullError()
	}
	next := r.fresh[0]
	if next.input.Output == nil || next.unsure || r.window.room() > 0 {
		r.sender.fullSince = time.Time{}
		return false, nil
	}
	if r.sender.fullSince.IsZero() || !r.idle() {
		r.sender.fullSince = time.Now()
	}
	if time.Since(r.sender.fullSince) < fullPatience {
		return true, nil
	}
	return true, r.fullError()
}

func (r *mapRun) fullError() error {
	return fmt.Errorf("the app stores %d of its %d bytes, and more results would leave no room for its other writes; delete data, or run `covey app limits %s --max-storage SIZE`",
		r.window.backlog.UsedBytes, r.window.backlog.QuotaBytes, r.Call.App)
}

// nextRequest takes the first fresh calls that can share a request. If the run is idle, the first goes whatever its size.
func (r *mapRun) nextRequest(idle bool) []*mapCall {
	most := min(r.window.size(r.succeeded)-r.unfinished(), wire.MaxSubmissions, len(r.fresh))
	first := r.fresh[0]
	var n, bytes int
	for ; n < most && r.fresh[n].unsure == first.unsure; n++ {
		c := r.fresh[n]
		if c.unsure {
			continue
		}
		bytes += r.messageBytes(c)
		shares := first.small() && c.small() && bytes <= wire.MaxSubmittedBytes
		if n > 0 && !shares {
			break
		}
		charge := r.window.estimate(&c.input)
		if c.alone {
			charge.expected = r.window.backlog.QuotaBytes
		}
		forced := idle && n == 0
		if !forced && !r.window.fits(charge.expected) {
			break
		}
		r.window.charge(c, mapCharge{expected: charge.expected})
	}
	calls := slices.Clone(r.fresh[:n])
	r.fresh = slices.Delete(r.fresh, 0, n)
	return calls
}

// messageBytes returns about the size of a small call in the queue.
func (r *mapRun) messageBytes(c *mapCall) int {
	const fields = 256
	n := fields + len(c.input.InputName) + len(c.input.ContentType) + len(c.input.Body)
	for name, value := range r.Call.Attributes {
		n += len(name) + len(value)
	}
	for _, object := range [...]*wire.ObjectRef{c.input.Object, c.input.Output} {
		if object != nil {
			n += fields + len(object.Key)
		}
	}
	return n
}

// small reports whether the call can share a request.
func (c *mapCall) small() bool {
	return c.input.Open == nil && len(c.input.Body) <= wire.MaxSubmittedBody
}

// send starts a request that submits the calls, or looks for them.
func (r *mapRun) send(ctx context.Context, calls []*mapCall, alone bool) {
	var bytes int64
	var work func() func() error
	r.sender.serial++
	key := fmt.Sprint(r.nonce, "-", r.sender.serial)
	switch c := calls[0]; {
	case c.unsure:
		// An earlier command was at most MaxMapParallel calls ahead of its last report, and searching is slow.
		search := r.sender.unknown < MaxMapParallel || !r.Resume
		work = func() func() error { return r.adopt(ctx, calls, search) }
	case c.small():
		work = func() func() error { return r.submitTogether(ctx, calls, key, alone) }
	default:
		bytes = c.input.bytes()
		key = fmt.Sprint(r.nonce, "-", c.id, "-", c.repeats)
		work = func() func() error { return r.upload(ctx, c, key, alone) }
	}
	r.sender.requests++
	r.sender.calls += len(calls)
	r.sender.bytes += bytes
	r.spawn(func() func() error {
		apply := work()
		return func() error {
			r.sender.requests--
			r.sender.calls -= len(calls)
			r.sender.bytes -= bytes
			return apply()
		}
	})
}

// adopt takes over the calls that the cluster has, and returns the others to the fresh ones.
func (r *mapRun) adopt(ctx context.Context, calls []*mapCall, search bool) (apply func() error) {
	found, err := r.find(ctx, idsOf(calls), search)
	return func() error {
		if err != nil {
			return err
		}
		for _, c := range calls {
			c.unsure = false
			status := found[c.id]
			if status == nil {
				r.sender.unknown++
				r.putFresh(c)
				continue
			}
			r.sender.unknown = 0
			c.adopted = true
			r.window.charge(c, r.window.estimate(&c.input))
			if !status.Done() {
				r.watch(c)
				continue
			}
			c.earlier = true
			r.ended(c, status)
		}
		return nil
	}
}

func (r *mapRun) submitTogether(ctx context.Context, calls []*mapCall, key string, alone bool) (apply func() error) {
	in := wire.Submissions{Key: key, Qualifier: fmt.Sprint(r.Version), Attributes: r.Call.Attributes, Watched: true}
	for _, c := range calls {
		in.Calls = append(in.Calls, wire.Submission{
			ID: c.id, Name: c.input.InputName, ContentType: c.input.ContentType, Body: c.input.Body, Input: c.input.Object, Output: c.input.Output,
			CallOptions: wire.CallOptions{Group: MapGroup(r.Run), Priority: r.Priority},
		})
	}
	var out *wire.Submitted
	inDoubt, err := r.persistSubmission(ctx, func(ctx context.Context) (err error) {
		out, err = r.client.SubmitInvocations(ctx, r.Call.App, r.Call.Function, in)
		return err
	})
	return func() error {
		if err != nil {
			return r.notAccepted(calls, err, inDoubt, alone)
		}
		for _, c := range calls {
			if at := slices.IndexFunc(out.Refused, func(s wire.RefusedSubmission) bool { return s.ID == c.id }); at >= 0 {
				r.complete(c, MapResult{Err: fmt.Errorf("%w: %s", ErrInvalid, out.Refused[at].Reason)})
				continue
			}
			r.accepted(c)
		}
		return nil
	}
}

// errInputChanged fails an input whose file another program is writing.
var errInputChanged = errors.New("it has changed while it was being read")

// upload submits a call with a large payload.
func (r *mapRun) upload(ctx context.Context, c *mapCall, key string, alone bool) (apply func() error) {
	call := r.Call
	call.Qualifier = fmt.Sprint(r.Version)
	call.RequestID = c.id
	call.ContentType = c.input.ContentType
	call.Size = c.input.bytes()
	var unreadable error
	inDoubt, err := r.persistSubmission(ctx, func(ctx context.Context) error {
		t := newTransfer(ctx, r.uploadsOver, &r.sent, nil)
		if r.client.cfg.ResponseTimeout == 0 { // which would watch it better
			t.watch()
		}
		call.Open = func() (io.ReadCloser, error) { return t.open(&c.input) }
		_, err := r.client.Submit(t.ctx, &call, AsyncOptions{
			Key: key, Watched: true, InputName: c.input.InputName, Output: c.input.Output, Group: MapGroup(r.Run), Priority: r.Priority,
		})
		unreadable, err = t.end(err)
		return err
	})
	return func() error {
		tooLarge := refusedWith(err, wire.CodeLimit) && alone
		switch {
		case unreadable != nil:
			r.complete(c, MapResult{Err: unreadable})
		case err == nil:
			r.accepted(c)
		case tooLarge, refusedWith(err, wire.CodeBadRequest, wire.CodeTooLarge):
			r.complete(c, MapResult{Err: err})
		default:
			return r.notAccepted([]*mapCall{c}, err, inDoubt, alone)
		}
		return nil
	}
}

// persistSubmission is like persist, and reports whether the cluster may have accepted a request that has failed.
func (r *mapRun) persistSubmission(ctx context.Context, request func(context.Context) error) (inDoubt bool, _ error) {
	sending, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(submitGrace, stop) })()
	err := r.persist(ctx, func() error {
		err := request(sending)
		inDoubt = inDoubt || sending.Err() != nil || errors.As(err, new(*UnknownOutcomeError))
		return err
	})
	return inDoubt, err
}

func (r *mapRun) accepted(c *mapCall) {
	r.window.charge(c, mapCharge{stored: r.window.estimate(&c.input).stored, expected: c.charge.expected})
	r.watch(c)
}

// notAccepted returns the error that ends the run, unless the run's own calls may have filled the quota.
func (r *mapRun) notAccepted(calls []*mapCall, err error, inDoubt, alone bool) error {
	if refusedWith(err, wire.CodeLimit) && (!alone || len(calls) > 1) {
		calls[0].alone = true
		for _, c := range calls {
			c.unsure = true // an attempt whose response was lost may have been accepted
			r.window.charge(c, mapCharge{})
			r.putFresh(c)
		}
		return nil
	}
	if inDoubt { // the calls must be cancelled
		r.pending = append(r.pending, calls...)
	}
	return err
}

func idsOf(calls []*mapCall) []string {
	ids := make([]string, len(calls))
	for i, c := range calls {
		ids[i] = c.id
	}
	return ids
}
