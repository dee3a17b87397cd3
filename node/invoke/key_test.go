package invoke

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/scheduler"
)

// split deploys a second version and gives it a fraction of the "live" traffic.
func (w *fixture) split(weight float64) {
	w.t.Helper()
	w.store.Do(&clusterpb.Command{Op: &clusterpb.Command_PutAlias{PutAlias: &clusterpb.PutAlias{
		App: "default", Function: "f", Alias: &clusterpb.Alias{Name: "live", Version: 1, Other: 2, OtherWeight: weight},
	}}})
}

func TestCallsWithTheSameKeyGetTheSameVersion(t *testing.T) {
	t.Parallel()
	w := newFixture(t, nil)
	w.store.Do(&clusterpb.Command{Op: &clusterpb.Command_Deploy{Deploy: &clusterpb.Deploy{
		App: "default", Name: "f", KeepLive: true, Config: w.store.View().Function("default", "f").Newest().Config,
	}}})
	const keys = 400
	versions := func() (of [keys]state.VersionNumber, second int) {
		w.t.Helper()
		for i := range keys {
			r := &run{path: w.path, call: plugins.Call{Invoke: frame.Invoke{App: "default", Function: "f"}, Key: fmt.Sprint("customer-", i)}}
			for again := range 3 {
				_, v, err := r.resolve(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				if again > 0 && v.Key.Number != of[i] {
					t.Fatalf("customer-%d got versions %d and %d", i, of[i], v.Key.Number)
				}
				of[i] = v.Key.Number
			}
			if of[i] == 2 {
				second++
			}
		}
		return of, second
	}
	w.split(0.25)
	before, few := versions()
	w.split(0.6)
	after, more := versions()
	for i := range keys {
		if before[i] == 2 && after[i] != 2 {
			t.Errorf("customer-%d lost version 2 when its weight grew", i)
		}
	}
	// The keys are fixed, so the result is deterministic.
	if math.Abs(float64(few)/keys-0.25) > 0.08 || math.Abs(float64(more)/keys-0.6) > 0.08 {
		t.Errorf("%d, then %d of %d keys got version 2", few, more, keys)
	}
}

func TestRecordTellsThatACallHadAKeyAndNotWhich(t *testing.T) {
	t.Parallel()
	w := newFixture(t, nil)
	if _, err := w.invoke(&plugins.Call{Invoke: frame.Invoke{RequestID: "r1"}, Key: "customer-17"}); err != nil {
		t.Fatal(err)
	}
	rec, ok := w.path.cfg.Records.Find("r1")
	if !ok || !rec.Keyed {
		t.Errorf("record %+v, found %v", rec, ok)
	}
}

func TestKeysAreHashedForEver(t *testing.T) {
	t.Parallel()
	if got := state.KeyHash("shop", "checkout", "customer-17"); got != 0xe6b205d93aa8e1c5 {
		t.Errorf("%#x", got)
	}
	if state.KeyHash("a", "b", "c") == state.KeyHash("a", "c", "b") || state.Pick(math.MaxUint64) >= 1 || state.Pick(0) != 0 {
		t.Error("hashes collide or picks are out of range")
	}
}

func TestRefusedCallOfAWorkerWithStateFollowsADeploy(t *testing.T) {
	t.Parallel()
	config := &clusterpb.VersionConfig{Runtime: runtimeinfo.Workerd, SingleVersion: true}
	w := newFixture(t, nil)
	w.store.Do(&clusterpb.Command{Op: &clusterpb.Command_PutMember{PutMember: &clusterpb.PutMember{Member: &clusterpb.Member{
		Id: string(self), Name: string(self), Os: "linux", Arch: "amd64", Cpus: 2, MemoryBytes: 1 << 30, Runtimes: []string{runtimeinfo.Workerd},
		SandboxLevel: 3, PeerAddress: "127.0.0.1:1", ApiAddress: "127.0.0.1:2", GossipAddress: "127.0.0.1:3",
	}}}})
	w.sched.SetNodes([]scheduler.Node{{Member: w.store.View().Member(self), Usable: true}})
	w.store.Deploy("default", "f", config)
	w.local = func(call *plugins.Call) (*plugins.Result, error) {
		if call.Version > 2 {
			return answer("new"), nil
		}
		w.store.Deploy("default", "f", config)
		return nil, plugins.ErrNotStarted
	}
	if resp, err := w.invoke(&plugins.Call{}); err != nil || resp.Version != 3 {
		t.Errorf("got %+v, %v", resp, err)
	}
	_, err := w.invoke(&plugins.Call{Qualifier: "2"})
	if !errors.Is(err, plugins.ErrNotFound) || !strings.HasPrefix(err.Error(), "cannot call default/f: that version is not live") {
		t.Errorf("a call of the old version got %v", err)
	}
}
