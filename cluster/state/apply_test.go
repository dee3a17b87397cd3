package state

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

// Short names for the codes that tests expect.
const (
	codeInvalid  = clusterpb.RefusalCode_REFUSAL_CODE_INVALID
	codeNotFound = clusterpb.RefusalCode_REFUSAL_CODE_NOT_FOUND
	codeExists   = clusterpb.RefusalCode_REFUSAL_CODE_EXISTS
	codeConflict = clusterpb.RefusalCode_REFUSAL_CODE_CONFLICT
	codeLimit    = clusterpb.RefusalCode_REFUSAL_CODE_LIMIT
	codeRemoved  = clusterpb.RefusalCode_REFUSAL_CODE_REMOVED
	codeExpired  = clusterpb.RefusalCode_REFUSAL_CODE_EXPIRED
	codeNoNode   = clusterpb.RefusalCode_REFUSAL_CODE_NO_NODE
	codeInUse    = clusterpb.RefusalCode_REFUSAL_CODE_IN_USE
	codeUpgrade  = clusterpb.RefusalCode_REFUSAL_CODE_UPGRADE
)

func TestCommandsAreRefusedBeforeBootstrap(t *testing.T) {
	t.Parallel()
	l := &harness{t: t, store: New(), now: epoch}
	l.no(member("n1"), clusterpb.RefusalCode_REFUSAL_CODE_NOT_BOOTSTRAPPED, "not been bootstrapped")
	found := &clusterpb.Command{Op: &clusterpb.Command_BootstrapCluster{
		BootstrapCluster: &clusterpb.BootstrapCluster{ClusterId: "c"},
	}}
	l.ok(found)
	l.no(found, codeExists, "already bootstrapped")
	if v := l.view(); v.ClusterID() != "c" {
		t.Fatalf("cluster %q", v.ClusterID())
	}
}

func TestDeployNumbersVersionsAndMovesLive(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	for want := uint64(1); want <= 3; want++ {
		if res := l.ok(deploy("cart")); res.GetVersion() != want || res.GetRevision() != want {
			t.Fatalf("deploy %d made %v", want, res)
		}
	}
	keep := deploy("cart")
	keep.GetDeploy().KeepLive = true
	if res := l.ok(keep); res.GetVersion() != 4 {
		t.Fatalf("deploy made %v", res)
	}
	if live := l.view().Function("shop", "cart").Alias(Live); live.Version != 3 {
		t.Fatalf("live names version %d, want 3", live.Version)
	}
	stale := deploy("cart")
	stale.GetDeploy().ExpectedVersion = 3
	l.no(stale, codeConflict, "at version 4")
}

func TestVersionNumbersAreNotReusedAfterDelete(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	l.ok(deploy("cart"))
	l.ok(deploy("cart", limited(4, 4)))
	l.ok(deleteFunction("cart"))
	if v := l.view(); v.Function("shop", "cart") != nil || v.App("shop") != nil || len(v.Assignments()) != 0 {
		t.Fatal("the function left something behind")
	}
	l.no(deleteFunction("cart"), codeNotFound, "shop/cart")
	if res := l.ok(deploy("cart")); res.GetVersion() != 3 {
		t.Fatalf("the new function begins at version %d, want 3", res.GetVersion())
	}
}

func TestDeployIsRefusedWhenNoMemberCanRunIt(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	l.ok(member("n1"))
	l.no(deploy("f", func(c *clusterpb.VersionConfig) { c.Runtime = "wasm" }), codeNoNode, `"wasm"`)
	l.no(deploy("f", func(c *clusterpb.VersionConfig) { c.MinSandbox = 2 }), codeNoNode, "sandbox level 2")
	l.no(deploy("f", func(c *clusterpb.VersionConfig) { c.Artifacts[0].Arch = "arm64" }), codeNoNode, "platform")
	l.ok(deploy("f", func(c *clusterpb.VersionConfig) { c.Artifacts[0].Arch = "" }))
}

