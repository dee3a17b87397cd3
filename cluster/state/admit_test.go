package state

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/internal/feature"
)

// withCurrentMember returns a harness whose only member runs this build.
func withCurrentMember(t *testing.T) *harness {
	l := newHarness(t)
	l.ok(knowing("n1", feature.Known()...))
	return l
}

// fromLaxerLeader applies a command that this build would refuse as the leader.
func (l *harness) fromLaxerLeader(cmd *clusterpb.Command) {
	l.t.Helper()
	if l.view().Admit(cmd, nil) == nil {
		l.t.Fatalf("this build admits %v", cmd)
	}
	if err := Refused(l.replicate(cmd)); err != nil {
		l.t.Fatalf("a replica refuses what its leader has admitted: %v", err)
	}
}

func TestWhatAnotherBuildAdmittedStaysUsable(t *testing.T) {
	t.Parallel()
	l := withCurrentMember(t)
	name, text := strings.Repeat("n", 2*keyBuffer), strings.Repeat("x", maxText+1)
	first := deploy(name, func(c *clusterpb.VersionConfig) {
		c.TimeoutMs = uint64((30 * day).Milliseconds())
		c.MaxConcurrency = 3
		c.EnvNames = []string{"COVEY_X"}
	})
	first.Id = "retried"
	described := func(t *clusterpb.Trigger) { t.Description = text }
	trigger := putTrigger(name, name, QueueSource, name, described)
	l.fromLaxerLeader(first)
	l.fromLaxerLeader(putSource(QueueSource, name))
	l.fromLaxerLeader(trigger)
	l.fromLaxerLeader(putAlias(name, &clusterpb.Alias{Name: name, Description: text}, 0))
	l.fromLaxerLeader(accessKey("key", 0, func(k *clusterpb.Token) { k.Description = text }))
	l.fromLaxerLeader(Put(&clusterpb.Secret{App: "shop", Name: name, Sealed: make([]byte, 2*MaxSecretBytes)}))

	if res := l.ok(first); !res.GetDuplicate() {
		t.Errorf("a retry under this leader returned %v", res)
	}
	restored, err := ReadSnapshot(bytes.NewReader(snapshot(t, l.view())))
	if err != nil || restored.Hash() != l.view().Hash() {
		t.Fatalf("the snapshot differs: %v", err)
	}
	if _, err := restored.ForNewCluster("new").Resolve("shop", FunctionName(name), name, 0); err != nil {
		t.Errorf("after a restore: %v", err)
	}

	l.ok(usage("n1", 1, 1, hourOf, name, 1))
	l.ok(deploy(name))
	l.ok(putAlias(name, &clusterpb.Alias{Name: name, Description: text}, 0))
	l.ok(putTrigger(name, name, QueueSource, name, described, func(t *clusterpb.Trigger) { t.Paused, t.PausedByHand = true, true }))
	l.ok(trigger)
	l.no(putTrigger(name, name, QueueSource, name, described, func(t *clusterpb.Trigger) { t.Batch++ }), codeInvalid, "description has")
	l.ok(deleteTrigger(name))
	l.ok(&clusterpb.Command{Op: &clusterpb.Command_CommitRelease{CommitRelease: &clusterpb.CommitRelease{
		Release: &clusterpb.Release{App: "shop", Restores: 2}, Fingerprint: l.view().Fingerprint("shop", ""),
		Versions: []*clusterpb.LiveVersion{{Function: name, Version: 1}}, Puts: []*clusterpb.Put{trigger.GetPut()},
	}}})
	for _, cmd := range l.view().AppDeletions("shop") {
		l.ok(cmd)
	}
	if apps := l.view().AllApps(); len(apps) > 0 {
		t.Errorf("app %s is left", apps[0].Name)
	}
}

func TestReplicasUseTheBoundsOfEachCommand(t *testing.T) {
	t.Parallel()
	l := withCurrentMember(t)
	within := func(b *clusterpb.Bounds, cmd *clusterpb.Command) *clusterpb.Command {
		cmd.Bounds = b
		return cmd
	}
	for range 30 {
		l.ok(within(&clusterpb.Bounds{KeepVersions: 25}, deploy("f")))
	}
	if n := len(l.view().Function("shop", "f").Versions); n != 25 {
		t.Errorf("%d versions are kept, want 25", n)
	}
	l.ok(deploy("g"))
	other := deploy("f")
	other.GetDeploy().App = "blog"
	l.ok(other)

	lowered := &clusterpb.Bounds{Functions: 1, Apps: 1}
	l.no(within(lowered, deploy("h")), clusterpb.RefusalCode_REFUSAL_CODE_LIMIT, "limit of 1 functions")
	l.ok(within(lowered, deploy("g")))
	l.ok(within(lowered, &clusterpb.Command{Op: &clusterpb.Command_CommitRelease{CommitRelease: &clusterpb.CommitRelease{
		Release: &clusterpb.Release{App: "shop"}, Fingerprint: l.view().Fingerprint("shop", ""),
	}}}))
	l.ok(within(lowered, deleteFunction("g")))
	l.ok(deploy("h"))
}

func TestChangedBoundsWaitForEveryMember(t *testing.T) {
	t.Parallel()
	own := proto.CloneOf(absentBounds)
	l := withCurrentMember(t)
	want := func(when string, cmd *clusterpb.Command, want *clusterpb.Bounds) {
		t.Helper()
		if got := l.view().boundsFor(cmd, own); !proto.Equal(got, want) {
			t.Errorf("%s, the bounds are %v, want %v", when, got, want)
		}
	}
	want("without a change", deploy("f"), nil)
	own.Aliases = 7
	changed := &clusterpb.Bounds{Aliases: 7}
	l.ok(knowing("n2"))
	want("with an old member", deploy("f"), nil)
	l.ok(removeMember("n2"))
	want("without it", deploy("f"), changed)
	want("for their first use", requireFeatures("a"), nil)
	l.ok(requireFeatures(feature.Used(&clusterpb.Command{Bounds: changed})...))
	want("for a later first use", requireFeatures("a"), changed)
}

func TestEveryBoundHasAValue(t *testing.T) {
	t.Parallel()
	for _, b := range []*clusterpb.Bounds{ownBounds, absentBounds} {
		fields := b.ProtoReflect().Descriptor().Fields()
		for i := range fields.Len() {
			if b.ProtoReflect().Get(fields.Get(i)).Int() <= 0 {
				t.Errorf("%s is not positive", fields.Get(i).Name())
			}
		}
	}
	if !slices.Contains(feature.Known(), boundsFeature) {
		t.Errorf("%s is not a feature", boundsFeature)
	}
}
