package state

import (
	"slices"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/internal/feature"
)

func (l *harness) useIncarnations() {
	l.t.Helper()
	l.ok(&clusterpb.Command{Op: &clusterpb.Command_RequireFeatures{RequireFeatures: &clusterpb.RequireFeatures{Names: incarnationFeatures()}}})
}

func TestIncarnationsBeginWithACreationAfterTheUpgrade(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	l.ok(member("a"))
	if names := l.view().FeaturesFor(putSource(QueueSource, "q")); names != nil {
		t.Errorf("beside an older build, a creation needs %v", names)
	}
	l.ok(putSource(QueueSource, "q"))
	l.ok(member("a", func(m *clusterpb.Member) { m.Features = feature.Known() }))
	if names := l.view().FeaturesFor(putSource(QueueSource, "q")); names != nil {
		t.Errorf("a change needs %v", names)
	}
	if names := l.view().FeaturesFor(putSource(QueueSource, "r")); !slices.Equal(names, incarnationFeatures()) {
		t.Errorf("a creation needs %v", names)
	}
	l.useIncarnations()
	created := l.ok(putSource(QueueSource, "r")).GetIndex()
	for name, want := range map[string]uint64{"q": 0, "r": created} {
		l.ok(putSource(QueueSource, name, func(s *clusterpb.Source) { s.Incarnation = 99 }))
		if got := l.view().Source(SourceKey{QueueSource, "shop", name}).GetIncarnation(); got != want {
			t.Errorf("a change has moved %s from incarnation %d to %d", name, want, got)
		}
	}
}

func TestRenamedTriggerKeepsItsIncarnation(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	l.useIncarnations()
	l.ok(deploy("f"))
	l.ok(putSource(TopicSource, "x"))
	created := l.ok(putTrigger("a", "f", TopicSource, "x")).GetIndex()
	l.ok(&clusterpb.Command{Op: &clusterpb.Command_CommitRelease{CommitRelease: &clusterpb.CommitRelease{
		Release: &clusterpb.Release{App: "shop"}, Fingerprint: l.view().Fingerprint("shop", ""),
		Deletes: []*clusterpb.Delete{deleteTrigger("a").GetDelete()},
		Puts:    []*clusterpb.Put{putTrigger("b", "f", TopicSource, "x", func(t *clusterpb.Trigger) { t.Backlog = "a" }).GetPut()},
	}}})
	if got := l.view().Trigger("shop", "b").GetIncarnation(); got != created {
		t.Errorf("the incarnation is %d, want %d", got, created)
	}
}

func TestLateStepsOfAnAppsDeletionSpareItsSuccessor(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	create := func() {
		l.ok(deploy("f"))
		l.ok(putSource(TableSource, "x"))
		l.ok(putTrigger("t", "f", TableSource, "x"))
		l.ok(Put(&clusterpb.Secret{App: "shop", Name: "s", Sealed: make([]byte, 64)}))
	}
	create()
	late := l.view().AppDeletions("shop")
	for _, cmd := range l.view().AppDeletions("shop") {
		l.ok(cmd)
	}
	if left := l.view().AllApps(); len(left) > 0 {
		t.Fatalf("the deletion has left %v", left)
	}
	create()
	for _, cmd := range late {
		l.do(cmd)
	}
	if left := l.view().AppDeletions("shop"); len(left) != len(late) {
		t.Errorf("of %d parts, the successor has only %v", len(late), left)
	}
}