func TestInvalidDeploysAreRefusedWithEveryProblem(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	l.no(deploy("f", func(c *clusterpb.VersionConfig) { c.MemoryBytes, c.Artifacts = 0, nil }), codeInvalid, "memory, timeout or startTimeout is missing")
	l.no(deploy("f", func(c *clusterpb.VersionConfig) { c.MemoryBytes, c.Artifacts = 0, nil }), codeInvalid, "artifacts: got 0")
	cases := []struct {
		words  string
		change func(*clusterpb.VersionConfig)
	}{
		{"runtime", func(c *clusterpb.VersionConfig) { c.Runtime = "" }},
		{"concurrency is 0", func(c *clusterpb.VersionConfig) { c.Runtime, c.Concurrency = "lambda", 0 }},
		{"max_queued is missing", func(c *clusterpb.VersionConfig) { c.MaxQueued = nil }},
		{"more than max", func(c *clusterpb.VersionConfig) { c.MaxInstances, c.MinInstances = 2, 3 }},
		{"artifacts: got 0", func(c *clusterpb.VersionConfig) { c.Artifacts = nil }},
		{"not a sha256", func(c *clusterpb.VersionConfig) { c.Artifacts[0].Digest = "abc" }},
		{"duplicate artifact for linux/amd64", func(c *clusterpb.VersionConfig) { c.Artifacts = append(c.Artifacts, c.Artifacts[0]) }},
		{`"COVEY_X": names that begin`, func(c *clusterpb.VersionConfig) { c.EnvNames = []string{"COVEY_X"} }},
		{`"A=B" is not a valid environment variable`, func(c *clusterpb.VersionConfig) { c.EnvNames = []string{"A=B"} }},
		{"A is set twice", func(c *clusterpb.VersionConfig) { c.EnvNames, c.Secrets = []string{"A"}, []string{"A=b"} }},
		{"VARIABLE=a/b", func(c *clusterpb.VersionConfig) { c.SecretFiles = []string{"a/b"} }},
		{"covey secret set shop/A", func(c *clusterpb.VersionConfig) { c.Secrets = []string{"A"} }},
	}
	for _, c := range cases {
		l.no(deploy("f", c.change), codeInvalid, c.words)
	}
	for words, env := range map[string]map[string]string{
		"not a valid": {"A": "s3cret\x00"},
		"env has":     {"A": strings.Repeat("s3cret", maxEnvBytes)},
	} {
		if err := CheckEnv(env); err == nil || !strings.Contains(err.Error(), words) || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("got %v, want %q and no value", err, words)
		}
	}
}

func TestEnvNamesMayHaveDotsAndDashes(t *testing.T) {
	t.Parallel()
	for name, valid := range map[string]bool{"discovery.type": true, "log-level": true, ".a": false, "-a": false, "a=b": false} {
		if err := CheckEnv(map[string]string{name: "x"}); (err == nil) != valid {
			t.Errorf("%q: got %v, want valid=%t", name, err, valid)
		}
	}
}

func TestSettingsMustFitTheRuntime(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	l.ok(member("n1"))
	for words, change := range map[string]func(*clusterpb.VersionConfig){
		"are reserved":          func(c *clusterpb.VersionConfig) { c.EnvNames = []string{"COVEY_STREAM_OUTPUT"} },
		"set command instead":   func(c *clusterpb.VersionConfig) { c.Runtime, c.Handler = "exec", "run" },
		"set handler instead":   func(c *clusterpb.VersionConfig) { c.Runtime, c.Command = "python", "main.run" },
		"need the runtime exec": func(c *clusterpb.VersionConfig) { c.StreamOutput = true },
	} {
		l.no(deploy("f", change), codeInvalid, words)
	}
}

func TestNamesFollowLambdaAndDNS(t *testing.T) {
	t.Parallel()
	good := []string{"a", "Thumb-Nail_2", "7", strings.Repeat("x", 63)}
	bad := []string{"", "-a", "a-", "_a", "a.b", "a/b", "a:b", "ä", strings.Repeat("x", 64), "$LATEST"}
	for _, n := range good {
		if err := CheckFunctionName(FunctionName(n)); err != nil {
			t.Errorf("%v", err)
		}
	}
	for _, n := range bad {
		if CheckFunctionName(FunctionName(n)) == nil {
			t.Errorf("function name %q is accepted", n)
		}
		if CheckAppName(AppName(n)) == nil {
			t.Errorf("app name %q is accepted", n)
		}
	}
	for _, n := range []string{"Shop", "a_b"} {
		if CheckAppName(AppName(n)) == nil {
			t.Errorf("app name %q is accepted", n)
		}
	}
	for _, n := range []string{"12", "", "$LATEST", "a b"} {
		if CheckAliasName(AliasName(n)) == nil {
			t.Errorf("alias %q is accepted", n)
		}
	}
}

