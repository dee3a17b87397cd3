package state

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

func limitsOf(app string, l *clusterpb.Limits) *clusterpb.Command {
	return &clusterpb.Command{Op: &clusterpb.Command_PutLimits{PutLimits: &clusterpb.PutLimits{App: app, Limits: l}}}
}

func deployTo(app string, change ...func(*clusterpb.VersionConfig)) *clusterpb.Command {
	cmd := deploy("f", change...)
	cmd.GetDeploy().App = app
	return cmd
}

func previewToken(id, pattern string) *clusterpb.Command {
	return accessKey(id, 0, func(k *clusterpb.Token) {
		k.Kind, k.Sealed, k.Hash, k.App = clusterpb.TokenKind_TOKEN_KIND_API, nil, []byte(digest(id)[:32]), pattern
	})
}

// fill repeats a command until the quota refuses it.
func (l *harness) fill(command func(name string) *clusterpb.Command) {
	l.t.Helper()
	for i := range 3000 {
		if name := fmt.Sprint("pr-", i); l.do(command(name)).GetRefusal() != nil {
			l.no(command(name), codeLimit, "--max-state")
			return
		}
	}
	l.t.Fatal("the quota has refused nothing")
}

func TestEveryResourceCountsTowardItsAccount(t *testing.T) {
	eachKind(t, func(t *testing.T, s *sample) {
		if used := s.view().StateBytes("ghost"); s.row.GetApp() != "" && used < uint64(proto.Size(s.row)) {
			t.Errorf("the resource counts as %d bytes", used)
		}
		for _, cmd := range s.view().AppDeletions("ghost") {
			s.ok(cmd)
		}
		if s.view().holdings.Len() != 0 {
			t.Error("the resource counts after its deletion")
		}
	})
}

func TestEveryTreeIsChargedOrHasAReason(t *testing.T) {
	t.Parallel()
	known := []string{
		"apps", "functions", "deleted", // charged
		"assignments", "reservations", "estimates", "bound", "holdings", "tasks", // a few for each row that is charged
		"members", "removed", "marks", "tokens", "tokenHashes", // only admins and nodes add them
		"usage", "outcomes", "recent", // their number is limited
	}
	for field := range reflect.TypeFor[View]().Fields() {
		if strings.Contains(field.Type.String(), "radix") && !slices.Contains(known, field.Name) {
			t.Errorf("declare %s as a table, or charge it to its app", field.Name)
		}
	}
}

func TestAccountsAndLimitsSurviveASnapshot(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		s, log := New(), drawLog(t)
		pattern := limitsOf(rapid.SampledFrom([]string{"sh*", "shop*"}).Draw(t, "pattern"), &clusterpb.Limits{StateBytes: 40 << 10})
		replay(t, s, 0, slices.Insert(log, rapid.IntRange(1, len(log)).Draw(t, "at"), pattern))
		var buf bytes.Buffer
		v := s.View()
		_ = v.Snapshot(&buf) // the reader would notice
		loaded, err := ReadSnapshot(&buf)
		if err != nil {
			t.Fatal(err)
		}
		for _, other := range []*View{loaded, v.ForNewCluster("new").WithSealed(v)} {
			got, want := slices.Collect(all(other.holdings, "")), slices.Collect(all(v.holdings, ""))
			if !slices.Equal(got, want) || other.held != v.held || !proto.Equal(other.Limits("shop"), v.Limits("shop")) {
				t.Fatalf("got %v and %v, want %v and %v", got, other.Limits("shop"), want, v.Limits("shop"))
			}
		}
	})
}

func TestEveryWayToWriteEndsAtTheQuota(t *testing.T) {
	t.Parallel()
	release := func(name string) *clusterpb.Command {
		op := &clusterpb.CommitRelease{Release: &clusterpb.Release{App: "shop-" + name, Changes: []string{strings.Repeat("x", 1<<19)}}, Fingerprint: newView().Fingerprint("shop", "")}
		return &clusterpb.Command{Op: &clusterpb.Command_CommitRelease{CommitRelease: op}}
	}
	for name, command := range map[string]func(string) *clusterpb.Command{
		"functions": func(name string) *clusterpb.Command { return deploy(name) },
		"apps":      func(name string) *clusterpb.Command { return deployTo("shop-" + name) },
		"sources":   func(name string) *clusterpb.Command { return putSource(QueueSource, name) },
		"triggers":  func(name string) *clusterpb.Command { return putTrigger(name, "f", "", "", everyMinute) },
		"releases":  release,
		"aliases": func(name string) *clusterpb.Command {
			return putAlias("f", &clusterpb.Alias{Name: name, Version: 1, Description: strings.Repeat("x", maxText)}, 0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			l := newHarness(t)
			l.ok(limitsOf("shop*", &clusterpb.Limits{StateBytes: 64 << 10}))
			l.ok(deploy("f"))
			l.fill(command)
			l.ok(deployTo("other"))
		})
	}
}

func TestAFullAppCanPauseRollBackAndDelete(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	l.ok(deploy("f"))
	l.ok(deploy("f"))
	trigger := putTrigger("t", "f", "", "", routeTo("/"+strings.Repeat("x", 8<<10)))
	l.ok(trigger)
	l.ok(limitsOf("shop", &clusterpb.Limits{StateBytes: 1}))
	paused := proto.CloneOf(l.view().Trigger("shop", "t"))
	paused.PausedByHand, paused.Paused = true, true
	l.ok(Put(paused))
	l.ok(putAlias("f", &clusterpb.Alias{Name: string(Live), Version: 1}, 0))
	l.ok(deleteTrigger("t"))
	op := &clusterpb.CommitRelease{Release: &clusterpb.Release{App: "shop"}, Fingerprint: l.view().Fingerprint("shop", ""), Puts: []*clusterpb.Put{trigger.GetPut()}}
	commit := &clusterpb.Command{Op: &clusterpb.Command_CommitRelease{CommitRelease: op}}
	l.no(commit, codeLimit, "--max-state")
	op.Release.Restores = 3
	l.ok(commit)
	for _, cmd := range l.view().AppDeletions("shop") {
		l.ok(cmd)
	}
}

