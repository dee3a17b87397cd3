package state

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

// drawCommand draws a command from a small set of names, so that commands interact.
func drawCommand(t *rapid.T) *clusterpb.Command {
	fn := rapid.SampledFrom([]string{"a", "b", "bad name"}).Draw(t, "fn")
	node := rapid.SampledFrom([]string{"n1", "n2", "n3"}).Draw(t, "node")
	number := rapid.Uint64Range(0, 5).Draw(t, "number")
	small := rapid.Uint32Range(0, 6).Draw(t, "small")
	var cmd *clusterpb.Command
	switch rapid.IntRange(0, 38).Draw(t, "op") {
	case 33, 34:
		cmd = deploy(fn)
		cmd.GetDeploy().Staged = true
	case 35, 36, 37, 38:
		op := &clusterpb.CommitRelease{
			Release: &clusterpb.Release{App: "shop"}, Versions: []*clusterpb.LiveVersion{{Function: fn, Version: number % 3}},
			Function: "none", Fingerprint: New().View().Fingerprint("shop", "none"), // this never changes
		}
		if change := drawEventCommand(t, fn, number); small < 3 && change.GetPut() != nil {
			op.Puts = append(op.Puts, change.GetPut())
		} else if small < 3 && change.GetDelete() != nil {
			op.Deletes = append(op.Deletes, change.GetDelete())
		}
		cmd = &clusterpb.Command{Op: &clusterpb.Command_CommitRelease{CommitRelease: op}}
	case 29, 30:
		cmd = Put(&clusterpb.Domain{Name: fn + ".example", App: node, Failures: small})
		cmd.GetPut().CreateOnly = number > 2
	case 31:
		cmd = Delete(&clusterpb.Domain{Name: fn + ".example"})
	case 32:
		if cmd = Put(&clusterpb.Sealed{Name: fn, Value: make([]byte, small)}); small == 0 {
			cmd = DeleteIfExists(&clusterpb.Sealed{Name: fn})
		}
	case 20, 21, 22, 23, 24, 25, 26, 27:
		cmd = drawEventCommand(t, fn, number)
	case 28:
		cmd = bootstrapEvents(node)
	case 0, 1:
		cmd = member(node, func(m *clusterpb.Member) {
			if small > 3 {
				m.Labels = map[string]string{"disk": fn, "zone": node}
			}
		})
	case 2:
		cmd = removeMember(node)
	case 3:
		cmd = draining(node, number%2 == 0)
	case 4, 5, 6:
		cmd = deploy(fn, limited(small, 10), func(c *clusterpb.VersionConfig) {
			c.MinInstances, c.EnvNames, c.SealedEnv = small/2, []string{"A"}, []byte("1key-0001"+fn+node)
			if number == 1 {
				c.Affinity, c.NodeSelector = small > 3, map[string]string{"disk": fn}
			}
		})
	case 7:
		cmd = deleteFunction(fn)
	case 8:
		name := rapid.SampledFrom([]string{"live", "beta", "7"}).Draw(t, "alias")
		cmd = putAlias(fn, &clusterpb.Alias{Name: name, Version: number, Other: uint64(small), OtherWeight: 0.5}, 0)
	case 9:
		cmd = &clusterpb.Command{Op: &clusterpb.Command_DeleteAlias{
			DeleteAlias: &clusterpb.DeleteAlias{App: "shop", Function: fn, Name: "beta"},
		}}
	case 10:
		cmd = putAssignment(&Assignment{Version: key(fn, VersionNumber(number)), Shares: []NodeShare{{Node: NodeID(node), Max: int(small), Queue: 3}}})
	case 11:
		cmd = joinToken("t-"+node, small, time.Duration(small)*time.Minute)
	case 12:
		cmd = useToken("t-"+node, fmt.Sprint("new-", small))
	case 13:
		cmd = usage(node, number, uint64(small), hourOf+int64(small)*hour.Milliseconds(), fn, number)
	case 14:
		cmd = &clusterpb.Command{Op: &clusterpb.Command_PutLimits{
			PutLimits: &clusterpb.PutLimits{App: "shop", Limits: &clusterpb.Limits{Functions: small}},
		}}
	case 15:
		cmd = accessKey("t-"+node, time.Duration(small)*time.Minute)
		if small == 0 {
			cmd = touchToken("t-"+node, epoch+int64(number))
		}
	case 16:
		cmd = &clusterpb.Command{Op: &clusterpb.Command_RevokeToken{RevokeToken: &clusterpb.RevokeToken{Id: "t-" + node}}}
	case 17:
		cmd = deploy(fn, func(c *clusterpb.VersionConfig) { c.MaxConcurrency, c.TimeoutMs = small, 1000*number+1 })
	case 18:
		cmd = putReservation(fn, ShareChange{NodeID(node), int(small), Index(number * 4)})
	default:
		cmd = &clusterpb.Command{Op: &clusterpb.Command_DeleteVersion{
			DeleteVersion: &clusterpb.DeleteVersion{Version: key(fn, VersionNumber(number)).Ref()},
		}}
	}
	cmd.Id = rapid.SampledFrom([]string{"", "", "id-1", "id-2", "id-3"}).Draw(t, "id")
	cmd.TimeUnixMs = epoch + rapid.Int64Range(0, 3*hour.Milliseconds()).Draw(t, "time")
	return cmd
}