func TestAliasesNameVersionsUnderRevisions(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	l.ok(deploy("cart"))
	l.ok(deploy("cart"))
	if res := l.ok(putAlias("cart", &clusterpb.Alias{Name: "beta"}, 0)); res.GetVersion() != 2 || res.GetRevision() != 1 {
		t.Fatalf("an alias without a version made %v, want the newest", res)
	}
	if res := l.ok(putAlias("cart", &clusterpb.Alias{Name: "beta", Version: 1, Other: 2, OtherWeight: 0.1}, 1)); res.GetRevision() != 2 {
		t.Fatalf("the change made %v", res)
	}
	l.no(putAlias("cart", &clusterpb.Alias{Name: "beta", Version: 2}, 1), codeConflict, "revision 2, not 1")
	l.no(putAlias("cart", &clusterpb.Alias{Name: "beta", Version: 9}, 0), codeNotFound, "shop/cart:9")
	l.no(putAlias("cart", &clusterpb.Alias{Name: "x", Version: 1, Other: 1, OtherWeight: 1}, 0), codeInvalid, "two different")
	l.no(putAlias("cart", &clusterpb.Alias{Name: "x", Version: 1, Other: 2, OtherWeight: math.NaN()}, 0), codeInvalid, "NaN")
	l.no(putAlias("cart", &clusterpb.Alias{Name: "x", Version: 1, OtherWeight: 0.5}, 0), codeInvalid, "second version")
	l.no(putAlias("none", &clusterpb.Alias{Name: "x"}, 0), codeNotFound, "shop/none")

	only := putAlias("cart", &clusterpb.Alias{Name: "beta"}, 0)
	only.GetPutAlias().CreateOnly = true
	l.no(only, codeExists, "beta")
	drop := func(name string) *clusterpb.Command {
		return &clusterpb.Command{Op: &clusterpb.Command_DeleteAlias{DeleteAlias: &clusterpb.DeleteAlias{App: "shop", Function: "cart", Name: name}}}
	}
	l.no(drop("live"), codeInUse, "cannot be deleted")
	l.ok(drop("beta"))
	l.no(drop("beta"), codeNotFound, "beta")
}

func TestOldVersionsArePrunedUnlessAliased(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	l.ok(member("n1"))
	l.ok(deploy("cart", limited(2, 2)))
	l.ok(putAlias("cart", &clusterpb.Alias{Name: "first", Version: 1}, 0))
	for range KeepVersions + 5 {
		l.ok(deploy("cart", limited(2, 2)))
	}
	f := l.view().Function("shop", "cart")
	if len(f.Versions) != KeepVersions || f.Versions[0].Key.Number != 1 || f.Newest().Key.Number != KeepVersions+6 {
		t.Fatalf("%d versions are kept, from %d to %d", len(f.Versions), f.Versions[0].Key.Number, f.Newest().Key.Number)
	}
	if got := len(l.view().Assignments()); got != KeepVersions {
		t.Fatalf("%d assignments for %d versions", got, KeepVersions)
	}
	del := func(n VersionNumber) *clusterpb.Command {
		return &clusterpb.Command{Op: &clusterpb.Command_DeleteVersion{DeleteVersion: &clusterpb.DeleteVersion{Version: key("cart", n).Ref()}}}
	}
	l.no(del(1), codeInUse, "move it first")
	l.no(del(2), codeNotFound, "cart:2")
	l.ok(del(KeepVersions + 5))
	if l.view().Version(key("cart", KeepVersions+5)) != nil {
		t.Fatal("the version is still there")
	}
}

