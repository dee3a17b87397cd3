package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/covey-dev/covey/cluster/raftlog"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/filetree"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/internal/sparse"
)

const (
	// logShare is the part of the state's size that a disk keeps for the log. A member can then be
	// replaced while writes take up to that part of its link.
	logShare = 4
	// scratchDir holds the temporary copies in the group's directory.
	scratchDir = "tmp"
)

// Storage describes the size of a DiskFSM, in bytes.
type Storage struct {
	Size int64
	// Limit is the size up to which a majority of the voters has room for a second copy, and LimitedBy
	// the one of them with the least room. If LimitedBy is empty, there is no limit.
	Limit     int64
	LimitedBy NodeID
	// Missing is how much more space that voter needs for the present size.
	Missing int64
}

// AlmostFull reports whether Size has reached four fifths of a limit.
func (s Storage) AlmostFull() bool { return s.LimitedBy != "" && s.Size >= s.Limit/5*4 }

// diskUse describes a member's disk. It is zero until it has been measured.
type diskUse struct {
	free int64
	// capacity adds the group's own files, since it can delete all but the state.
	capacity int64
	// copies is the part of those files that is about to be free again. Only an earlier leader uses it.
	copies int64
}

// voterDisk is what a voter has last said about its disk.
type voterDisk struct {
	id       NodeID
	capacity int64 // 0 without a DiskFSM
	low      bool
}

// diskSurvey is the result of one round of probes.
type diskSurvey struct {
	disks  []voterDisk // of the voters that respond
	voters int
}

// spaceFor returns the capacity that a state needs: two copies, and the log.
func (g *Group) spaceFor(size int64) int64 {
	return 2*size + max(2*g.cfg.Limits.SnapshotBytes, size/logShare)
}

// limitOf is the inverse of spaceFor.
func (g *Group) limitOf(capacity int64) int64 {
	return max(min(capacity/2-g.cfg.Limits.SnapshotBytes, capacity/(2*logShare+1)*logShare), 0)
}

// voterDisks returns the disks of the voters that respond to this leader, the largest first, and
// how many of them must have room. A voter that is down cannot stand in for a full one.
func (g *Group) voterDisks() (disks []voterDisk, needed int) {
	if p := g.prober.Load(); p != nil && g.cfg.Disk.Low > 0 {
		if last := p.survey.Load(); last != nil && len(last.disks) > 0 {
			return last.disks, min(len(last.disks), last.voters/2+1)
		}
	}
	return []voterDisk{{id: g.cfg.ID}}, 1
}

func (g *Group) lacksRoom(d voterDisk) bool {
	if d.id == g.cfg.ID {
		d.low = g.space.Low() // more recent
	}
	measured := d.capacity > 0 && g.disk != nil
	return d.low || measured && d.capacity < g.spaceFor(g.cfg.DiskFSM.Size())
}

// withoutRoom returns the voters that lack room, and whether the others are a majority.
func (g *Group) withoutRoom() (ids []NodeID, minority bool) {
	disks, needed := g.voterDisks()
	for _, d := range disks {
		if g.lacksRoom(d) {
			ids = append(ids, d.id)
		}
	}
	return ids, len(disks)-len(ids) >= needed
}

// Storage returns the state's size and, on the leader, its limit. It does not block.
func (g *Group) Storage() (s Storage) {
	if g.cfg.DiskFSM == nil {
		return s
	}
	s.Size = g.cfg.DiskFSM.Size()
	disks, needed := g.voterDisks()
	if disk := disks[needed-1]; disk.capacity > 0 {
		s.Limit = g.limitOf(disk.capacity)
		s.LimitedBy = disk.id
		s.Missing = max(g.spaceFor(s.Size)-disk.capacity, 0)
	}
	return s
}

// roomLoop moves the leadership to a voter with room, until ctx is done. A leader needs it for copies,
// and loses its office once its disk is full.
func (g *Group) roomLoop(ctx context.Context) {
	// Disks that fill together cross the line moments apart, which is no reason to hand over.
	const patience = 3
	for short := 0; backoff.Tick(ctx, g.cfg.Timings.Health); {
		short++
		ids, minority := g.withoutRoom()
		if !minority || !slices.Contains(ids, g.cfg.ID) {
			short = 0
		}
		if short < patience {
			continue
		}
		short = 0
		heirs := g.heirs(ctx, func(s Server, h health) bool {
			handsBack := s.Avoid || s.WrongClock
			current := h.lastIndex+maxTrailing >= g.raft.CommitIndex()
			return current && !handsBack && !slices.Contains(ids, s.ID)
		})
		for _, id := range heirs {
			if g.hasFastDisk(ctx, id) { // a slow one would hand back too
				_ = g.handOver(ctx, id, "its disk lacks room") // the next round tries again
				break
			}
		}
	}
}