// drawEventCommand draws a command that changes a source or a trigger.
func drawEventCommand(t *rapid.T, fn string, number uint64) *clusterpb.Command {
	kind := rapid.SampledFrom([]SourceKind{QueueSource, TopicSource, "cloud"}).Draw(t, "kind")
	source := rapid.SampledFrom([]string{"s", "s2"}).Draw(t, "source")
	name := rapid.SampledFrom([]string{"t1", "t2", "t3"}).Draw(t, "trigger")
	change := []func(*clusterpb.Trigger){
		func(*clusterpb.Trigger) {},
		everyMinute, asyncCalls, routeTo("/" + source),
		func(t *clusterpb.Trigger) { t.OnFailure = &clusterpb.Destination{Kind: string(kind), Name: source} },
		func(t *clusterpb.Trigger) { t.OnSuccess = &clusterpb.Destination{Kind: "function", Name: "b:live"} },
	}[number]
	switch rapid.IntRange(0, 13).Draw(t, "change") {
	case 13:
		return rapid.SampledFrom([]*clusterpb.Command{
			putConnection("c"), putConnection("c"), putReceiver("c"), deleteConnection("c"),
			putSource(kind, source, backedBy("c")), putTrigger(name, fn, "", "", fromJetStream("c")),
		}).Draw(t, "connection")
	case 12:
		key := fmt.Appendf(nil, "key-%04d", number)
		return rapid.SampledFrom([]*clusterpb.Command{
			Put(&clusterpb.Secret{App: "shop", Name: source, Sealed: append([]byte{1}, key...)}),
			Delete(&clusterpb.Secret{App: "shop", Name: source}),
			{Op: &clusterpb.Command_UseSealingKey{UseSealingKey: &clusterpb.UseSealingKey{Fingerprint: key}}},
			{Op: &clusterpb.Command_RetireSealingKeys{RetireSealingKeys: &clusterpb.RetireSealingKeys{Fingerprints: [][]byte{key}}}},
		}).Draw(t, "sealed")
	case 11:
		grant := &clusterpb.Grant{App: "shop", To: source, Rules: []string{"queue/s: send", "table/*: get", "bad"}[:number%4]}
		if len(grant.Rules) == 0 {
			return DeleteIfExists(grant)
		}
		return Put(grant)
	case 10:
		if rapid.Bool().Draw(t, "collection") {
			return &clusterpb.Command{Op: &clusterpb.Command_RecordCollection{RecordCollection: &clusterpb.RecordCollection{Name: source}}}
		} else if rapid.Bool().Draw(t, "authority") {
			chain := rapid.SliceOfN(rapid.SampledFrom([][]byte{{1}, {2}}), 0, 3).Draw(t, "chain")
			return &clusterpb.Command{Op: &clusterpb.Command_PutAuthority{PutAuthority: &clusterpb.Authority{Chain: chain}}}
		} else if rapid.Bool().Draw(t, "gossip key") {
			return &clusterpb.Command{Op: &clusterpb.Command_UseGossipKey{UseGossipKey: &clusterpb.GossipKey{Fingerprint: make([]byte, 8), Removed: uint32(number % 2)}}}
		} else if rapid.Bool().Draw(t, "pause") {
			return pauseConnection(source, number%2 == 0)
		} else if rapid.Bool().Draw(t, "voters") {
			return &clusterpb.Command{Op: &clusterpb.Command_SetVoters{SetVoters: &clusterpb.SetVoters{Voters: rapid.Uint32Range(0, 5).Draw(t, "count")}}}
		} else if rapid.Bool().Draw(t, "member") {
			return &clusterpb.Command{Op: &clusterpb.Command_UpdateMember{UpdateMember: &clusterpb.UpdateMember{
				Id: "n1", SetLabels: map[string]string{"disk": source}, RemoveLabels: []string{"zone"}, NeverVote: new(number%2 == 0),
			}}}
		} else if rapid.Bool().Draw(t, "events") {
			return &clusterpb.Command{Op: &clusterpb.Command_SetEventsVoter{SetEventsVoter: &clusterpb.SetEventsVoter{Id: "n1", Votes: number%2 == 0}}}
		} else if rapid.Bool().Draw(t, "blob store") {
			return &clusterpb.Command{Op: &clusterpb.Command_UseBlobStore{UseBlobStore: &clusterpb.BlobStore{Url: "s3://" + source, Marker: "m"[:number%2]}}}
		}
		sdk := &clusterpb.SharedLayer{Digest: rapid.SampledFrom([]string{"", "bad", fmt.Sprintf("sha256:%064d", number)}).Draw(t, "sdk")}
		if index := []*clusterpb.AdvisoryIndex{{Ecosystem: source, Digest: sdk.GetDigest()}}; rapid.Bool().Draw(t, "advisories") {
			return &clusterpb.Command{Op: &clusterpb.Command_PutAdvisories{PutAdvisories: &clusterpb.Advisories{Current: index, Rescanned: index[:number%2]}}}
		}
		return &clusterpb.Command{Op: &clusterpb.Command_PutSharedLayer{PutSharedLayer: sdk}}
	case 8:
		return putReceiver(source)
	case 9:
		return deleteConnection(source)
	case 0, 1, 2:
		return putSource(kind, source)
	case 3:
		return deleteSource(kind, source, number > 2)
	case 4:
		return deleteTrigger(name)
	case 5:
		return &clusterpb.Command{Op: &clusterpb.Command_DeleteFunction{
			DeleteFunction: &clusterpb.DeleteFunction{App: "shop", Name: fn, WithTriggers: true},
		}}
	default:
		return putTrigger(name, fn, kind, source, change)
	}
}

