package inspect

import (
	"bytes"
	"context"
	"fmt"
	"runtime/pprof"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/backoff"
)

// profileTimeout is longer than any CPU profile that the API allows.
const profileTimeout = 2 * time.Minute

type profileRequest struct {
	Kind   string
	Length time.Duration
}

// Profile returns a profile of a node's daemon, in pprof's format. kind is "cpu", which blocks for
// length, or the name of another of Go's profiles. A node takes one CPU profile at a time.
func (in *Inspector) Profile(ctx context.Context, node state.NodeID, kind string, length time.Duration) ([]byte, error) {
	return in.profile.Ask(ctx, node, profileRequest{Kind: kind, Length: length})
}

func ownProfile(ctx context.Context, req profileRequest) ([]byte, error) {
	var out bytes.Buffer
	if snapshot := pprof.Lookup(req.Kind); snapshot != nil {
		err := snapshot.WriteTo(&out, 0)
		return out.Bytes(), err
	}
	if req.Kind != "cpu" {
		return nil, fmt.Errorf("unknown profile %.40q", req.Kind)
	}
	if err := pprof.StartCPUProfile(&out); err != nil {
		return nil, err
	}
	backoff.Sleep(ctx, min(req.Length, profileTimeout))
	pprof.StopCPUProfile()
	return out.Bytes(), ctx.Err()
}
