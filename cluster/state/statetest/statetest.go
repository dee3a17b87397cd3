// Package statetest builds control plane states for tests by applying real commands.
package statetest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
)

// Cluster is an in-memory cluster state. It is not safe for concurrent use, but its
// views are.
type Cluster struct {
	*state.Store
	t     testing.TB
	index state.Index
}

// New returns a bootstrapped state with no nodes.
func New(t testing.TB) *Cluster {
	t.Helper()
	c := &Cluster{Store: state.New(), t: t}
	c.Do(&clusterpb.Command{Op: &clusterpb.Command_BootstrapCluster{BootstrapCluster: &clusterpb.BootstrapCluster{
		ClusterId: "c",
	}}})
	return c
}

// Consistent returns the current view.
func (c *Cluster) Consistent(context.Context) (*state.View, error) { return c.View(), nil }

// Propose admits and applies a command.
func (c *Cluster) Propose(_ context.Context, cmd *clusterpb.Command) (*clusterpb.Result, error) {
	if refused := c.View().Admit(cmd, nil); refused != nil {
		return refused, nil
	}
	c.index++
	cmd.TimeUnixMs = time.Now().UnixMilli()
	cmd.Id = fmt.Sprint(c.index)
	raw, err := state.Encode(cmd)
	if err != nil {
		return nil, err
	}
	return c.Apply(c.index, raw)
}

// Do applies a command, and fails the test if it is refused.
func (c *Cluster) Do(cmd *clusterpb.Command) *clusterpb.Result {
	c.t.Helper()
	result, err := c.Propose(context.Background(), cmd)
	if err = errors.Join(err, state.Refused(result)); err != nil {
		c.t.Fatal(err)
	}
	return result
}

// Node adds a node with two CPUs and the Go runtime.
func (c *Cluster) Node(id state.NodeID) {
	c.t.Helper()
	c.Do(&clusterpb.Command{Op: &clusterpb.Command_PutMember{PutMember: &clusterpb.PutMember{Member: &clusterpb.Member{
		Id: string(id), Name: string(id), Os: "linux", Arch: "amd64", Cpus: 2, MemoryBytes: 1 << 30, Runtimes: []string{"go", "http"},
		SandboxLevel: 3, PeerAddress: "127.0.0.1:1", ApiAddress: "127.0.0.1:2", GossipAddress: "127.0.0.1:3",
	}}}})
}

// Deploy adds a version of a Go function with a dummy artifact. Unset fields get their
// defaults, and config may be nil.
func (c *Cluster) Deploy(app, name string, config *clusterpb.VersionConfig) {
	c.t.Helper()
	if config == nil {
		config = &clusterpb.VersionConfig{}
	}
	config.Runtime = cmp.Or(config.Runtime, "go")
	config.Artifacts = []*clusterpb.Artifact{{Os: "linux", Arch: "amd64", Digest: "sha256:" + strings.Repeat("ab", 32), Size: 10}}
	c.Do(&clusterpb.Command{Op: &clusterpb.Command_Deploy{Deploy: &clusterpb.Deploy{App: app, Name: name, Config: state.WithDefaults(config)}}})
}

// Source creates or updates a source. It applies no defaults.
func (c *Cluster) Source(s *clusterpb.Source) {
	c.t.Helper()
	c.Do(state.Put(proto.CloneOf(s)))
}

// Trigger creates or updates a trigger. It applies no defaults.
func (c *Cluster) Trigger(t *clusterpb.Trigger) {
	c.t.Helper()
	c.Do(state.Put(proto.CloneOf(t)))
}

// On returns a trigger's reference to the named source.
func On(kind state.SourceKind, name string) *clusterpb.Trigger_Source {
	return &clusterpb.Trigger_Source{Source: &clusterpb.SourceRef{Kind: string(kind), Name: name}}
}
