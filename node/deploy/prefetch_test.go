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
	"github.com/covey-dev/covey/internal/capacity"
)

// countingPreparer counts the preparations of each digest.
type countingPreparer map[string]int

func (c countingPreparer) Prepare(ctx context.Context, spec *executor.Spec) error {
	return c.PrepareSharedLayer(ctx, spec.Digest)
}

func (c countingPreparer) PrepareSharedLayer(_ context.Context, digest string) error {
	c[digest]++
	return nil
}

// Load reports an instance of the function "running".
func (countingPreparer) Load(key executor.Key) (l capacity.Load) {
	if key.Function == "running" {
		l.Instances = 1
	}
	return l
}

func TestLargePackagesCostSmallOnesNoPrefetch(t *testing.T) {
	t.Parallel()
	c, prepared := statetest.New(t), countingPreparer{}
	m := &clusterpb.Member{Id: "n1", Name: "n1", PeerAddress: "10.0.0.1:7071", Os: "linux", Arch: "amd64", Runtimes: []string{"python"}}
	c.Do(&clusterpb.Command{Op: &clusterpb.Command_PutMember{PutMember: &clusterpb.PutMember{Member: m}}})
	want := map[string]int{}
	for i, f := range []struct {
		name     string
		size     uint64
		prepared int
	}{{"a-large", maxPrefetchBytes, 0}, {"medium", 100 << 20, 1}, {"running", maxPrefetchBytes, 1}, {"small", 1 << 20, 1}} {
		code := &clusterpb.Artifact{Digest: fmt.Sprintf("sha256:%064d", i), Size: f.size}
		cfg := state.WithDefaults(&clusterpb.VersionConfig{Runtime: "python", Artifacts: []*clusterpb.Artifact{code}})
		c.Do(&clusterpb.Command{Op: &clusterpb.Command_Deploy{Deploy: &clusterpb.Deploy{App: "shop", Name: f.name, Config: cfg}}})
		want[code.GetDigest()] = f.prepared
	}
	for _, large := range []bool{false, true} {
		p := prefetcher{self: "n1", large: large, executor: prepared, log: zerolog.Nop()}
		if done := p.fetch(t.Context(), c.View()); done == large {
			t.Errorf("large: %t; done: %t, but only a large package is left for later", large, done)
		}
	}
	for digest, n := range want {
		if prepared[digest] != n {
			t.Errorf("prepared %s %d times, want %d", digest, prepared[digest], n)
		}
	}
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
