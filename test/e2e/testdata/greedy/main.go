// Command greedy is a function that tries to exhaust its node through the SDK.
package main

import (
	"context"
	"crypto/rand"
	"sync"
	"time"

	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

func main() {
	data := make([]byte, 6<<20)
	covey.Serve(func(ctx context.Context, payload []byte) ([]byte, error) {
		switch {
		case len(payload) == len(data): // keep the caller's copy in the daemon
			<-time.After(time.Second)
			return nil, nil
		case string(payload) == "store":
			for range 1000 {
				object := append([]byte(rand.Text()), data[:1<<20]...)
				if _, err := covey.Bucket("trash").Put(ctx, rand.Text(), object); err != nil {
					return nil, err
				}
			}
			return nil, nil
		}
		var calls sync.WaitGroup
		for range 64 {
			calls.Go(func() { _, _ = covey.Invoke(ctx, "sleeper", data) })
			<-time.After(20 * time.Millisecond) // stay within this process's own memory limit
		}
		calls.Wait()
		return nil, nil
	})
}