func TestTheDefaultQuotaHoldsAThousandFunctions(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	for i := range 10 * KeepVersions { // a hundredth of the app
		name := fmt.Sprint("function-", i%10)
		l.ok(deploy(name))
		l.ok(putTrigger(name, name, "", "", routeTo("/"+name)))
	}
	if used := 100 * l.view().StateBytes("shop"); used > defaultStateBytes/10*9 {
		t.Errorf("they would take %d bytes", used)
	}
}

func TestDeletedFunctionsNeitherFillAnAccountNorRepeatANumber(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	l.ok(limitsOf("pr-*", &clusterpb.Limits{Functions: 1}))
	tx := txn{new(*l.view())}
	for i := range keepDeleted + 1 {
		tx.rememberDeleted(&Function{App: AppName(fmt.Sprint("pr-", i)), Name: "f", LastVersion: 7})
	}
	l.store.view.Store(tx.View)
	again, other := l.ok(deployTo("pr-1")).GetVersion(), l.ok(deployTo("shop")).GetVersion()
	if used := l.view().StateBytes("pr-*"); again != 8 || other != 1 || used > 64<<10 {
		t.Errorf("the versions are %d and %d, and the account has %d bytes", again, other, used)
	}
}

func TestATokenForAPrefixHasOneAccountByDefault(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	l.ok(previewToken("wide", "pr-*"))
	l.ok(previewToken("narrow", "pr-1*"))
	l.ok(limitsOf("pr-*", nil))
	secret := func(app string) *clusterpb.Command {
		return Put(&clusterpb.Secret{App: app, Name: "s", Sealed: make([]byte, MaxSecretBytes)})
	}
	l.fill(secret)
	l.no(secret("pr-1x"), codeLimit, "'pr-*'")
	l.ok(limitsOf("pr-1x", &clusterpb.Limits{StateBytes: 1 << 20}))
	l.ok(secret("pr-1x"))
	l.ok(&clusterpb.Command{Op: &clusterpb.Command_RevokeToken{RevokeToken: &clusterpb.RevokeToken{Id: "wide"}}})
	if l.view().App("pr-*") != nil {
		t.Error("the pattern stays without a token or limits")
	}
}

func TestAppsInheritTheLimitsOfTheirPrefix(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	l.ok(deployTo("pr-1"))
	l.ok(limitsOf("pr-*", &clusterpb.Limits{MemoryBytes: 128 << 20, Network: &clusterpb.NetworkRules{Ceiling: []string{"example.org"}}}))
	if !l.view().Function("pr-1", "f").Newest().Config.GetNetworkRestricted() {
		t.Error("an existing app ignores the ceiling")
	}
	l.ok(limitsOf("pr-1", &clusterpb.Limits{Network: &clusterpb.NetworkRules{Ceiling: []string{"example.com"}}}))
	if got := l.view().Limits("pr-1").GetNetwork().GetCeiling(); !slices.Equal(got, []string{"example.com"}) {
		t.Errorf("the ceiling is %v", got)
	}
	l.no(deployTo("pr-1"), codeLimit, "--max-memory")
	l.no(deployTo("pr-2"), codeLimit, "--max-memory")
	l.ok(deployTo("prod"))
	l.ok(limitsOf("pr-*", nil))
	l.ok(deployTo("pr-1"))
}

func TestAllAccountsTogetherFitTheSmallestVoter(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	voter := func(id string, memory uint64) {
		l.ok(member(id, func(m *clusterpb.Member) { m.MemoryBytes = memory }))
		l.ok(&clusterpb.Command{Op: &clusterpb.Command_SetRole{SetRole: &clusterpb.SetRole{Id: id, Role: clusterpb.Role_ROLE_VOTER}}})
	}
	voter("large", 8<<30)
	voter("small", 256<<20)
	tx := txn{new(*l.view())}
	tx.charge("others", minClusterBytes-1<<20, false)
	l.store.view.Store(tx.View)
	l.fill(func(app string) *clusterpb.Command { return deployTo(app) })
	l.no(deployTo("shop"), codeLimit, "all apps")
	l.ok(limitsOf("shop", &clusterpb.Limits{StateBytes: 1 << 20}))
	l.ok(deployTo("shop"))
	voter("small", 1<<30)
	l.ok(deployTo("another"))
}

func TestDeletedAppsDoNotFillTheCluster(t *testing.T) {
	t.Parallel()
	tx := txn{newView()}
	for i := range keepAllDeleted + 1 {
		tx.rememberDeleted(&Function{App: AppName(fmt.Sprint("a", i)), Name: "f", LastVersion: 7})
	}
	if last := tx.lastDeleted(FunctionKey{App: "a1", Name: "f"}); last != 7 || tx.held != 2*messageBytes {
		t.Errorf("the last version is %d, and the records take %d bytes", last, tx.held)
	}
}

func TestAPatternCountsAsCompiled(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	l.ok(deploy("f"))
	l.ok(limitsOf("shop", &clusterpb.Limits{StateBytes: 1 << 20}))
	cmd := putTrigger("t", "f", "", "", everyMinute)
	cmd.GetPut().GetResource().GetTrigger().Pattern = `{"a":[` + strings.Repeat("1,", 30_000) + "1]}"
	l.no(cmd, codeLimit, "--max-state")
}
