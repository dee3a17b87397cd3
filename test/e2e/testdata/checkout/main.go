// Command checkout has two effects, and waits between them until its caller has disconnected.
package main

import (
	"context"
	"time"

	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

func main() {
	covey.Serve(func(ctx context.Context, _ []byte) ([]byte, error) {
		covey.Logger(ctx).Info("charged")
		<-ctx.Done()
		time.Sleep(2 * time.Second)
		if _, err := covey.Invoke(ctx, "orders", struct{}{}); err != nil {
			return nil, err
		}
		covey.Logger(ctx).Info("recorded")
		return nil, nil
	})
}
