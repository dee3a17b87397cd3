package node

import (
	"context"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/ops/advisory"
)

// lazyScanner reads a version's packages only if the cluster has advisories to check them against. See [Config.LazyScans].
type lazyScanner struct{ *advisory.Scanner }

// Record records nothing, so that a scan reads the code itself.
func (lazyScanner) Record(context.Context, []*clusterpb.Artifact) (digest string, release func()) {
	return "", func() {}
}

// Scan finds nothing without advisories.
func (s lazyScanner) Scan(ctx context.Context, view *state.View, key state.VersionKey, cfg *clusterpb.VersionConfig) *wire.Scan {
	if len(view.Advisories().GetCurrent()) == 0 {
		return &wire.Scan{App: string(key.App), Function: string(key.Function), Version: uint64(key.Number)}
	}
	return s.Scanner.Scan(ctx, view, key, cfg)
}