// drawLog draws a log that starts with a bootstrap.
func drawLog(t *rapid.T) []*clusterpb.Command {
	found := &clusterpb.Command{TimeUnixMs: epoch, Op: &clusterpb.Command_BootstrapCluster{
		BootstrapCluster: &clusterpb.BootstrapCluster{ClusterId: "c"},
	}}
	return append([]*clusterpb.Command{found}, rapid.SliceOfN(rapid.Custom(drawCommand), 1, 40).Draw(t, "log")...)
}

// replay applies commands starting at an index.
func replay(t *rapid.T, s *Store, after Index, log []*clusterpb.Command) {
	for i, cmd := range log {
		data, err := Encode(cmd)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.Apply(after+Index(i)+1, data); err != nil {
			t.Fatal(err)
		}
	}
}

func TestSnapshotAndRestoreEqualsReplay(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		log := drawLog(t)
		cut := rapid.IntRange(0, len(log)).Draw(t, "cut")
		whole, first, second := New(), New(), New()
		replay(t, whole, 0, log)
		replay(t, first, 0, log[:cut])
		var buf bytes.Buffer
		if err := first.View().Snapshot(&buf); err != nil {
			t.Fatal(err)
		}
		if err := second.Restore(bytes.NewReader(buf.Bytes())); err != nil {
			t.Fatal(err)
		}
		if first.View().Hash() != second.View().Hash() {
			t.Fatal("the restored state differs from the one that was saved")
		}
		replay(t, second, Index(cut), log[cut:])
		if whole.View().Hash() != second.View().Hash() {
			t.Fatal("snapshot, restore and the rest of the log differ from the whole log")
		}
	})
}