func TestLimitsOfAnApp(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	limits := func(lim *clusterpb.Limits) *clusterpb.Command {
		return &clusterpb.Command{Op: &clusterpb.Command_PutLimits{PutLimits: &clusterpb.PutLimits{App: "shop", Limits: lim}}}
	}
	l.ok(limits(&clusterpb.Limits{Functions: 1, MemoryBytes: 256 << 20, TimeoutMs: 30_000, StorageBytes: 1 << 30}))
	l.ok(deploy("a"))
	l.no(deploy("a", func(c *clusterpb.VersionConfig) { c.ScratchBytes = 2 << 30 }), codeLimit, "--max-storage")
	l.no(deploy("b"), codeLimit, "1 functions")
	l.ok(deploy("a"))
	l.no(deploy("a", func(c *clusterpb.VersionConfig) { c.MemoryBytes++ }), codeLimit, "--max-memory")
	l.no(deploy("a", func(c *clusterpb.VersionConfig) { c.TimeoutMs++ }), codeLimit, "--max-timeout")
	l.ok(deploy("a", func(c *clusterpb.VersionConfig) { c.MemoryBytes, c.MemoryIsDefault = PreloadMemory, true })) // its nodes cap it
	if app := l.view().App("shop"); app.Functions != 1 || app.Limits.GetFunctions() != 1 {
		t.Fatalf("app is %+v", app)
	}
	l.ok(deleteFunction("a"))
	if l.view().App("shop") == nil {
		t.Fatal("the app's limits went with its last function")
	}
	l.ok(limits(nil))
	if l.view().App("shop") != nil {
		t.Fatal("an app that holds nothing is kept")
	}
}

// A removed ID stays barred, so a node with an old or wiped disk cannot reuse it.
func TestRemovedNodeIDStaysRetired(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	l.ok(member("n1"))
	l.ok(member("n2"))
	l.ok(joinToken("t", 5, time.Hour))
	l.ok(removeMember("n1"))
	l.ok(removeMember("n1"))
	l.no(removeMember("n9"), codeNotFound, "n9")
	l.no(member("n1"), codeRemoved, "empty data directory")
	l.no(useToken("t", "n1"), codeRemoved, "n1")

	restored := New()
	if err := restored.Restore(strings.NewReader(string(snapshot(t, l.view())))); err != nil {
		t.Fatal(err)
	}
	l.store = restored
	l.no(member("n1"), codeRemoved, "empty data directory")
	if v := l.view(); !v.Removed("n1") || v.Member("n1") != nil || v.MemberCount() != 1 || v.Tombstones()[0].Name != "host-n1" {
		t.Fatal("the tombstone did not survive the snapshot")
	}
	// A wiped disk means a new id under the same host name, which is fine.
	l.ok(member("n3", func(m *clusterpb.Member) { m.Name = "host-n1" }))
}

func TestMemberRenewalKeepsWhatOperatorsSet(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	l.ok(member("n1", func(m *clusterpb.Member) { m.Role, m.Draining = clusterpb.Role_ROLE_VOTER, true }))
	first := l.view().Member("n1")
	if first.Role != clusterpb.Role_ROLE_OBSERVER || first.Draining || first.Joined.UnixMilli() != l.now {
		t.Fatalf("a new member set its own standing: %+v", first)
	}
	l.ok(&clusterpb.Command{Op: &clusterpb.Command_SetRole{SetRole: &clusterpb.SetRole{Id: "n1", Role: clusterpb.Role_ROLE_VOTER}}})
	l.ok(draining("n1", true))
	l.ok(member("n1", func(m *clusterpb.Member) { m.PeerAddress = "127.0.0.1:9" }))
	want := *first
	want.Role, want.Draining, want.PeerAddress = clusterpb.Role_ROLE_VOTER, true, "127.0.0.1:9"
	if diff := cmp.Diff(&want, l.view().Member("n1")); diff != "" {
		t.Fatal(diff)
	}
	l.no(&clusterpb.Command{Op: &clusterpb.Command_SetRole{SetRole: &clusterpb.SetRole{Id: "n1"}}}, codeInvalid, "role 0")
	l.no(draining("n9", true), codeNotFound, "n9")
	l.no(member("a/b"), codeInvalid, "a/b")
}

