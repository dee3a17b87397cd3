package chaos

import (
	"context"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/nodetest"
)

const (
	// floodedMbit is the rate of links that a map can keep full on a small machine.
	floodedMbit = 20
	floodBytes  = 1 << 20
)

func floodInput(n uint32) []byte {
	data := make([]byte, floodBytes)
	_, _ = rand.NewChaCha8([32]byte{byte(n), byte(n >> 8), byte(n >> 16)}).Read(data) // it never fails
	return data
}

// deployFlood deploys the function of [cluster.flood].
func (c *cluster) deployFlood(cl *client.Client) {
	// On these small disks, the default quota of 16 MiB would not hold the inputs and results that are in flight.
	if err := cl.PutLimits(c.t.Context(), "default", wire.Limits{MaxStorageBytes: 256 << 20}, 0); err != nil {
		c.t.Fatal(err)
	}
	nodetest.Deploy(c.t, cl, "flood", filepath.Join(c.bin, "echo"), wire.FunctionSpec{Concurrency: 4})
}

// flood keeps the links full with a map until ctx is done. It checks that each input gets its own result.
func (c *cluster) flood(ctx context.Context) {
	inputs := make(chan client.MapInput)
	var feeding sync.WaitGroup
	defer feeding.Wait()
	feeding.Go(func() {
		defer close(inputs)
		for n := uint32(1); ; n++ {
			select {
			case inputs <- client.MapInput{Number: n, Body: floodInput(n)}:
			case <-ctx.Done():
				return
			}
		}
	})
	cfg := c.clientConfig(c.nodes...)
	cfg.ResponseTimeout = 20 * time.Second // as in covey map
	cl, err := client.New(cfg)
	if err != nil {
		c.t.Error(err)
		return
	}
	defer cl.Close()
	progress, err := cl.Map(c.t.Context(), inputs, client.MapOptions{
		Call: client.Call{Function: "flood"}, Run: "flood", Parallel: 8 * len(c.nodes), Unordered: true, TempDir: c.logs,
		Sync: func() error { return nil },
		Result: func(r client.MapResult) error {
			if r.Err != nil || r.SHA256 != sha256.Sum256(floodInput(r.Number)) {
				return fmt.Errorf("input %d has the result %x: %w", r.Number, r.SHA256, r.Err)
			}
			return nil
		},
	})
	if err != nil {
		c.t.Errorf("the map that fills the links: %v", err)
	}
	c.t.Logf("the map has echoed %d MiB", progress.Succeeded*floodBytes>>20)
}