func TestSameLogGivesSameHashAndOldViewsStay(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		log := drawLog(t)
		a, b := New(), New()
		var views []*View
		var hashes []string
		for i := range log {
			replay(t, a, Index(i), log[i:i+1])
			views = append(views, a.View())
			hashes = append(hashes, a.View().Hash())
		}
		replay(t, b, 0, log)
		if a.View().Hash() != b.View().Hash() {
			t.Fatal("the same log gave two hashes")
		}
		for i, v := range views {
			if v.Hash() != hashes[i] {
				t.Fatalf("a later command changed the view at index %d", v.Index())
			}
		}
	})
}

func TestDeletingAnAppLeavesNothingOfIt(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		s := New()
		replay(t, s, 0, drawLog(t))
		replay(t, s, s.View().Index(), s.View().AppDeletions("shop"))
		for _, a := range s.View().AllApps() {
			if a.Name == "shop" {
				t.Fatalf("the app remains, and needs %v", s.View().AppDeletions("shop"))
			}
		}
	})
}

// The rest of the package relies on these invariants.
func TestInvariantsHoldAfterAnyLog(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		s := New()
		replay(t, s, 0, drawLog(t))
		v := s.View()
		counted := map[AppName]int{}
		for _, f := range v.Functions("") {
			counted[f.App]++
			for _, a := range f.Aliases {
				if f.Version(a.Version) == nil || (a.Other != 0 && f.Version(a.Other) == nil) {
					t.Fatalf("alias %s of %s names a version that is gone", a.Name, f.Key())
				}
			}
			if f.Alias(Live) == nil || f.Newest().Key.Number > f.LastVersion {
				t.Fatalf("function %s is not whole: %+v", f.Key(), f)
			}
		}
		for _, a := range v.Apps() {
			if a.Functions != counted[a.Name] {
				t.Fatalf("app %s counts %d functions, there are %d", a.Name, a.Functions, counted[a.Name])
			}
		}
		for _, a := range v.Assignments() {
			ver := v.Version(a.Version)
			if ver == nil {
				t.Fatalf("%s has an assignment and does not exist", a.Version)
			}
			var sum int
			for _, p := range a.Shares {
				sum += p.Max
			}
			if sum > int(ver.Config.GetMaxInstances()) {
				t.Fatalf("%s has shares of %d, max is %d", a.Version, sum, ver.Config.GetMaxInstances())
			}
		}
		checkReservations(t, v)
		checkTriggers(t, v)
		for _, m := range v.Members() {
			if v.Removed(m.ID) {
				t.Fatalf("%s is a member and removed", m.ID)
			}
		}
		hashed := 0
		for _, k := range v.Tokens() {
			if k.Kind != clusterpb.TokenKind_TOKEN_KIND_ACCESS_KEY {
				hashed++
			} else if len(k.Sealed) == 0 {
				t.Fatalf("access key %+v has no secret", k)
			}
		}
		if hashed != v.tokenHashes.Len() || v.outcomes.Len() != v.recent.Len() {
			t.Fatal("two tables of the same rows differ")
		}
	})
}

