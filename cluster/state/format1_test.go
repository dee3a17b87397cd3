package state

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/internal/feature"
)

func TestVersionsOfFormat1AreConverted(t *testing.T) {
	t.Parallel()
	part := &clusterpb.Blob{Digest: digest("part"), Size: 7}
	encoded, err := proto.Marshal(part)
	if err != nil {
		t.Fatal(err)
	}
	artifact, rate := new(clusterpb.Artifact), new(clusterpb.Rate)
	artifact.ProtoReflect().SetUnknown(protowire.AppendBytes(protowire.AppendTag(nil, 290, protowire.BytesType), encoded))
	rate.ProtoReflect().SetUnknown(protowire.AppendVarint(protowire.AppendTag(nil, 1, protowire.VarintType), 50))
	type cfg = clusterpb.VersionConfig
	for name, c := range map[string]struct{ stored, want *cfg }{
		"dependencies and a rate": {
			&cfg{Artifacts: []*clusterpb.Artifact{artifact}, Rate: rate},
			&cfg{Artifacts: []*clusterpb.Artifact{{Parts: []*clusterpb.Blob{part}}}, Rate: &clusterpb.Rate{PerSecond: 50}},
		},
		"a Worker with a database": {
			&cfg{Runtime: "workerd", Labels: map[string]string{"worker-data": "D1 database main, R2 bucket files", "team": "a"}},
			&cfg{Runtime: "workerd", Labels: map[string]string{"team": "a"}, StateBucket: "f-state", SingleVersion: true, Data: []string{"D1 database main", "R2 bucket files"}},
		},
		"a Worker with only files": {
			&cfg{Runtime: "workerd", Labels: map[string]string{"worker-data": "R2 bucket files"}},
			&cfg{Runtime: "workerd", StateBucket: "f-state", Data: []string{"R2 bucket files"}},
		},
		"an Azure app": {
			&cfg{Runtime: "azure", Labels: map[string]string{"handlers-with-key": "a b", "handlers-without-key": "c"}},
			&cfg{Runtime: "azure", KeyedHandlers: []string{"a", "b"}, KeylessHandlers: []string{"c"}},
		},
		"another runtime's label": {
			&cfg{Runtime: "go", Labels: map[string]string{"worker-data": "x"}},
			&cfg{Runtime: "go", Labels: map[string]string{"worker-data": "x"}},
		},
	} {
		command := &clusterpb.Deploy{Name: "f", Config: proto.CloneOf(c.stored)}
		row := &clusterpb.Function{Name: "f", Versions: []*clusterpb.Version{{Config: proto.CloneOf(c.stored)}}}
		for range 2 { // a converted record is of format 2
			fromFormat1(command.ProtoReflect())
			fromFormat1(row.ProtoReflect())
			if !proto.Equal(command.Config, c.want) || !proto.Equal(row.Versions[0].Config, c.want) {
				t.Errorf("%s: got %v in the log and %v in a snapshot", name, command.Config, row.Versions[0].Config)
			}
		}
	}
}

func TestAReplayOfFormat1KeepsTheNamesOfData(t *testing.T) {
	t.Parallel()
	knows := func(names []string) func(*clusterpb.Member) { return func(m *clusterpb.Member) { m.Features = names } }
	earlier := slices.DeleteFunc(slices.Clone(feature.Known()), func(name string) bool { return name == "covey.cluster.v1.JoinRequest.format" })
	l := newHarness(t)
	incarnation := func(name string) uint64 {
		l.ok(putSource(QueueSource, name))
		return l.view().Source(SourceKey{Kind: QueueSource, App: "shop", Name: name}).GetIncarnation()
	}
	l.ok(member("n1", knows(earlier)))
	l.ok(member("n2", knows(earlier)))
	if got := incarnation("old"); got != 0 {
		t.Errorf("a source from before incarnations got %d", got)
	}
	l.ok(member("n1", knows(feature.Known())))
	if incarnation("new") == 0 || incarnation("old") != 0 {
		t.Error("after the upgrade, only a new source must get an incarnation")
	}
}
