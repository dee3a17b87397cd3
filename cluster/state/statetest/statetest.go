// Package statetest makes states of the control plane for tests, by the commands that make
// them in a cluster.
package statetest

import (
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

// Cluster is the state of a cluster that exists in a test only. It is not safe for
// concurrent use, but its views are.
type Cluster struct {
	*state.Store
	t     testing.TB
	index state.Index
}

// New returns the state of a cluster that was founded and has no node.
func New(t testing.TB) *Cluster {
	t.Helper()
	c := &Cluster{Store: state.New(), t: t}
	c.Do(&clusterpb.Command{Op: &clusterpb.Command_FoundCluster{FoundCluster: &clusterpb.FoundCluster{
		ClusterId: "c", FeatureLevel: state.FeatureLevel,
	}}})
	return c
}

// Consistent returns the newest state, which is all that there is.
func (c *Cluster) Consistent(context.Context) (*state.View, error) { return c.View(), nil }

// Do applies a command, and fails the test if it is refused.
func (c *Cluster) Do(cmd *clusterpb.Command) *clusterpb.Result {
	c.t.Helper()
	c.index++
	cmd.Level, cmd.TimeUnixMs, cmd.Id = state.FeatureLevel, time.Now().UnixMilli(), fmt.Sprint(c.index)
	raw, err := state.Encode(cmd)
	if err != nil {
		c.t.Fatal(err)
	}
	result, err := c.Apply(c.index, raw)
	if err = errors.Join(err, state.Refused(result)); err != nil {
		c.t.Fatal(err)
	}
	return result
}

// Node adds a node with two processors that runs functions in Go.
func (c *Cluster) Node(id state.NodeID) {
	c.t.Helper()
	c.Do(&clusterpb.Command{Op: &clusterpb.Command_PutMember{PutMember: &clusterpb.PutMember{Member: &clusterpb.Member{
		Id: string(id), Name: string(id), Os: "linux", Arch: "amd64", Cpus: 2, MemoryBytes: 1 << 30, Runtimes: []string{"go"},
		SandboxLevel: 3, FeatureLevel: state.FeatureLevel, PeerAddress: "127.0.0.1:1", ApiAddress: "127.0.0.1:2", GossipAddress: "127.0.0.1:3",
	}}}})
}

// Deploy adds a version of a function in Go, whose code is nowhere. What config leaves out
// has its default; nil leaves out all.
func (c *Cluster) Deploy(app, name string, config *clusterpb.VersionConfig) {
	c.t.Helper()
	if config == nil {
		config = &clusterpb.VersionConfig{}
	}
	config.Runtime = "go"
	config.Artifacts = []*clusterpb.Artifact{{Os: "linux", Arch: "amd64", Digest: "sha256:" + strings.Repeat("ab", 32), Size: 10}}
	c.Do(&clusterpb.Command{Op: &clusterpb.Command_Deploy{Deploy: &clusterpb.Deploy{App: app, Name: name, Config: state.WithDefaults(config)}}})
}

// Source makes or changes a queue, topic or another source. It applies no defaults.
func (c *Cluster) Source(s *clusterpb.Source) {
	c.t.Helper()
	c.Do(&clusterpb.Command{Op: &clusterpb.Command_PutSource{PutSource: &clusterpb.PutSource{Source: proto.CloneOf(s)}}})
}

// Trigger makes or changes a trigger. It applies no defaults.
func (c *Cluster) Trigger(t *clusterpb.Trigger) {
	c.t.Helper()
	c.Do(&clusterpb.Command{Op: &clusterpb.Command_PutTrigger{PutTrigger: &clusterpb.PutTrigger{Trigger: proto.CloneOf(t)}}})
}

// On is where a trigger's events come from, if that is a source with a name.
func On(kind state.SourceKind, name string) *clusterpb.Trigger_Source {
	return &clusterpb.Trigger_Source{Source: &clusterpb.SourceRef{Kind: string(kind), Name: name}}
}
