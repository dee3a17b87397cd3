package peer

import (
	"context"
	"errors"
	"math"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// callWithInput has more pieces than fit in a frame's head.
func callWithInput() *plugins.Call {
	call := newCall("")
	call.Input = new(plugins.Input)
	for i := range 3000 {
		call.Input.Pieces = append(call.Input.Pieces, plugins.Piece{Digest: [32]byte{byte(i), 31: byte(i >> 8)}, Bytes: int64(i) << 24})
	}
	return call
}

func TestInputCrossesTheLinkByReference(t *testing.T) {
	t.Parallel()
	n := newNetwork()
	n.start(t, "b", func(_ context.Context, _ state.NodeID, got *plugins.Call) (*plugins.Result, error) {
		if diff := cmp.Diff(callWithInput().Input, got.Input); diff != "" || len(got.Body) > 0 {
			t.Errorf("the peer got a body of %d bytes, and the input differs by %s", len(got.Body), diff)
		}
		return new(plugins.Result), nil
	})
	reply, err := n.start(t, "a", echo).Call(t.Context(), "b", callWithInput())
	if err != nil {
		t.Fatal(err)
	}
	reply.Release()
}

func TestPiecesWhoseSumOverflowsAreRefused(t *testing.T) {
	t.Parallel()
	sent := &plugins.Call{Input: &plugins.Input{Pieces: []plugins.Piece{{Bytes: 64 << 20}, {Bytes: math.MaxInt64}}}}
	got := &plugins.Call{Input: new(plugins.Input)}
	if err := setBody(got, bodyOf(sent)); !errors.Is(err, frame.ErrProtocol) {
		t.Errorf("got a payload of %d bytes, and %v", got.Input.Bytes(), err)
	}
}