func TestJoinTokensAreSpentOncePerNode(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	l.ok(joinToken("t", 2, time.Hour))
	l.no(joinToken("t", 2, time.Hour), codeExists, "exists")
	l.ok(useToken("t", "n1"))
	l.ok(useToken("t", "n1"))
	l.ok(useToken("t", "n2"))
	l.no(useToken("t", "n3"), codeExpired, "2 uses")
	l.ok(useToken("t", "n2"))
	l.ok(joinToken("short", 0, time.Minute))
	for i := range 3 {
		l.ok(useToken("short", fmt.Sprint("m", i)))
	}
	l.now += time.Minute.Milliseconds()
	l.no(useToken("short", "m1"), codeExpired, "expired at")
	l.no(useToken("none", "m1"), codeNotFound, "none")
	l.now += (8 * day).Milliseconds()
	l.ok(joinToken("later", 0, 30*day))
	if v := l.view(); v.Token("short") != nil || v.Token("later") == nil || len(v.Tokens()) != 1 {
		t.Fatalf("tokens are %v", v.Tokens())
	}
	revoke := &clusterpb.Command{Op: &clusterpb.Command_RevokeToken{RevokeToken: &clusterpb.RevokeToken{Id: "later"}}}
	later := l.view().Token("later")
	if l.view().TokenByHash(later.Hash) != later {
		t.Fatal("the token is not found by its hash")
	}
	l.ok(revoke)
	if l.view().TokenByHash(later.Hash) != nil {
		t.Fatal("a revoked token is found by its hash")
	}
	l.no(revoke, codeNotFound, "later")
}

func TestTokensAreChecked(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	put := func(tok *clusterpb.Token) *clusterpb.Command {
		return &clusterpb.Command{Op: &clusterpb.Command_PutToken{PutToken: &clusterpb.PutToken{Token: tok}}}
	}
	api := clusterpb.TokenKind_TOKEN_KIND_API
	hash := make([]byte, 32)
	l.no(put(&clusterpb.Token{Id: "a", Hash: hash, Kind: api}), codeInvalid, "needs a scope")
	l.no(put(&clusterpb.Token{Id: "a", Hash: hash[:5], Kind: api, Scopes: []clusterpb.Scope{4}}), codeInvalid, "5 bytes")
	l.no(put(&clusterpb.Token{Id: "a", Hash: hash, Kind: api, Scopes: []clusterpb.Scope{0}}), codeInvalid, "scope 0")
	l.no(put(&clusterpb.Token{Id: "a", Hash: hash}), codeInvalid, "kind 0")
	l.no(put(nil), codeInvalid, "id")
	l.ok(put(&clusterpb.Token{Id: "a", Hash: hash, Kind: api, Scopes: []clusterpb.Scope{clusterpb.Scope_SCOPE_ADMIN}, App: "shop"}))
	got := l.view().Token("a")
	if !got.Has(clusterpb.Scope_SCOPE_ADMIN) || got.Has(clusterpb.Scope_SCOPE_READ) || got.App != "shop" || got.Expired(time.UnixMilli(math.MaxInt64/2)) {
		t.Fatalf("token is %+v", got)
	}
	l.no(put(&clusterpb.Token{Id: "b", Hash: hash, Kind: api, Scopes: []clusterpb.Scope{1}}), codeExists, "secret")
}

func TestAccessKeysAreStoredSealed(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	l.ok(member("n1"))
	l.ok(accessKey("k", hour))
	l.ok(accessKey("k2", hour))
	l.no(accessKey("k", hour), codeExists, "exists")
	k := l.view().Token("k")
	if k == nil || string(k.Sealed) != "sealed k" || k.Hash != [32]byte{} {
		t.Fatalf("the key is %+v", k)
	}
	if l.view().TokenByHash([32]byte{}) != nil {
		t.Error("an access key is found by the hash that it does not have")
	}
	l.no(useToken("k", "n2"), codeNotFound, "k")
	// Tokens of other kinds neither conflict with it nor shadow it.
	l.ok(&clusterpb.Command{Op: &clusterpb.Command_PutToken{PutToken: &clusterpb.PutToken{Token: &clusterpb.Token{
		Id: "api", Hash: make([]byte, 32), Kind: clusterpb.TokenKind_TOKEN_KIND_API, Scopes: []clusterpb.Scope{1},
	}}}})
	l.ok(&clusterpb.Command{Op: &clusterpb.Command_RevokeToken{RevokeToken: &clusterpb.RevokeToken{Id: "k"}}})
	if l.view().Token("k") != nil || l.view().TokenByHash([32]byte{}) == nil {
		t.Error("revoking an access key took another token along, or nothing")
	}
}

