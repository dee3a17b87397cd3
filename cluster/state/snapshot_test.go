package state

import (
	"bytes"
	"errors"
	"flag"
	"io"
	"os"
	"path/filepath"
	"testing"
	"testing/iotest"

	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/test/testenv"
)

var update = flag.Bool("update", false, "rewrite the files in testdata")

// goldenHarness applies a fixed log that touches every table.
func goldenHarness(t testing.TB) *harness {
	l := newHarness(t)
	for _, id := range []string{"n1", "n2", "n3", "n4"} {
		l.ok(member(id))
	}
	l.ok(removeMember("n4"))
	l.ok(draining("n3", true))
	l.ok(&clusterpb.Command{Op: &clusterpb.Command_SetRole{SetRole: &clusterpb.SetRole{Id: "n1", Role: clusterpb.Role_ROLE_VOTER}}})
	l.ok(deploy("cart", limited(5, 64), func(c *clusterpb.VersionConfig) {
		c.EnvNames, c.SealedEnv = []string{"MODE", "ZONE"}, []byte("sealed")
		c.MinInstances, c.Labels = 2, map[string]string{"team": "shop"}
	}))
	named := deploy("cart")
	named.Id = "01K0GOLDEN"
	l.ok(named)
	l.ok(putAlias("cart", &clusterpb.Alias{Name: "beta", Version: 1, Other: 2, OtherWeight: 0.125, Description: "canary"}, 0))
	l.ok(deploy("gone"))
	l.ok(deleteFunction("gone"))
	l.ok(&clusterpb.Command{Op: &clusterpb.Command_PutLimits{PutLimits: &clusterpb.PutLimits{App: "shop", Limits: &clusterpb.Limits{Functions: 9}}}})
	l.ok(joinToken("join-1", 3, hour))
	l.ok(useToken("join-1", "n5"))
	l.ok(usage("n1", 4, 7, hourOf, "cart", 12))
	l.ok(accessKey("CVKAGOLDEN0000000001", hour, func(k *clusterpb.Token) { k.App, k.Description = "shop", "ci" }))
	l.ok(touchToken("CVKAGOLDEN0000000001", l.now))
	l.ok(deploy("till", func(c *clusterpb.VersionConfig) {
		c.MaxConcurrency, c.Rate = 5, &clusterpb.Rate{PerSecond: 100, Burst: 200}
		c.Provisioned = []*clusterpb.Provision{{Count: 4, FromMinute: 480, ToMinute: 1080, Days: 62, Zone: "Europe/Berlin"}}
	}))
	l.ok(putReservation("till", ShareChange{Node: "n1", Share: 1}))
	l.ok(putSource(QueueSource, "orders", func(s *clusterpb.Source) { s.Ordered = true }))
	l.ok(putSource(StreamSource, "clicks"))
	l.ok(putTrigger("pack", "cart", QueueSource, "orders", func(t *clusterpb.Trigger) {
		t.Pattern, t.OnFailure = `{"total":[{"numeric":[">",5]}]}`, &clusterpb.Destination{Kind: "topic", Name: "lost"}
	}))
	l.ok(putTrigger("nightly", "cart", "", "", everyMinute))
	l.ok(putTrigger("page", "till", "", "", routeTo("/till/{id}")))
	l.ok(putTrigger("calls", "till", "", "", asyncCalls))
	l.ok(putConnection("bus"))
	l.ok(putDomain("shop.example"))
	l.ok(Put(&clusterpb.Secret{App: "shop", Name: "DB", Sealed: []byte("sealed")}))
	l.ok(Put(&clusterpb.Grant{App: "shop", To: "blog", Rules: []string{"queue/orders: send"}}))
	l.ok(Put(&clusterpb.Sealed{Name: "acme:account", Value: []byte("sealed")}))
	l.ok(putSource(TopicSource, "gone"))
	l.ok(deleteSource(TopicSource, "gone", false))
	l.ok(bootstrapEvents("n1"))
	return l
}

