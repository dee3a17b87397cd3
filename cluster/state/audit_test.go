package state

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

func wholeAudit(v *View) []*clusterpb.AuditRecord {
	return v.Audit(func(*clusterpb.AuditRecord) bool { return true })
}

func TestEveryCommandHasAnAuditDescription(t *testing.T) {
	t.Parallel()
	kinds := (&clusterpb.Command{}).ProtoReflect().Descriptor().Oneofs().ByName("op").Fields()
	for i := range kinds.Len() {
		kind := kinds.Get(i)
		how, ok := descriptions[kind.Name()]
		if !ok {
			t.Errorf("add %s to descriptions in describe.go, or mark it there as bookkeeping", kind.Name())
		}
		paths := strings.Fields(how.details)
		expand(how.app+how.object, func(path string) string { paths = append(paths, path); return "" })
		checkPrintable(t, kind, paths)
	}
}

// checkPrintable verifies the paths of an audit description within a kind of command.
func checkPrintable(t *testing.T, kind protoreflect.FieldDescriptor, paths []string) {
	t.Helper()
	for _, path := range paths {
		in := kind
		path, _, _ = strings.Cut(path, "=")
		for name := range strings.SplitSeq(path, ".") {
			if in = in.Message().Fields().ByName(protoreflect.Name(name)); in == nil || in.Kind() == protoreflect.BytesKind {
				t.Fatalf("%s has no printable field %s", kind.Name(), path)
			}
		}
	}
}

func TestAuditDescribesChangesAndRefusalsOnce(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	l.ok(member("n1"))
	l.ok(member("n1"))
	l.ok(accessKey("CVKA1", 0, func(k *clusterpb.Token) { k.App, k.Description = "shop", "ci" }))
	for i, cmd := range []*clusterpb.Command{
		deploy("cart", func(c *clusterpb.VersionConfig) { c.EnvNames, c.SealedEnv = []string{"A", "B"}, []byte("hunter2") }),
		deploy("cart", func(c *clusterpb.VersionConfig) { c.Runtime = "\x1b[2J" }),
		usage("n1", 1, 1, hourOf, "cart", 1),
		putTrigger("hook", "cart", "", "", routeTo("/"), func(t *clusterpb.Trigger) {
			t.GetRoute().Webhook = &clusterpb.Webhook{Secrets: []string{"hunter2"}}
		}),
		{Op: &clusterpb.Command_PutLimits{PutLimits: &clusterpb.PutLimits{App: "shop", Limits: &clusterpb.Limits{Functions: 9}}}},
		{Op: &clusterpb.Command_RevokeToken{RevokeToken: &clusterpb.RevokeToken{Id: "hunter2"}}},
		{Op: &clusterpb.Command_RevokeToken{RevokeToken: &clusterpb.RevokeToken{Id: "CVKA1"}}},
	} {
		cmd.Id, cmd.Actor = fmt.Sprint(i), &clusterpb.Actor{Id: "CVKA1", App: "shop"}
		l.do(cmd)
		l.do(cmd)
	}
	var got strings.Builder
	for _, r := range slices.Backward(wholeAudit(l.view())) {
		fmt.Fprintf(&got, "%d %s(%s) %s %s:%s %s(%s) %s\n", r.Seq, r.Actor.Id, r.Actor.Description, r.Action, r.App, r.Object, r.Outcome, r.Reason, r.Detail)
	}
	code := digest("code")[:12]
	want := "1 covey() create :cluster/cluster-1 ok() \n" + `2 covey() join :node/n1 ok() name=host-n1 address=127.0.0.1:7071
3 covey() create shop:token/CVKA1 ok() kind=access_key scopes=invoke description=ci
4 CVKA1(ci) deploy shop:function/cart ok() version=1 runtime=go digest=` + code + ` env=A,B
5 CVKA1(ci) deploy shop:function/cart refused(invalid) runtime=?[2J digest=` + code + `
6 CVKA1(ci) put shop:trigger/hook ok() function=cart auth=open
7 CVKA1(ci) put shop:app/shop ok() limits=(functions=9)
8 CVKA1(ci) delete :token refused(not found) ` + `
9 CVKA1(ci) delete shop:token/CVKA1 ok() description=ci
`
	if got.String() != want {
		t.Errorf("got\n%swant\n%s", &got, want)
	}
}

// report adds n records of an actor about the app shop.
func (l *harness) report(n int, actor *clusterpb.Actor, outcome string) {
	records := slices.Repeat([]*clusterpb.AuditRecord{{Actor: actor, App: "shop", Outcome: outcome}}, n)
	for batch := range slices.Chunk(records, MaxAuditBatch) {
		l.ok(&clusterpb.Command{Op: &clusterpb.Command_RecordAudit{RecordAudit: &clusterpb.RecordAudit{Records: batch}}})
	}
}

func TestAuditFloodsDisplaceOnlyTheirOwnRecords(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	l.report(10, &clusterpb.Actor{Id: "admin", Admin: true}, AuditOK)
	l.report(10, &clusterpb.Actor{Id: "blog", App: "blog"}, AuditOK)
	l.report(10, &clusterpb.Actor{Id: "blog", App: "blog"}, AuditDenied)
	l.report(auditAttempts+1, nil, AuditDenied)
	// Together these exceed the pool, and the largest shares shrink.
	for _, id := range []string{"a", "b", "c", "c/f:1"} {
		l.report(auditChangeShare+50, &clusterpb.Actor{Id: id, App: id[:1]}, AuditOK)
	}
	got := map[string]int{}
	for _, r := range wholeAudit(l.view()) {
		got[r.GetActor().GetId()]++
	}
	want := map[string]int{"": 1000, "covey": 1, "admin": 10, "blog": 20, "a": 4997, "b": 4997, "c": 4998, "c/f:1": 4998}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("records by actor: %v, want %v", got, want)
	}
}

func TestAuditExpiresAndSurvivesRestore(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	l.ok(member("n1"))
	l.now += auditAge.Milliseconds()
	doubtful := deploy("cart")
	doubtful.TimeInDoubt = true
	if l.ok(doubtful); len(wholeAudit(l.view())) != 3 {
		t.Fatal("records expired by a doubtful clock")
	}
	l.ok(deploy("till"))
	old, err := ReadSnapshot(bytes.NewReader(snapshot(t, l.view())))
	if err != nil || old.Hash() != l.view().Hash() {
		t.Fatalf("the snapshot differs: %v", err)
	}
	v, _ := old.ForNewCluster("new").apply(1, deleteFunction("cart"))
	if got := wholeAudit(v); len(got) != 3 || got[0].GetSeq() != 5 || got[2].GetObject() != "function/cart" {
		t.Errorf("after a restore: %v", got)
	}
}
