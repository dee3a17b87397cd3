package lambda

import (
	"context"
	"io"
	"runtime"
	"slices"

	covey "github.com/covey-dev/covey/plugins/sdk/go"
	"github.com/covey-dev/covey/plugins/sdk/go/runtimesdk"
)

// call is one invocation in flight.
type call struct {
	covey.Invocation
	ctx     context.Context
	payload []byte
	w       io.Writer // receives a streamed response; not for concurrent use
	done    chan result

	responding bool // guarded by host.mu; the response is being read
}

// result is the outcome of a call. body is empty if the response was streamed.
type result struct {
	body []byte
	err  error
}

func newCall(ctx context.Context, payload []byte, w io.Writer) *call {
	// done is buffered because the receiver may not be waiting yet.
	return &call{Invocation: covey.FromContext(ctx), ctx: ctx, payload: payload, w: w, done: make(chan result, 1)}
}

// submit queues the call for the program's next poll.
func (h *host) submit(c *call) {
	h.mu.Lock()
	h.queue = append(h.queue, c)
	h.mu.Unlock()
	h.dispatch()
}

// dispatch delivers queued calls to waiting polls. If a write fails, the program cannot
// have seen the call, so it is requeued.
func (h *host) dispatch() {
	for {
		c, p := h.match()
		if c == nil {
			return
		}
		err := p.conn.sendEvent(c, &h.identity)
		close(p.done)
		if err != nil {
			h.mu.Lock()
			delete(h.running, c.RequestID)
			h.queue = slices.Insert(h.queue, 0, c)
			h.mu.Unlock()
		}
	}
}

// match dequeues a call and a poll if both are available, dropping cancelled calls. Two
// attempts of one call never run concurrently: they share an id, so the response would
// be ambiguous.
func (h *host) match() (*call, *poll) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.queue = slices.DeleteFunc(h.queue, func(c *call) bool {
		err := c.ctx.Err()
		if err != nil {
			c.done <- result{err: err}
		}
		return err != nil
	})
	if len(h.polls) == 0 {
		return nil, nil
	}
	i := slices.IndexFunc(h.queue, func(c *call) bool { return h.running[c.RequestID] == nil })
	if i < 0 {
		return nil, nil
	}
	c := h.queue[i]
	p := h.polls[0]
	h.queue = slices.Delete(h.queue, i, i+1)
	h.polls = slices.Delete(h.polls, 0, 1)
	h.running[c.RequestID] = c
	h.run.served++
	return c, p
}

// poll is a pending request for the next event.
type poll struct {
	conn *conn
	done chan struct{} // closed when the poll is served or abandoned
}

// poll registers a request for the next event.
func (h *host) poll(c *conn) (*poll, *apiError) {
	p := &poll{conn: c, done: make(chan struct{})}
	h.mu.Lock()
	if h.run == nil {
		h.mu.Unlock()
		return nil, &apiError{403, "InvalidStateTransition", "there is no function yet"}
	}
	switch limit := int(h.setup.Concurrency); {
	case len(h.running) >= limit:
		h.mu.Unlock()
		return nil, &apiError{403, "InvalidStateTransition", "the current invocation has no response yet"}
	case len(h.polls)+len(h.running) >= limit:
		// An extra poll means that the oldest belongs to a dead connection.
		_ = h.polls[0].conn.Close()
		close(h.polls[0].done)
		h.polls = slices.Delete(h.polls, 0, 1)
	}
	h.polls = append(h.polls, p)
	if !h.run.polled {
		h.run.polled = true
		close(h.run.ready)
	}
	h.mu.Unlock()
	h.dispatch()
	return p, nil
}

// removePoll drops a poll whose connection has closed.
func (h *host) removePoll(p *poll) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.polls = slices.DeleteFunc(h.polls, func(x *poll) bool { return x == p })
}

// beginResponse looks up a running call and marks its response as started.
func (h *host) beginResponse(id string) (*call, *apiError) {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := h.running[id]
	switch {
	case c == nil && id != "" && id == h.last, c != nil && c.responding:
		return nil, &apiError{403, "InvalidStateTransition", "the invocation already has a response"}
	case c == nil:
		return nil, &apiError{400, "InvalidRequestID", "no running invocation has this request id"}
	}
	c.responding = true
	return c, nil
}

// complete delivers the result of a call.
func (h *host) complete(c *call, r result) {
	h.mu.Lock()
	delete(h.running, c.RequestID)
	h.last = c.RequestID
	h.mu.Unlock()
	c.done <- r
	// Let the result reach the caller before acknowledging it to the program.
	runtime.Gosched()
}

// report flushes a finished call's logs and records its resource usage.
func (h *host) report(c *call) {
	h.child.output.flush()
	cpu, peak := h.child.usage()
	runtimesdk.AddUsage(c.ctx, cpu, peak)
}
