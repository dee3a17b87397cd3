package stdio

import (
	"context"
	"errors"
	"time"
)

// timeoutReplyDelay is how long a response is delayed once its deadline has passed.
const timeoutReplyDelay = 500 * time.Millisecond

// Expired returns the error for a call whose context is done. On a timeout, the node
// kills the instance and responds to the caller itself. Expired sleeps to avoid racing
// with that, so its error is seen only if the node keeps the instance alive.
func Expired(ctx context.Context) error {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		time.Sleep(timeoutReplyDelay)
	}
	return ctx.Err()
}