func TestAccessKeysAreChecked(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	for words, change := range map[string]func(*clusterpb.Token){
		"needs a scope":   func(k *clusterpb.Token) { k.Scopes = nil },
		"uses":            func(k *clusterpb.Token) { k.Uses = 1 },
		"have a hash":     func(k *clusterpb.Token) { k.Hash = make([]byte, 32) },
		"sealed has 0":    func(k *clusterpb.Token) { k.Sealed = nil },
		"sealed has 513":  func(k *clusterpb.Token) { k.Sealed = make([]byte, 513) },
		"sealed secret":   func(k *clusterpb.Token) { k.Kind, k.Hash = clusterpb.TokenKind_TOKEN_KIND_API, make([]byte, 32) },
		"token kind":      func(k *clusterpb.Token) { k.Kind = 0 },
		"app":             func(k *clusterpb.Token) { k.App = "Not An App" },
		"unknown scope 0": func(k *clusterpb.Token) { k.Scopes = []clusterpb.Scope{0} },
	} {
		l.no(accessKey("k", hour, change), codeInvalid, words)
	}
}

func TestGuaranteesAreBounded(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	l.ok(member("n1"))
	window := func(change func(*clusterpb.Provision)) func(*clusterpb.VersionConfig) {
		return func(c *clusterpb.VersionConfig) {
			p := &clusterpb.Provision{Count: 2, FromMinute: 480, ToMinute: 1080, Days: 0b0111110, Zone: "Europe/Berlin"}
			change(p)
			c.MaxInstances, c.Provisioned = 4, []*clusterpb.Provision{p}
		}
	}
	l.ok(deploy("f", window(func(*clusterpb.Provision) {})))
	for words, change := range map[string]func(*clusterpb.VersionConfig){
		"burst needs a rate":      func(c *clusterpb.VersionConfig) { c.Rate = &clusterpb.Rate{Burst: 3} },
		"at most 32":              func(c *clusterpb.VersionConfig) { c.Provisioned = make([]*clusterpb.Provision, maxProvisions+1) },
		"provisioned.count is 0":  window(func(p *clusterpb.Provision) { p.Count = 0 }),
		"more than max":           window(func(p *clusterpb.Provision) { p.Count = 5 }),
		"provisioned.from_minute": window(func(p *clusterpb.Provision) { p.FromMinute = minutesOfDay }),
		"provisioned.to_minute":   window(func(p *clusterpb.Provision) { p.ToMinute = minutesOfDay + 1 }),
		"provisioned.days":        window(func(p *clusterpb.Provision) { p.Days = 128 }),
		"provisioned.zone":        window(func(p *clusterpb.Provision) { p.Zone = "Europe/Ber lin" }),
	} {
		l.no(deploy("f", change), codeInvalid, words)
	}
}

func TestPlacementRequiresMatchingLabels(t *testing.T) {
	t.Parallel()
	labels := func(m *clusterpb.Member) {
		m.Labels = map[string]string{"disk": "ssd"}
	}
	place := func(c *clusterpb.VersionConfig) { c.NodeSelector = map[string]string{"disk": "ssd"} }
	affine := func(c *clusterpb.VersionConfig) { c.Affinity = true }
	l := newHarness(t)
	l.ok(member("n1"))
	l.ok(member("n1", labels)) // a node cannot label itself
	if cfg := deploy("f", place).GetDeploy().GetConfig(); l.view().Member("n1").Eligible(cfg) || !l.view().Unmatched(cfg) {
		t.Error("a node without the label may run the version")
	}
	l.ok(&clusterpb.Command{Op: &clusterpb.Command_UpdateMember{UpdateMember: &clusterpb.UpdateMember{Id: "n1", SetLabels: map[string]string{"disk": "ssd"}}}})
	l.ok(deploy("f", place, limited(4, 4)))
	l.ok(deploy("f", affine))
	if _, ok := l.view().Share(key("f", 1), "n1"); !ok {
		t.Error("the node with the label has no share")
	}
}

