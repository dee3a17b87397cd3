package raftgroup

import (
	"github.com/hashicorp/raft"
)

// maxRetained bounds the entries that are kept for a slow member. Each takes eight bytes of memory.
const maxRetained = 2 << 20

// trim deletes the entries that a snapshot covers and no member needs, if they exceed slack bytes.
func (g *Group) trim(slack int64) error {
	first, err := g.store.FirstIndex()
	if err != nil || first == 0 {
		return err
	}
	last, err := g.store.LastIndex()
	if err != nil {
		return err
	}
	// The last entry stays, so that its term is still known.
	keep := min(g.firstNeeded(last), g.file.Covered()+1, uint64(g.Applied())+1, last)
	if keep <= first || slack > 0 && g.file.LogBytes(first, keep-1) < slack {
		return nil
	}
	return g.store.DeleteRange(first, keep-1)
}

// firstNeeded returns the first entry to keep. A copy of a DiskFSM is costly, so its log reaches
// back to the slowest member, as long as replaying it is cheaper. Followers keep it too, because any may lead next.
func (g *Group) firstNeeded(last uint64) uint64 {
	limits := g.cfg.Limits
	trailing := g.reach(last, limits.TrailingEntries, limits.TrailingBytes)
	if !g.cfg.SegmentedLog || len(g.Members()) < 2 {
		return trailing
	}
	// That member's last entries may be from a deposed leader, so it gets the usual margin.
	slowest := g.reach(min(g.demand.Load().slowest, last), limits.TrailingEntries, limits.TrailingBytes)
	return min(trailing, max(slowest, g.reach(last, maxRetained, g.logAllowance(last))))
}

// logAllowance returns how many bytes of log may be kept for a slow member.
func (g *Group) logAllowance(last uint64) int64 {
	size := g.copySize()
	step := g.cfg.Limits.SnapshotBytes
	keepFree := max(size, g.cfg.Disk.Low)
	if g.IsLeader() && len(g.lags.list()) > 0 { // the space for a second copy serves this recovery
		keepFree = g.cfg.Disk.Low
	}
	room := g.file.LogBytes(0, last) + g.space.Measure() - keepFree - step
	// The step lets even a small state outlast a reboot.
	return min(size+step, max(room, step))
}

// reach returns the first of the entries up to last that fit both limits.
func (g *Group) reach(last, entries uint64, bytes int64) uint64 {
	from := last - min(last, entries) + 1
	if g.cfg.SegmentedLog {
		return g.file.FirstWithin(from, last, bytes)
	}
	var entry raft.Log
	for index := last; index >= from; index-- {
		err := g.store.GetLog(index, &entry)
		bytes -= int64(len(entry.Data))
		if err != nil || bytes < 0 {
			return index + 1
		}
	}
	return from
}
