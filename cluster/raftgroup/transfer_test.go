package raftgroup

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/test/testenv"
)

func TestLeaderWithAStuckTransferExits(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		w := newVoters(t, 3, nil)
		w.propose("a=1")
		leader := w.leader()
		// The race that leaves a transfer in progress is too rare to wait for, so the test supplies Raft's refusals.
		refuseFor := func(d time.Duration) {
			for end := time.Now().Add(d); time.Now().Before(end); backoff.Sleep(t.Context(), time.Second) {
				if err := leader.group.classify(raft.ErrLeadershipTransferInProgress); !errors.Is(err, ErrNotLeader) {
					t.Fatalf("during a transfer, a proposal gives %v", err)
				}
			}
		}

		for range 3 { // each of these transfers is slow, but ends
			_ = leader.group.TransferLeadership(t.Context(), "absent")
			backoff.Sleep(t.Context(), time.Second)
			refuseFor(minStuckTransfer / 2)
		}
		if len(leader.exits) > 0 {
			t.Fatalf("the leader has exited for transfers that ended: %v", <-leader.exits)
		}

		refuseFor(2 * minStuckTransfer)
		select {
		case err := <-leader.exits:
			if !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
				t.Errorf("the leader has exited with %v", err)
			}
		default:
			t.Error("the leader lives on")
		}
	})
}
