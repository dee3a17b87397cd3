package dispatch

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/covey-dev/covey/events"
)

// Pace runs try when its queue's function has room, and again after ErrSaturated. It returns the
// error of the last try, or ErrSaturated if the turn did not come in time.
type Pace func(ctx context.Context, try func() error) error

// workDurable passes the messages of durable executions on.
func (d *Dispatcher) workDurable(ctx context.Context, w *events.Work) {
	for _, t := range w.Tasks {
		d.cfg.Durable(ctx, t, func(ctx context.Context, try func() error) error {
			err := ErrSaturated
			d.paced(ctx, w.Queue, func() outcome {
				d.calls.Add(1)
				defer d.calls.Add(-1)
				err = try()
				return outcome{saturated: errors.Is(err, ErrSaturated)}
			})
			return err
		})
	}
}

// NotStarted reports whether an Invoker's error, which must not be nil, means that the call has not
// started and may succeed later.
func NotStarted(err error) bool {
	kind := classify(nil, err).kind
	return kind == notStarted || kind == heldBack
}

// ExecutionName derives the name of a durable execution from what identifies its cause.
func ExecutionName(id string, body []byte) string {
	return fmt.Sprintf("%.16x", sha256.Sum256(fmt.Appendf(nil, "%x%s", sha256.Sum256(body), id)))
}
