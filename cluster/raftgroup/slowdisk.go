package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/internal/backoff"
)

// slowSamples is how often a write must be found slow within three times StallMax for the disk to
// be slow. By default, that is 2.5 s of waiting within 15 s.
const slowSamples = 10

// SlowDisk reports whether this member's disk is slow, or was within the last minute (twelve
// times StallMax). Such a member takes over from no other, so leadership cannot bounce.
func (g *Group) SlowDisk() bool {
	at := g.slowAt.Load()
	return at != nil && time.Since(*at) < 12*g.cfg.Disk.StallMax
}

// slowDiskLoop watches slow writes until ctx is done. It counts samples instead of adding up
// durations, so that a process that was suspended during a write does not blame its disk.
func (g *Group) slowDiskLoop(ctx context.Context) {
	slow := g.cfg.Disk.SlowWrite()
	stallMax := g.cfg.Disk.StallMax
	var samples []time.Time
	for {
		select {
		case <-g.watch.Slow():
		case <-ctx.Done():
			return
		}
		for confirmed := false; g.watch.Stalled() >= slow; {
			now := time.Now()
			samples = append(slices.DeleteFunc(samples, func(at time.Time) bool { return now.Sub(at) > 3*stallMax }), now)
			if len(samples) >= slowSamples {
				if !g.SlowDisk() {
					g.log.Warn().Msg("disk is slow")
				}
				g.slowAt.Store(&now)
				// Disks that paused together resume moments apart, so the voters must be faster twice in a row.
				next := g.fasterVoter(ctx)
				if next != "" && confirmed {
					g.giveWay(ctx, next)
				}
				confirmed = next != ""
			}
			if !backoff.Sleep(ctx, slow) {
				return
			}
		}
	}
}

// giveWay makes room for a voter with a working disk. Raft cannot transfer leadership while a
// write hangs, and keeps sending heartbeats, so the last resort is to exit.
func (g *Group) giveWay(ctx context.Context, next NodeID) {
	if hanging := g.watch.Stalled(); hanging >= g.cfg.Disk.StallMax {
		g.watch.Fatal(fmt.Errorf("a write to the log in %s has been hanging for %v, and other voters can take over", g.cfg.Dir, hanging.Round(time.Millisecond)))
	} else if !g.cfg.ManualMembership {
		ctx, cancel := context.WithTimeout(ctx, g.cfg.Disk.SlowWrite())
		defer cancel()
		// The transfer begins when the write ends, even if that is after the timeout.
		g.log.Info().AnErr("err", g.transfer(ctx, next)).Str("peer", string(next)).Msg("handing over because of a slow disk")
	}
}

// fasterVoter returns a successor if this node leads, and a majority without it completes a write
// while its own is still running. Followers must write to prove that: a leader stores an entry
// before it sends it, so their disks are idle when all of them have paused.
func (g *Group) fasterVoter(ctx context.Context) NodeID {
	if !g.IsLeader() {
		return ""
	}
	start := time.Now()
	ctx, cancel := context.WithTimeout(ctx, g.cfg.Timings.Dial/2)
	defer cancel()
	var (
		fast   atomic.Int32
		first  atomic.Pointer[NodeID]
		asking sync.WaitGroup
	)
	voters := g.Voters()
	for _, id := range voters {
		asking.Go(func() {
			if id == g.cfg.ID {
				return
			}
			if g.hasFastDisk(ctx, id) {
				first.CompareAndSwap(nil, &id)
				if int(fast.Add(1)) > len(voters)/2 {
					cancel()
				}
			}
		})
	}
	asking.Wait()
	if int(fast.Load()) <= len(voters)/2 || g.watch.Stalled() < time.Since(start)+g.cfg.Disk.SlowWrite() {
		return ""
	}
	return *first.Load()
}

// hasFastDisk asks another voter for proveDisk.
func (g *Group) hasFastDisk(ctx context.Context, id NodeID) bool {
	ctx, cancel := context.WithTimeout(ctx, g.cfg.Timings.Dial)
	defer cancel()
	_, err := g.cfg.ask(ctx, g.server(id), query{Disk: true})
	return err == nil
}

// proveDisk makes a synced write, and returns an error unless this member could lead with its disk.
func (g *Group) proveDisk() error {
	start := time.Now()
	slow := g.cfg.Disk.SlowWrite()
	slowDisk := g.SlowDisk() || g.watch.Stalled() >= slow
	if slowDisk || g.abstains.Load() || g.Stuck() != nil {
		return errors.New("this member cannot take over")
	}
	if err := g.watch.Probe(); err != nil {
		return err
	}
	if took := time.Since(start); took >= slow {
		return fmt.Errorf("a write took %v", took)
	}
	return nil
}
