package invoke

import (
	"fmt"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/plugins"
)

func TestCookieLeadsToItsNodeWhileThatCanServeIt(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, tag string
		refusal   error
		asked     string // the first node and instance, unless the tag is ignored
		moves     bool
	}{
		{name: "it lives", tag: "1.node-c.i", asked: "node-c i"},
		{name: "it is full", tag: "1.node-c.i", asked: "node-c i", refusal: executor.ErrQueueFull},
		{name: "its node is gone", tag: "1.node-c.i", asked: "node-c i", refusal: plugins.ErrNotStarted, moves: true},
		{name: "no alias leads to its version", tag: "7.node-c.i", moves: true},
		{name: "its node is unknown", tag: "1.node-z.i", moves: true},
		{name: "nonsense", tag: "..", moves: true},
	} {
		w := newFixture(t, &clusterpb.VersionConfig{Runtime: runtimeinfo.HTTP, AffinityCookie: true})
		w.load.Free = 1
		var asked string
		w.remote = func(node state.NodeID, call *plugins.Call) (*plugins.Result, error) {
			if node != "node-c" {
				return answer("other"), nil
			}
			asked = fmt.Sprint(node, " ", call.Instance)
			return &plugins.Result{Instance: call.Instance}, c.refusal
		}
		call := &plugins.Call{Proxied: true}
		call.Assert(asserted.HeaderPrefix+"Cookie", "a=b; covey.default.f="+c.tag)
		resp, err := w.invoke(call)
		moved := err == nil && resp.Attributes.Get("Set-Cookie") != ""
		if c.asked != "" && asked != c.asked || moved != c.moves || (err != nil) != (c.refusal != nil && !c.moves) {
			t.Errorf("%s: asked %q, got %+v, %v", c.name, asked, resp, err)
		}
	}
}

func TestCallWaitsAsLongAsItsInstanceMayStart(t *testing.T) {
	t.Parallel()
	w := newFixture(t, &clusterpb.VersionConfig{StartTimeoutMs: 300_000})
	w.load.Free = 1
	w.local = func(call *plugins.Call) (*plugins.Result, error) {
		if left := time.Until(call.Deadline); left < 5*time.Minute {
			t.Errorf("the call has only %v", left)
		}
		return answer("local"), nil
	}
	if resp, err := w.invoke(new(plugins.Call)); err != nil || string(resp.Body) != "local" {
		t.Errorf("got %+v, %v", resp, err)
	}
}