func checkReservations(t *rapid.T, v *View) {
	for _, f := range v.Functions("") {
		r := v.Reservation(f.Key())
		if (r != nil) != (f.MaxConcurrency() > 0) {
			t.Fatalf("%s allows %d, its reservation is %+v", f.Key(), f.MaxConcurrency(), r)
		}
		if r == nil {
			continue
		}
		shares := 0
		for _, p := range r.Shares {
			shares += p.Share
			if p.bound() == 0 || (p.Releasing > 0) != (p.Since > 0) {
				t.Fatalf("%s has the place %+v", f.Key(), p)
			}
		}
		if shares > f.MaxConcurrency() {
			t.Fatalf("%s has shares of %d, the limit is %d", f.Key(), shares, f.MaxConcurrency())
		}
	}
	for _, r := range v.Reservations() {
		if v.Function(r.Function.App, r.Function.Name) == nil {
			t.Fatalf("%s has a reservation and does not exist", r.Function)
		}
	}
}

// checkTriggers verifies that the trigger index matches the triggers.
func checkTriggers(t *rapid.T, v *View) {
	keys := 0
	for _, tr := range v.Triggers("") {
		if v.Function("shop", FunctionName(tr.GetFunction())) == nil {
			t.Fatalf("trigger %v has a function that does not exist", tr)
		}
		if s := tr.GetSource(); s != nil && v.Source(SourceKey{SourceKind(s.GetKind()), "shop", s.GetName()}) == nil {
			t.Fatalf("trigger %v has a source that does not exist", tr)
		}
		if _, from := RemoteOf(tr); from != nil && !slices.Contains(v.Engines("shop"), v.Connection("shop", from.GetConnection())) {
			t.Fatalf("trigger %v has an engine that does not exist", tr)
		}
		for _, key := range bindings(tr) {
			keys++
			if got, _ := v.bound.Get(key); got != tr {
				t.Fatalf("under %q is %v, want %v", key, got, tr)
			}
		}
	}
	if keys != v.bound.Len() {
		t.Fatalf("the triggers have %d keys, the index has %d", keys, v.bound.Len())
	}
}

func TestForNewClusterKeepsFunctionsAndDropsNodes(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	l.ok(member("n1"))
	l.ok(member("n2"))
	l.ok(removeMember("n2"))
	named := deploy("cart", limited(2, 2))
	named.Id = "x"
	l.ok(named)
	l.ok(joinToken("j", 0, hour))
	l.ok(&clusterpb.Command{Op: &clusterpb.Command_PutToken{PutToken: &clusterpb.PutToken{Token: &clusterpb.Token{
		Id: "api", Hash: make([]byte, 32), Kind: clusterpb.TokenKind_TOKEN_KIND_API, Scopes: []clusterpb.Scope{1},
	}}}})
	l.ok(accessKey("key", 0))
	old := l.view()
	v := old.ForNewCluster("other")
	if v.ClusterID() != "other" || v.Index() != old.Index() || v.MemberCount() != 0 || len(v.Tombstones()) != 0 || len(v.Assignments()) != 0 ||
		v.outcomes.Len() != 0 || len(v.Tokens()) != 1 || v.Token("api") == nil {
		t.Fatalf("the new cluster keeps something of the old nodes: %+v", v)
	}
	if !proto.Equal(v.Version(key("cart", 1)).Config, old.Version(key("cart", 1)).Config) {
		t.Fatal("the function differs")
	}
	s := New()
	if err := s.Restore(bytes.NewReader(snapshot(t, v))); err != nil {
		t.Fatal(err)
	}
	l.store, l.index = s, v.Index()
	l.ok(member("n9"))
}
