// Command greedy is a function that tries to exhaust its node through the SDK.
package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"os"
	"strconv"
	"sync"
	"time"

	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

func main() {
	data := make([]byte, 6<<20)
	var kept [][]byte
	covey.Serve(func(ctx context.Context, payload []byte) ([]byte, error) {
		switch {
		case len(payload) == len(data): // keep the caller's copy in the daemon
			<-time.After(time.Second)
			return nil, nil
		case bytes.HasPrefix(payload, []byte("grow ")): // to that many MiB
			mib, _ := strconv.Atoi(string(payload[5:]))
			awaitGate(ctx, "grow")
			for len(kept) < mib {
				kept = append(kept, bytes.Repeat([]byte{1}, 1<<20))
			}
			awaitGate(ctx, "finish")
			<-time.After(50 * time.Millisecond)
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

// awaitGate waits until the table that $GATES names, if any, has the key.
func awaitGate(ctx context.Context, key string) {
	table := os.Getenv("GATES")
	for table != "" && ctx.Err() == nil {
		if _, err := covey.Table(table).Get(ctx, key); err == nil {
			return
		}
		<-time.After(500 * time.Millisecond)
	}
}
