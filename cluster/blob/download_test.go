package blob

import (
	"context"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/covey-dev/covey/test/testenv"
)

// hungDisk is a transport on which one node is up, but sends no blob.
type hungDisk struct {
	Transport
	node string
	// midway means that the node begins each transfer.
	midway bool
	asked  atomic.Int64
}

func (h *hungDisk) Get(ctx context.Context, node string, d Digest, offset int64) (io.ReadCloser, int64, error) {
	r, size, err := h.Transport.Get(ctx, node, d, offset)
	if node != h.node || err != nil {
		return r, size, err
	}
	h.asked.Add(1)
	_ = r.Close()
	if !h.midway {
		<-ctx.Done()
		return nil, 0, ctx.Err()
	}
	hung, w := io.Pipe()
	context.AfterFunc(ctx, func() { w.CloseWithError(ctx.Err()) })
	return hung, size, nil
}

func TestHolderThatStandsStillDelaysOnlyOneRead(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name             string
		midway, together bool
	}{
		{name: "before it answers"},
		{name: "after it answers", midway: true},
		{name: "while other reads begin", together: true},
	} {
		testenv.FakeTime(t, func(t *testing.T) {
			c := newCluster(t, "a", "b", "c")
			d := mustPut(t, c.stores["a"], content(1, 100))
			hung := &hungDisk{Transport: &wire{c: c}, node: "b", midway: tc.midway}
			x := c.cacheOnly(nil, func(cfg *Config) { cfg.Transport = hung })
			var readers sync.WaitGroup
			for range 100 {
				readers.Go(func() {
					r, err := x.Stream(t.Context(), d, 0)
					if err == nil {
						defer r.Close()
						_, err = io.Copy(io.Discard, r)
					}
					if err != nil {
						t.Error(err)
					}
				})
				synctest.Wait()
				if !tc.together {
					readers.Wait()
				}
			}
			readers.Wait()
			if n := hung.asked.Load(); n > 1 {
				t.Errorf("%s: %d reads waited for it", tc.name, n)
			}
		})
	}
}
