package hostcall

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/covey-dev/covey/events/durable"
	"github.com/covey-dev/covey/events/durable/durablepb"
	"github.com/covey-dev/covey/plugins/frame"
)

func (n *fixture) Checkpoint(_ context.Context, _ durable.Ref, q *durable.Checkpoint) (durable.Page, string, error) {
	n.checkpoints = append(n.checkpoints, q)
	return durable.Page{}, "next", nil
}

func executionOf(app, function string) string {
	return durable.ARN(&durablepb.Execution{App: app, Function: function, Version: 1, Name: "a", Id: strings.Repeat("0", 26)})
}

func TestAFunctionCheckpointsOnlyItsOwnExecutions(t *testing.T) {
	t.Parallel()
	n := open(t)
	const body = `{"CheckpointToken":"first","FromANewerSDK":1}`
	for _, c := range []struct{ target, body, kind string }{
		{executionOf("shop", "report"), body, frame.ErrorDenied},
		{executionOf("bank", "f"), body, frame.ErrorDenied},
		{"f", body, frame.ErrorInvalid},
		{executionOf("shop", "f"), "{", frame.ErrorInvalid},
	} {
		_, err := n.ask(opCheckpoint, c.target, c.body)
		if f, ok := errors.AsType[*frame.Failure](err); !ok || f.Type != c.kind || len(n.checkpoints) > 0 {
			t.Fatalf("%s: got %v, want %s", c.target, err, c.kind)
		}
	}
	for i, agent := range []string{"", "aws-sdk-js"} {
		reply := n.must(opCheckpoint, executionOf("shop", "f"), body, attrAgent, agent)
		if q := n.checkpoints[i]; q.CheckpointToken != "first" || q.IgnoresRevocation != (agent != "") || !strings.Contains(string(reply.Body), `"CheckpointToken":"next"`) {
			t.Errorf("agent %q: the engine got %+v, and the function %s", agent, q, reply.Body)
		}
	}
}
