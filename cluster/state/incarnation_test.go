package state

import (
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

func TestASourceKeepsTheIncarnationOfItsCreation(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	created := l.ok(putSource(QueueSource, "q")).GetIndex()
	l.ok(putSource(QueueSource, "q", func(s *clusterpb.Source) { s.Incarnation = 99 }))
	if got := l.view().Source(SourceKey{QueueSource, "shop", "q"}).GetIncarnation(); got != created {
		t.Errorf("a change has moved it from incarnation %d to %d", created, got)
	}
}

func TestRenamedTriggerKeepsItsIncarnation(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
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