// goldens returns the logs stored in testdata, by snapshot format.
func goldens() map[string]func(testing.TB) *harness {
	return map[string]func(testing.TB) *harness{"1": goldenHarness}
}

// TestGoldenSnapshotOpens reads the snapshots in testdata. Once released, a file is
// never rewritten for a newer format: that one gets a file of its own.
func TestGoldenSnapshotOpens(t *testing.T) {
	t.Parallel()
	for format, golden := range goldens() {
		t.Run(format, func(t *testing.T) { openGolden(t, format, golden) })
	}
}

func openGolden(t *testing.T, format string, golden func(testing.TB) *harness) {
	t.Parallel()
	path := filepath.Join("testdata", "snapshot-"+format+".bin")
	want := golden(t).view()
	if *update {
		if err := os.WriteFile(path, snapshot(t, want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	got, err := ReadSnapshot(bytes.NewReader(data))
	if err != nil {
		t.Fatal(err)
	}
	// The golden log must still produce the stored state, or a command has changed its
	// meaning.
	if got.Hash() != want.Hash() {
		t.Fatalf("the file holds state %s, its log now leads to %s", got.Hash(), want.Hash())
	}
	beta := got.Function("shop", "cart").Alias("beta")
	if got.ClusterID() != "cluster-1" || beta.OtherWeight != 0.125 || !got.Removed("n4") || !got.Member("n3").Draining ||
		got.Token("join-1").UsedBy[0] != "n5" || got.UsageReported("n1", 4) != 7 || got.duplicateResult("01K0GOLDEN").GetVersion() != 2 ||
		got.deleted.Len() != 1 || got.App("shop").Limits.GetFunctions() != 9 || len(got.Assignment(key("cart", 1)).Shares) != 2 {
		t.Fatal("the file lost something")
	}
	if key := got.Token("CVKAGOLDEN0000000001"); key == nil || key.App != "shop" || string(key.Sealed) != "sealed CVKAGOLDEN0000000001" {
		t.Fatalf("the file lost the access key: %+v", key)
	}
	if r := got.Reservation(FunctionKey{"shop", "till"}); r == nil || r.Longest != DefaultTimeout || r.Of("n1").Share != 1 || r.Of("n1").Since == 0 {
		t.Fatalf("the file lost the reservation: %+v", r)
	}
	if got.EventsBootstrapNode() != "n1" || got.QueueTrigger("shop", "orders").GetOnFailure().GetName() != "lost" || len(got.Sources("shop", "")) != 2 {
		t.Fatal("the file lost a source or a trigger")
	}
}

// The log entries in testdata must always decode and produce the golden snapshot.
func TestGoldenLogReplays(t *testing.T) {
	t.Parallel()
	for format, golden := range goldens() {
		t.Run(format, func(t *testing.T) { replayGolden(t, format, golden) })
	}
}

func replayGolden(t *testing.T, format string, golden func(testing.TB) *harness) {
	t.Parallel()
	path := filepath.Join("testdata", "log-"+format+".bin")
	if *update {
		var buf bytes.Buffer
		for _, entry := range golden(t).log {
			buf.Write(protowire.AppendBytes(nil, entry))
		}
		if err := os.WriteFile(path, buf.Bytes(), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	s := New()
	for len(data) > 0 {
		entry, n := protowire.ConsumeBytes(data)
		if n < 0 {
			t.Fatal(protowire.ParseError(n))
		}
		if _, err := s.Apply(s.View().Index()+1, entry); err != nil {
			t.Fatal(err)
		}
		data = data[n:]
	}
	snap, err := os.ReadFile(filepath.Join("testdata", "snapshot-"+format+".bin"))
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(snapshot(t, s.View()), snap) {
		t.Fatal("the golden log now produces a different state")
	}
}

func TestDamagedSnapshotsAreRefusedAndChangeNothing(t *testing.T) {
	t.Parallel()
	good := snapshot(t, goldenHarness(t).view())
	l := newHarness(t)
	before := l.view()
	refuse := func(what string, data []byte) {
		t.Helper()
		err := l.store.Restore(bytes.NewReader(data))
		if _, ok := errors.AsType[*HaltError](err); !ok {
			t.Errorf("%s: restore returned %v", what, err)
		}
		if l.view() != before {
			t.Fatalf("%s: the state changed", what)
		}
	}
	step := testenv.Size(7, 1) // the time grows with the square of the snapshot's size
	for i := int(testenv.Seed(t) % uint64(step)); i < len(good); i += step {
		refuse("cut short", good[:i])
		bad := bytes.Clone(good)
		bad[i] ^= 0x10
		refuse("bit flipped", bad)
	}
}

func TestSnapshotsOfNewerReleasesAreRefused(t *testing.T) {
	t.Parallel()
	for name, h := range map[string]*clusterpb.SnapshotHeader{
		"format":  {Format: snapshotFormat + 1},
		"feature": {Format: snapshotFormat, Features: []string{"new"}},
	} {
		var buf bytes.Buffer
		rec := &clusterpb.SnapshotRecord{Record: &clusterpb.SnapshotRecord_Header{Header: h}}
		if _, err := protodelim.MarshalTo(&buf, rec); err != nil {
			t.Fatal(err)
		}
		if _, err := ReadSnapshot(&buf); !errors.Is(err, ErrTooNew) {
			t.Errorf("%s: reading returned %v", name, err)
		}
	}
}

func TestSnapshotReportsIOErrors(t *testing.T) {
	t.Parallel()
	full := errors.New("no space left")
	v := goldenHarness(t).view()
	if err := v.Snapshot(writerFunc(func([]byte) (int, error) { return 0, full })); !errors.Is(err, full) {
		t.Errorf("writing returned %v", err)
	}
	r := io.MultiReader(bytes.NewReader(snapshot(t, v)[:100]), iotest.ErrReader(full))
	if _, err := ReadSnapshot(r); !errors.Is(err, full) {
		t.Errorf("reading returned %v", err)
	}
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// No input may panic, only a complete snapshot may change the state, and a restored
// state must accept commands.
func FuzzRestore(f *testing.F) {
	good := snapshot(f, goldenHarness(f).view())
	f.Add(good)
	f.Add(good[:len(good)/2])
	f.Add([]byte{})
	next := encode(f, &clusterpb.Command{TimeUnixMs: epoch * 2, Op: deploy("cart").Op})
	f.Fuzz(func(t *testing.T, data []byte) {
		s := New()
		before := s.View()
		if err := s.Restore(bytes.NewReader(data)); err != nil {
			if s.View() != before {
				t.Fatal("a refused snapshot changed the state")
			}
			return
		}
		if _, err := s.Apply(s.View().Index()+1, next); err != nil && s.View().Index() < 1<<62 {
			t.Fatal(err)
		}
		_ = s.View().Hash()
	})
}

// No entry may panic, which guard would report as an unclassified halt, and two
// replicas must get the same result.
func FuzzApply(f *testing.F) {
	for _, data := range goldenHarness(f).log {
		f.Add(data)
	}
	base := snapshot(f, goldenHarness(f).view())
	f.Fuzz(func(t *testing.T, data []byte) {
		a, b := New(), New()
		for _, s := range []*Store{a, b} {
			if err := s.Restore(bytes.NewReader(base)); err != nil {
				t.Fatal(err)
			}
		}
		index := a.View().Index() + 1
		resA, errA := a.Apply(index, data)
		resB, _ := b.Apply(index, data)
		if errA != nil && !errors.Is(errA, ErrUndecodable) && !errors.Is(errA, ErrTooNew) {
			t.Fatal(errA)
		}
		if !proto.Equal(resA, resB) || a.View().Hash() != b.View().Hash() {
			t.Fatal("two replicas differ")
		}
		if err := New().Restore(bytes.NewReader(snapshot(t, a.View()))); err != nil {
			t.Fatalf("the state after the entry cannot be restored: %v", err)
		}
	})
}
