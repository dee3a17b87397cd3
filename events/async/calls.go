package async

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/internal/egress"
	"github.com/covey-dev/covey/plugins"
)

// ErrCallback is wrapped by the refusal of a URL that no answer can be sent to.
var ErrCallback = errors.New("the callback URL cannot be used")

// ErrRefused is wrapped by the refusal of an event that does not meet the schema of the
// function's asynchronous calls.
var ErrRefused = errors.New("the event is not one for this function")

// Config is what Calls works with. All of it is required.
type Config struct {
	Log       events.Log
	Store     events.Store
	Inspector events.Inspector
	Blobs     dispatch.Blobs
	View      func() *state.View
	// Fresh returns a state that holds every write acknowledged before the call. It is
	// asked for functions that View does not know.
	Fresh func(ctx context.Context) (*state.View, error)
	// Rules is dispatch.Config.Rules: a call that its function must not see is refused at
	// once.
	Rules func(queue string) *dispatch.Rule
	Clock clock.Clock
}

// Calls are the asynchronous calls of a cluster. Safe for concurrent use.
type Calls struct{ cfg Config }

// New returns the asynchronous calls of the cluster.
func New(cfg Config) (*Calls, error) {
	if cfg.Log == nil || cfg.Store == nil || cfg.Inspector == nil || cfg.Blobs == nil || cfg.View == nil || cfg.Fresh == nil || cfg.Rules == nil || cfg.Clock == nil {
		return nil, errors.New("configure asynchronous calls: every field is required")
	}
	return &Calls{cfg: cfg}, nil
}

// freshTimeout bounds the look at the cluster's newest state for an unknown name.
const freshTimeout = time.Second

// Accept stores a call and returns its id, which is that of an earlier call with the same
// Dedup. It returns once a majority has the call on disk. An unknown function is
// plugins.ErrNotFound. The call's memory is the caller's again when Accept returns.
func (c *Calls) Accept(ctx context.Context, call *dispatch.Submission) (id string, err error) {
	if err := c.known(ctx, call); err != nil {
		return "", err
	}
	if call.Callback != "" {
		u, err := url.Parse(call.Callback)
		if err == nil {
			err = egress.CheckURL(u)
		}
		if err != nil {
			return "", fmt.Errorf("%w: %w", ErrCallback, err)
		}
	}
	queue, m := events.Name(events.KindAsync, call.App, call.Function), call.Message(c.cfg.Clock.Now())
	if rule := c.cfg.Rules(queue); rule != nil && rule.Check != nil {
		if err := rule.Check(m); err != nil {
			return "", fmt.Errorf("%w: %w", ErrRefused, err)
		}
	}
	if len(call.Body) > events.BodyMax {
		digest, size, err := c.cfg.Blobs.Put(ctx, bytes.NewReader(call.Body))
		if err != nil {
			return "", fmt.Errorf("store the event's content: %w", err)
		}
		m.Body, m.Blob, m.BlobBytes = nil, digest, size
	}
	receipts, err := c.cfg.Log.Append(ctx, &eventspb.Append{Queue: queue, Message: events.Encode(m), Dedup: call.Dedup})
	if err != nil {
		return "", fmt.Errorf("accept call of %s/%s: %w", call.App, call.Function, err)
	}
	return receipts[0].GetId(), nil
}

// known refuses calls of functions that do not exist. One may have been deployed through
// another node a moment ago, so the newest state is looked at before a caller is told.
func (c *Calls) known(ctx context.Context, call *dispatch.Submission) error {
	resolve := func(view *state.View) error {
		_, err := view.Resolve(state.AppName(call.App), state.FunctionName(call.Function), call.Qualifier, 0)
		return err
	}
	err := resolve(c.cfg.View())
	if err == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, freshTimeout)
	defer cancel()
	if fresh, ferr := c.cfg.Fresh(ctx); ferr == nil {
		if err = resolve(fresh); err == nil {
			return nil
		}
	}
	return fmt.Errorf("%w %s/%s: %w", plugins.ErrNotFound, call.App, call.Function, err)
}

// Answer opens what the function answered. Close it.
func (c *Calls) Answer(ctx context.Context, r *dispatch.Result) (io.ReadCloser, error) {
	if r.Blob == "" {
		return io.NopCloser(bytes.NewReader(r.Body)), nil
	}
	body, err := c.cfg.Blobs.Open(ctx, r.Blob)
	if err != nil {
		return nil, fmt.Errorf("open the function's answer: %w", err)
	}
	return body, nil
}
