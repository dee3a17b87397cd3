package client

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// A request that waits is answered as soon as there is news. The first ones are short, so that a
	// watcher soon sees what is no news, such as a delay that the handler has asked for. Load balancers commonly allow a response 15 s.
	firstWait, longestWait = time.Second, 10 * time.Second
	// These bound the pause after a request that has failed, or that a node has answered early without news.
	minPollInterval, maxPollInterval = 20 * time.Millisecond, 2 * time.Second
)

// WaitInvocation blocks until an asynchronous invocation finishes or ctx is done. After its
// first answer it outlasts outages, as a job does.
func (c *Client) WaitInvocation(ctx context.Context, app, id string) (*wire.Invocation, error) {
	return c.WatchInvocation(ctx, app, id, func(*wire.Invocation) bool { return true })
}

// WatchInvocation is WaitInvocation, but passes unfinished statuses to goOn: the first, one after each failed
// attempt, and one at least every ten seconds. If goOn returns false, it returns that status.
func (c *Client) WatchInvocation(ctx context.Context, app, id string, goOn func(*wire.Invocation) bool) (*wire.Invocation, error) {
	query := url.Values{}
	return follow(ctx, c, invocationPath(app, id), "", query, func(in *wire.Invocation) bool {
		query.Set("failures", strconv.Itoa(int(in.Failures())))
		return !in.Done() && goOn(in)
	})
}

// WaitResponse is like [Client.WaitInvocation], but the answer that ends the wait brings a small response along.
// If Response is nil although the call has succeeded, use [Client.InvocationResult]. After an error, the status may be nil.
func (c *Client) WaitResponse(ctx context.Context, app, id string) (*wire.Invocation, error) {
	return followFrom(ctx, c, nil, invocationPath(app, id), url.Values{"response": {"true"}}, func(in *wire.Invocation) bool { return !in.Done() })
}

// follow reads a resource whose route takes the parameter wait, until goOn returns false or ctx is done. goOn may
// change query. The first request has firstQuery instead. If a later one fails, follow returns the last answer with the error.
func follow[T any](ctx context.Context, c *Client, path, firstQuery string, query url.Values, goOn func(*T) bool) (*T, error) {
	first, err := get[T](ctx, c, path+firstQuery)
	if err != nil || !goOn(first) {
		return first, err
	}
	return followFrom(ctx, c, first, path, query, goOn)
}

// followFrom is follow after an answer, or from the start if last is nil. It outlasts an outage once it has an answer.
func followFrom[T any](ctx context.Context, c *Client, last *T, path string, query url.Values, goOn func(*T) bool) (*T, error) {
	wait, pause := firstWait, minPollInterval
	for {
		query.Set("wait", wait.String())
		req := &request{method: http.MethodGet, path: withQuery(path, query), idempotent: true, longPoll: true}
		next, began := new(T), time.Now()
		switch err := c.fetchWith(ctx, req, nil, next); {
		case ctx.Err() != nil:
			return last, ctx.Err()
		case err == nil && !goOn(next):
			return next, nil
		case err == nil:
			last = next
		case last == nil, !errors.Is(err, ErrUnavailable) && !errors.As(err, new(*UnknownOutcomeError)):
			return last, err
		}
		if time.Since(began) >= wait {
			wait = min(2*wait, longestWait)
			continue
		}
		if !sleep(ctx, pause) {
			return last, ctx.Err()
		}
		pause = min(pause*3/2, maxPollInterval)
	}
}
