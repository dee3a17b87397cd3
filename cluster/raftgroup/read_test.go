package raftgroup

import (
	"context"
	"errors"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/test/testenv"
)

func TestStandbyCannotConfirmALeader(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		w := newVoters(t, 3, nil)
		leader, standby := w.leader(), w.add()
		standby.start()
		check(t, leader.group.AddStandby(t.Context(), Server{ID: standby.id, Addr: standby.addr}))
		w.agree(w.nodes...)
		_, err := leader.group.ReadIndex(t.Context())
		check(t, err)

		w.isolate(leader, standby)
		if _, err := leader.group.ReadIndex(t.Context()); !errors.Is(err, ErrNotLeader) {
			t.Errorf("a read with one of three voters returned %v", err)
		}
	})
}

// A leader that was frozen finds such responses in its sockets.
func TestResponseToAnEarlierRequestConfirmsNoRead(t *testing.T) {
	t.Parallel()
	a, voters := newAcks(), []NodeID{"a", "b", "c"}
	earlier, read, later := a.next(), a.next(), a.next()
	a.record("b", earlier)
	if ok, _ := a.majority(read, "a", voters); ok {
		t.Error("an earlier request confirms the read")
	}
	a.record("b", later)
	if ok, _ := a.majority(read, "a", voters); !ok {
		t.Error("a later request does not confirm the read")
	}
}

func TestReadDoesNotWaitForADisk(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		f := newFaults()
		w := newVoters(t, 3, f.tune)
		w.propose("a=0")
		leader := w.leader()
		check(t, leader.group.ConfirmLeadership(t.Context()))
		for _, stalled := range [][]*node{{leader}, w.others(leader)} {
			var releases []func()
			for _, nd := range stalled {
				releases = append(releases, f.of(nd).hang())
			}
			var write errgroup.Group
			write.Go(func() error {
				_, _, err := leader.group.Propose(t.Context(), []byte("a=1"))
				return err
			})
			time.Sleep(20 * time.Millisecond) // sleeps in fake time, until the entry has reached the disks

			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond) // a few round trips
			err := leader.group.ConfirmLeadership(ctx)
			cancel()
			for _, release := range releases {
				release()
			}
			check(t, err, write.Wait())
		}
	})
}
