package loadgen

import (
	"context"
	"sync"
	"time"
)

// maxIdle is how long a connection may rest and still be used. Node.js and uvicorn close theirs after
// five seconds, which must not count as a failed call.
const maxIdle = 4 * time.Second

// Schedule describes open-loop load: calls are due at a fixed rate, however slow the server is.
type Schedule struct {
	// Rate is in calls per second. Both must be positive.
	Rate, Calls int
	// Timeout is how long after it was due a call fails.
	Timeout time.Duration
}

// Request is one call of a [Replay].
type Request struct {
	// Due is the time since the start of the replay.
	Due  time.Duration
	Body []byte
}

// Outcome is the result of one scheduled call.
type Outcome struct {
	// Due is the time since the start. Took counts from then, also for a failed call.
	Due, Took time.Duration
	Body      []byte
	Err       error
}

// Open is a [Replay] of l's request at a fixed rate.
func Open(ctx context.Context, l Load, s Schedule) []Outcome {
	requests := make([]Request, s.Calls)
	for i := range requests {
		requests[i] = Request{Due: time.Duration(i) * time.Second / time.Duration(s.Rate), Body: l.Body}
	}
	return Replay(ctx, l, requests, s.Timeout)
}

// Replay sends each request when it is due, and returns the outcomes in that order. It opens
// connections as needed, up to l.Callers; further calls wait for one. If ctx ends, Replay sends no
// more calls and waits for those in flight. It ignores l.Body, l.Duration and l.Calls.
func Replay(ctx context.Context, l Load, requests []Request, timeout time.Duration) []Outcome {
	p := &pool{load: &l, slots: make(chan struct{}, l.Callers)}
	outcomes := make([]Outcome, len(requests))
	var calls sync.WaitGroup
	start := time.Now()
	sent := 0
	for ; sent < len(requests) && ctx.Err() == nil; sent++ {
		o := &outcomes[sent]
		request := requests[sent]
		o.Due = request.Due
		due := start.Add(o.Due)
		time.Sleep(time.Until(due))
		calls.Go(func() {
			o.Body, o.Err = p.call(context.WithoutCancel(ctx), request.Body, due.Add(timeout))
			o.Took = time.Since(due)
		})
	}
	calls.Wait()
	for _, c := range p.idle {
		c.close()
	}
	return outcomes[:sent]
}

// pool lends connections to calls.
type pool struct {
	load  *Load
	slots chan struct{} // holds a token for each connection in use

	mu   sync.Mutex
	idle []*caller
}

func (p *pool) call(ctx context.Context, payload []byte, deadline time.Time) ([]byte, error) {
	// This wait is bounded, because the calls ahead have earlier deadlines.
	p.slots <- struct{}{}
	defer func() { <-p.slots }()
	c, err := p.take(ctx, deadline)
	if err != nil {
		return nil, err
	}
	_ = c.conn.SetDeadline(deadline)
	c.request = render(c.request[:0], p.load, payload)
	var body []byte
	if err := c.call(&body); err != nil {
		c.close()
		return nil, err
	}
	if c.closing {
		c.close()
		return body, nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	c.used = time.Now()
	p.idle = append(p.idle, c)
	return body, nil
}

// take returns the most recently used connection, or a new one.
func (p *pool) take(ctx context.Context, deadline time.Time) (*caller, error) {
	p.mu.Lock()
	if last := len(p.idle) - 1; last >= 0 && time.Since(p.idle[last].used) < maxIdle {
		defer p.mu.Unlock()
		c := p.idle[last]
		p.idle = p.idle[:last]
		return c, nil
	}
	p.mu.Unlock()
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	return dial(ctx, p.load)
}
