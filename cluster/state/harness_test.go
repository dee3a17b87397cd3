package state

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

// epoch is where state time begins in these tests.
const epoch = int64(1_790_000_000_000)

// harness applies commands to a store in log order.
type harness struct {
	t     testing.TB
	store *Store
	index Index
	now   int64
	log   [][]byte
}

func newHarness(t testing.TB) *harness {
	t.Helper()
	l := &harness{t: t, store: New(), now: epoch}
	l.ok(&clusterpb.Command{Op: &clusterpb.Command_BootstrapCluster{
		BootstrapCluster: &clusterpb.BootstrapCluster{ClusterId: "cluster-1"},
	}})
	return l
}

// do judges a command as the leader does, and applies it if it is admitted.
func (l *harness) do(cmd *clusterpb.Command) *clusterpb.Result {
	l.t.Helper()
	refused := l.view().Admit(cmd, nil)
	if refused == nil {
		return l.replicate(cmd)
	}
	if record := l.view().AuditRefusal(cmd, refused); record != nil {
		l.replicate(record)
	}
	return refused
}

// replicate applies a command one second after the last one.
func (l *harness) replicate(cmd *clusterpb.Command) *clusterpb.Result {
	l.t.Helper()
	l.now += 1000
	cmd.TimeUnixMs = l.now
	data, err := Encode(cmd)
	if err != nil {
		l.t.Fatal(err)
	}
	l.index++
	l.log = append(l.log, data)
	res, err := l.store.Apply(l.index, data)
	if err != nil {
		l.t.Fatal(err)
	}
	return res
}

func (l *harness) ok(cmd *clusterpb.Command) *clusterpb.Result {
	l.t.Helper()
	res := l.do(cmd)
	if err := Refused(res); err != nil {
		l.t.Fatalf("%v was refused: %v", cmd, err)
	}
	return res
}

// no applies a command and expects a refusal with the given code and substring.
func (l *harness) no(cmd *clusterpb.Command, code clusterpb.RefusalCode, words string) {
	l.t.Helper()
	before := l.store.View()
	res := l.do(cmd)
	if got := res.GetRefusal(); got.GetCode() != code || !strings.Contains(got.GetMessage(), words) {
		l.t.Fatalf("refusal is %v, want %v with %q", got, code, words)
	}
	after := l.store.View()
	a, b := *before, *after
	if a.members != b.members || a.functions != b.functions || a.assignments != b.assignments || a.tokens != b.tokens ||
		a.reservations != b.reservations || a.apps != b.apps || a.usage != b.usage || a.deleted != b.deleted ||
		!maps.Equal(a.resources, b.resources) || a.bound != b.bound || a.eventsBootstrapNode != b.eventsBootstrapNode || !slices.Equal(a.features, b.features) {
		l.t.Fatalf("a refused command changed the state: %v", cmd)
	}
}

func (l *harness) view() *View { return l.store.View() }

func deploy(name string, change ...func(*clusterpb.VersionConfig)) *clusterpb.Command {
	return &clusterpb.Command{Op: &clusterpb.Command_Deploy{Deploy: &clusterpb.Deploy{
		App: "shop", Name: name, Config: config(change...),
	}}}
}

func config(change ...func(*clusterpb.VersionConfig)) *clusterpb.VersionConfig {
	c := WithDefaults(&clusterpb.VersionConfig{
		MemoryBytes: DefaultMemory, TimeoutMs: 30_000, Concurrency: 1, MaxQueued: new(uint32(128)), IdleTtlMs: 600_000,
		Runtime: "go", Artifacts: []*clusterpb.Artifact{{Os: "linux", Arch: "amd64", Digest: digest("code"), Size: 3}},
	})
	for _, f := range change {
		f(c)
	}
	return c
}

func digest(s string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(s))) }

func limited(n, queue uint32) func(*clusterpb.VersionConfig) {
	return func(c *clusterpb.VersionConfig) { c.MaxInstances, c.MaxQueued = n, proto.Uint32(queue) }
}

func member(id string, change ...func(*clusterpb.Member)) *clusterpb.Command {
	m := &clusterpb.Member{
		Id: id, Name: "host-" + id, PeerAddress: "127.0.0.1:7071", Os: "linux", Arch: "amd64",
		Cpus: 2, MemoryBytes: 1 << 30, Runtimes: []string{"go"}, SandboxLevel: 1,
	}
	for _, f := range change {
		f(m)
	}
	return &clusterpb.Command{Op: &clusterpb.Command_PutMember{PutMember: &clusterpb.PutMember{Member: m}}}
}

func removeMember(id string) *clusterpb.Command {
	return &clusterpb.Command{Op: &clusterpb.Command_RemoveMember{RemoveMember: &clusterpb.RemoveMember{Id: id}}}
}

func draining(id string, on bool) *clusterpb.Command {
	return &clusterpb.Command{Op: &clusterpb.Command_SetDraining{SetDraining: &clusterpb.SetDraining{Id: id, Draining: on}}}
}

func putAlias(fn string, a *clusterpb.Alias, revision uint64) *clusterpb.Command {
	return &clusterpb.Command{Op: &clusterpb.Command_PutAlias{PutAlias: &clusterpb.PutAlias{
		App: "shop", Function: fn, Alias: a, ExpectedRevision: revision,
	}}}
}

func deleteFunction(fn string) *clusterpb.Command {
	return &clusterpb.Command{Op: &clusterpb.Command_DeleteFunction{DeleteFunction: &clusterpb.DeleteFunction{App: "shop", Name: fn}}}
}

