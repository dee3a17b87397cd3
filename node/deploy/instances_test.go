package deploy

import (
	"context"
	"fmt"
	"testing"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/cluster/state/statetest"
	"github.com/covey-dev/covey/executor"
)

// countingPreparer counts the preparations of each digest.
type countingPreparer map[string]int

func (c countingPreparer) Prepare(ctx context.Context, spec *executor.Spec) error {
	return c.PrepareSDK(ctx, spec.Digest)
}

func (c countingPreparer) PrepareSDK(_ context.Context, digest string) error {
	c[digest]++
	return nil
}

func TestPrefetchRemembersOnlyDeployedCode(t *testing.T) {
	t.Parallel()
	c, prepared := statetest.New(t), countingPreparer{}
	m := &clusterpb.Member{Id: "n1", Name: "n1", PeerAddress: "10.0.0.1:7071", Os: "linux", Arch: "amd64", Runtimes: []string{"python"}}
	c.Do(&clusterpb.Command{Op: &clusterpb.Command_PutMember{PutMember: &clusterpb.PutMember{Member: m}}})
	p := prefetcher{self: "n1", executor: prepared, log: zerolog.Nop()}
	for i := range 3 {
		code := &clusterpb.Artifact{Digest: fmt.Sprintf("sha256:%064d", i)}
		cfg := state.WithDefaults(&clusterpb.VersionConfig{Runtime: "python", Artifacts: []*clusterpb.Artifact{code}})
		c.Do(&clusterpb.Command{Op: &clusterpb.Command_Deploy{Deploy: &clusterpb.Deploy{App: "shop", Name: "f", Config: cfg}}})
		for range 3 {
			p.fetch(t.Context(), c.View())
		}
		if n := prepared[code.GetDigest()]; n != 1 || len(p.have) != 1 {
			t.Errorf("deploy %d: prepared the code %d times and remembers %d, want 1 and 1", i, n, len(p.have))
		}
		c.Do(&clusterpb.Command{Op: &clusterpb.Command_DeleteFunction{DeleteFunction: &clusterpb.DeleteFunction{App: "shop", Name: "f"}}})
	}
}
