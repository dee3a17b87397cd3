package cluster

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/test/testenv"
)

// A refused connection must fail immediately every time, so that the caller can try
// another node.
func TestReadyDoesNotWaitForANodeThatRefuses(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		refused := errors.New("connection refused")
		c := newConnections(func(context.Context, state.NodeID) (net.Conn, error) { return nil, refused })
		defer c.Close()
		begun := time.Now()
		for range 20 {
			synctest.Wait() // let gRPC register the last failure
			if _, err := c.ready(t.Context(), "gone"); !errors.Is(err, ErrUnreachable) {
				t.Fatal(err)
			}
		}
		if took := time.Since(begun); took > 0 {
			t.Errorf("20 refusals took %v", took)
		}
	})
}