func putAssignment(a *Assignment) *clusterpb.Command {
	return &clusterpb.Command{Op: &clusterpb.Command_PutAssignments{
		PutAssignments: &clusterpb.PutAssignments{Put: []*clusterpb.Assignment{a.PB()}},
	}}
}

func putReservation(fn string, shares ...ShareChange) *clusterpb.Command {
	c := &clusterpb.ReservationChange{App: "shop", Function: fn}
	for _, s := range shares {
		c.Shares = append(c.Shares, &clusterpb.ShareChange{Node: string(s.Node), Share: uint32(s.Share), Settled: uint64(s.Settled)})
	}
	return &clusterpb.Command{Op: &clusterpb.Command_PutReservations{
		PutReservations: &clusterpb.PutReservations{Changes: []*clusterpb.ReservationChange{c}},
	}}
}

func joinToken(id string, uses uint32, ttl time.Duration) *clusterpb.Command {
	sum := sha256.Sum256([]byte(id))
	return &clusterpb.Command{Op: &clusterpb.Command_PutToken{PutToken: &clusterpb.PutToken{Token: &clusterpb.Token{
		Id: id, Hash: sum[:], Kind: clusterpb.TokenKind_TOKEN_KIND_JOIN, Uses: uses,
		ExpiresUnixMs: epoch + ttl.Milliseconds(),
	}}}}
}

func accessKey(id string, ttl time.Duration, change ...func(*clusterpb.Token)) *clusterpb.Command {
	k := &clusterpb.Token{
		Id: id, Kind: clusterpb.TokenKind_TOKEN_KIND_ACCESS_KEY, Scopes: []clusterpb.Scope{clusterpb.Scope_SCOPE_INVOKE},
		Sealed: []byte("sealed " + id),
	}
	if ttl != 0 {
		k.ExpiresUnixMs = epoch + ttl.Milliseconds()
	}
	for _, f := range change {
		f(k)
	}
	return &clusterpb.Command{Op: &clusterpb.Command_PutToken{PutToken: &clusterpb.PutToken{Token: k}}}
}

func putSource(kind SourceKind, name string, change ...func(*clusterpb.Source)) *clusterpb.Command {
	s := &clusterpb.Source{Kind: string(kind), App: "shop", Name: name, RetentionMs: 86_400_000}
	if kind == QueueSource {
		s.RetentionMs, s.VisibilityTimeoutMs, s.MaxReceives = 0, 30_000, 5
	}
	for _, f := range change {
		f(s)
	}
	return Put(s)
}

func deleteSource(kind SourceKind, name string, withTriggers bool) *clusterpb.Command {
	cmd := Delete(&clusterpb.Source{Kind: string(kind), App: "shop", Name: name})
	cmd.GetDelete().WithTriggers = withTriggers
	return cmd
}

func bootstrapEvents(node string) *clusterpb.Command {
	return &clusterpb.Command{Op: &clusterpb.Command_BootstrapEvents{BootstrapEvents: &clusterpb.BootstrapEvents{Node: node}}}
}

// putTrigger binds a function to a source by default.
func putTrigger(name, fn string, kind SourceKind, source string, change ...func(*clusterpb.Trigger)) *clusterpb.Command {
	t := &clusterpb.Trigger{
		App: "shop", Name: name, Function: fn,
		Format: "raw", Batch: 1, Retry: &clusterpb.Retry{Attempts: 3, MinBackoffMs: 10_000, MaxBackoffMs: 120_000, MaxAgeMs: 21_600_000},
		From: &clusterpb.Trigger_Source{Source: &clusterpb.SourceRef{Kind: string(kind), Name: source}},
	}
	for _, f := range change {
		f(t)
	}
	return Put(t)
}

func deleteTrigger(name string) *clusterpb.Command {
	return Delete(&clusterpb.Trigger{App: "shop", Name: name})
}

func everyMinute(t *clusterpb.Trigger) {
	t.From = &clusterpb.Trigger_Schedule{Schedule: &clusterpb.Schedule{Expression: "rate(1 minute)", Misfire: "once"}}
}

func asyncCalls(t *clusterpb.Trigger) {
	t.From = &clusterpb.Trigger_Async{Async: new(clusterpb.AsyncCalls)}
}

func routeTo(path string) func(*clusterpb.Trigger) {
	return func(t *clusterpb.Trigger) {
		t.From = &clusterpb.Trigger_Route{Route: &clusterpb.Route{Method: "GET", Path: path, Auth: "open"}}
	}
}

func useToken(id, node string) *clusterpb.Command {
	return &clusterpb.Command{Op: &clusterpb.Command_UseJoinToken{UseJoinToken: &clusterpb.UseJoinToken{Id: id, Node: node}}}
}

func usage(node string, boot, seq uint64, start int64, fn string, invocations uint64) *clusterpb.Command {
	return &clusterpb.Command{Op: &clusterpb.Command_RecordUsage{RecordUsage: &clusterpb.RecordUsage{
		Node: node, Boot: boot, Seq: seq, HourUnixMs: start,
		Usage: []*clusterpb.Usage{{App: "shop", Function: fn, Invocations: invocations, BilledMs: 10 * invocations}},
	}}}
}

func key(fn string, n VersionNumber) VersionKey {
	return VersionKey{App: "shop", Function: FunctionName(fn), Number: n}
}

// snapshot returns the bytes of a view's snapshot.
func snapshot(t testing.TB, v *View) []byte {
	t.Helper()
	var buf bytes.Buffer
	if err := v.Snapshot(&buf); err != nil {
		t.Fatal(err)
	}
	return buf.Bytes()
}