// admitGrowth returns an error that wraps errdefs.ErrDiskFull if the state must not grow.
func (g *Group) admitGrowth() error {
	if s := g.Storage(); s.Missing > 0 {
		return errdefs.WithRemedy(
			fmt.Errorf("the %s group is %w: it stores %s, and a voter needs %s more to hold a second copy",
				g.cfg.Name, errdefs.ErrDiskFull, setting.Rounded(s.Size), setting.Rounded(s.Missing)),
			"delete data, shorten a retention or enlarge a disk; `covey status` says which")
	}
	if _, minority := g.withoutRoom(); !minority && g.IsLeader() { // a follower must name the leader instead
		return errdefs.WithRemedy(
			fmt.Errorf("the %s group is almost %w: it needs %s free on a majority of its voters",
				g.cfg.Name, errdefs.ErrDiskFull, setting.Rounded(g.cfg.Disk.Low)),
			"free some space on the nodes that `covey status` names")
	}
	return nil
}

// copyBytes returns the space that copies take until they have been sent or installed.
func (g *Group) copyBytes() int64 {
	return g.received.Load() + raftlog.DiskUsage(filepath.Join(g.cfg.Dir, scratchDir))
}

// CheckSpace returns an error that wraps errdefs.ErrDiskFull if a copy does not fit into the free bytes.
func CheckSpace(size, free int64) error {
	if size <= free {
		return nil
	}
	return fmt.Errorf("%w: the copy needs %s, which is %s more than is free", errdefs.ErrDiskFull, setting.Rounded(size), setting.Rounded(size-free))
}

// copySize returns the size of the copy that this member may have to hold.
func (g *Group) copySize() int64 {
	if g.cfg.DiskFSM == nil {
		return 0
	}
	return max(g.cfg.DiskFSM.Size(), g.demand.Load().size)
}

// Reserved returns the free bytes that others must leave on the disk for a second copy. It does not block.
func (g *Group) Reserved() int64 {
	if g.cfg.Disk.Low == 0 || g.RoleOf(g.cfg.ID) == Observer {
		return 0
	}
	use := g.diskUse.Load()
	if use.capacity == 0 {
		return 0
	}
	return max(g.spaceFor(g.copySize())-(use.capacity-use.free), 0)
}

// DiskFree returns the free bytes on the disk, as of the last second. It does not block.
func (g *Group) DiskFree() int64 { return g.space.Free() }

// NeedsSpace reports whether the disk is near DiskConfig.Low, or a copy would not fit on it now.
func (g *Group) NeedsSpace() bool { return g.space.Free() < max(2*g.cfg.Disk.Low, g.copySize()) }

// measureDisk updates and returns diskUse.
func (g *Group) measureDisk() diskUse {
	own := raftlog.DiskUsage(g.cfg.Dir)
	free := g.space.Measure()
	own = max(own, raftlog.DiskUsage(g.cfg.Dir)) // or a copy that began in between would lower the limit
	use := diskUse{free: free, capacity: free + own, copies: g.copyBytes()}
	g.diskUse.Store(&use)
	return use
}

// Scratch is a temporary file for a copy of the state. Close deletes it.
type Scratch struct{ *os.File }

// Close implements io.Closer.
func (s Scratch) Close() error {
	// Truncating frees the space while the file still counts as a copy.
	return errors.Join(s.Truncate(0), s.File.Close(), os.Remove(s.Name()))
}

// freeingReader reads a Scratch once, and frees its space as it goes, so that the log can grow meanwhile.
type freeingReader struct {
	file        Scratch
	read, freed int64
}

// Read implements io.Reader.
func (r *freeingReader) Read(p []byte) (int, error) {
	const step = 4 << 20
	n, err := r.file.ReadAt(p, r.read)
	r.read += int64(n)
	if r.read-r.freed >= step {
		_ = sparse.Punch(r.file.File, r.freed, step) // otherwise Close frees it
		r.freed += step
	}
	return n, err
}

// Scratch creates a file in the space that is kept for a second copy, so it does not lower Storage.Limit.
// The error wraps errdefs.ErrDiskFull if a copy would not fit.
func (g *Group) Scratch() (Scratch, error) { return g.scratch(g.copySize(), 0) }

// scratch takes the file's space at once, so that concurrent copies see each other. It leaves spare bytes free.
func (g *Group) scratch(size, spare int64) (Scratch, error) {
	g.allocating.Lock()
	defer g.allocating.Unlock()
	if err := CheckSpace(size+spare, g.space.Measure()); err != nil {
		return Scratch{}, err
	}
	dir := filepath.Join(g.cfg.Dir, scratchDir)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return Scratch{}, err
	}
	file, err := os.CreateTemp(dir, "copy-")
	if err != nil {
		return Scratch{}, err
	}
	raftlog.Preallocate(file, size)
	return Scratch{file}, nil
}

// RemoveScratch deletes the files that a crash has left in a group's directory. Call it before
// opening the DiskFSM, which may need their space.
func RemoveScratch(dir string) error { return filetree.Remove(filepath.Join(dir, scratchDir)) }