func TestNodeLabelsAreBounded(t *testing.T) {
	t.Parallel()
	many := map[string]string{}
	for i := range MaxNodeLabels + 1 {
		many[fmt.Sprint("l", i)] = ""
	}
	l := newHarness(t)
	l.ok(member("n1"))
	for words, labels := range map[string]map[string]string{
		"33 labels":     many,
		`label ""`:      {"": "x"},
		`label "a b"`:   {"a b": "x"},
		`value "x=y"`:   {"disk": "x=y"},
		"want at most ": {"disk": strings.Repeat("x", maxName+1)},
	} {
		l.no(deploy("f", func(c *clusterpb.VersionConfig) { c.NodeSelector = labels }), codeInvalid, words)
		l.no(member("n2", func(m *clusterpb.Member) { m.Labels = labels }), codeInvalid, words)
	}
	l.ok(member("n2", func(m *clusterpb.Member) {
		m.Labels = map[string]string{"topology.example/zone": "eu-1", "gpu": ""}
	}))
}

func TestRollbackReturnsToWhatWasLive(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	rollback := putAlias("f", &clusterpb.Alias{Name: "live"}, 0)
	rollback.GetPutAlias().Rollback = true
	experiment := deploy("f")
	experiment.GetDeploy().KeepLive = true
	for _, cmd := range []*clusterpb.Command{deploy("f"), experiment, deploy("f"), deploy("f"), experiment} {
		l.ok(cmd)
	}
	l.ok(putAlias("f", &clusterpb.Alias{Name: "live", Version: 4, Other: 5, OtherWeight: 0.1}, 0))
	for _, want := range []uint64{4, 3, 1} {
		if got := l.ok(rollback).GetVersion(); got != want {
			t.Fatalf("rolled back to %d, want %d", got, want)
		}
	}
	l.no(rollback, clusterpb.RefusalCode_REFUSAL_CODE_IN_USE, "--to")
}

func TestNonVoterManagesOnlyTheSourcesOfItsFunctions(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	l.ok(member("n1", func(m *clusterpb.Member) { m.Labels = map[string]string{"runs": "f"} }))
	l.ok(member("n2"))
	l.ok(deploy("f", func(c *clusterpb.VersionConfig) {
		c.NodeSelector, c.Permissions = map[string]string{"runs": "f"}, &clusterpb.Permissions{Rules: []string{"queue/listed: manage"}}
	}))
	byFunction := func(s *clusterpb.Source) { s.CreatedByFunction = true }
	keyed := func(s *clusterpb.Source) { s.Key = []string{"id"} }
	l.ok(putSource(TableSource, "typed", keyed))
	l.ok(putSource(QueueSource, "listed"))
	l.ok(putSource(QueueSource, "other"))
	for _, c := range []struct {
		node NodeID
		cmd  *clusterpb.Command
		may  bool
	}{
		{"n1", putSource(QueueSource, "listed"), true},
		{"n2", putSource(QueueSource, "listed"), false},
		{"n1", putSource(QueueSource, "other"), false},
		{"n2", putSource(QueueSource, "new", byFunction), true},
		{"n2", putSource(QueueSource, "new"), false},
		{"n2", putSource(TableSource, "new", byFunction, keyed), true},
		{"n2", putSource(TableSource, "new", byFunction), false},
		{"n2", putSource(TableSource, "typed", byFunction, keyed), false},
	} {
		c.cmd.Actor = &clusterpb.Actor{Id: "shop/f:1", App: "shop"}
		if err := l.view().FromNonVoter(c.node, c.cmd, l.view().Time()); (err == nil) != c.may {
			t.Errorf("%s proposes %v: %v", c.node, c.cmd, err)
		}
	}
}
