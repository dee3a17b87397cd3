package raftgroup

import (
	"encoding/binary"
	"io"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/hashicorp/raft"

	"github.com/covey-dev/covey/cluster/peernet"
)

// LastIndex returns the index of the last entry in the log or a snapshot.
func (g *Group) LastIndex() Index { return Index(g.raft.LastIndex()) }

// lastContact returns the time since contact with the leader: 0 on the leader, and -1 if never.
func (g *Group) lastContact() time.Duration {
	if g.raft.State() == raft.Leader {
		return 0
	}
	last := g.raft.LastContact()
	if last.IsZero() {
		return -1
	}
	return time.Since(last)
}

// gauges returns functions that are called at scrape time, possibly before Open has
// finished.
func (g *Group) gauges() map[string]func() float64 {
	return map[string]func() float64{
		"proposals_in_flight": func() float64 { return float64(len(g.proposals) + len(g.system)) },
		"proposals_limit":     func() float64 { return float64(cap(g.proposals)) },
		"reads_in_flight":     func() float64 { return float64(len(g.reads)) },
		"applied_index":       func() float64 { return float64(g.Applied()) },
		"agreed_index":        func() float64 { return float64(g.agreed.Load()) },
		"voters":              func() float64 { return float64(len(g.Voters())) },
		"leads":               func() float64 { return oneIf(g.raft != nil && g.IsLeader()) },
		"state_mismatch":      func() float64 { return oneIf(g.Mismatch() != nil) },
		"disk_free_bytes": func() float64 {
			if g.space == nil {
				return 0
			}
			return float64(g.space.Free())
		},
		"state_bytes":       func() float64 { return float64(g.Storage().Size) },
		"state_limit_bytes": func() float64 { return float64(g.Storage().Limit) },
		"member_stalled": func() float64 {
			return oneIf(g.opened.Load() && g.Stuck() != nil || slices.ContainsFunc(g.lags.list(), func(l Lag) bool { return l.Stalled }))
		},
		"disk_slow": func() float64 { return oneIf(g.SlowDisk()) },
		"log_write_hanging_seconds": func() float64 {
			if g.watch == nil {
				return 0
			}
			return g.watch.Stalled().Seconds()
		},
	}
}

func oneIf(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// demand is what the leader tells a member in a probe.
type demand struct {
	// slowest is the last index of the member that is furthest behind, or 0 if that is unknown.
	slowest uint64
	// size is that of the leader's DiskFSM.
	size int64
	// applied is the leader's last applied entry, or 0 while the member must wait for a copy.
	applied Index
}

// health is a member's response to a probe.
type health struct {
	lastContact time.Duration // negative unless it follows a leader
	lastTerm    uint64
	lastIndex   uint64
	diskUse          // zero without a DiskFSM
	low         bool // the disk is below its watermark
}

// FullPacket is a message size that exceeds an Ethernet frame, and so reveals a wrong MTU.
const FullPacket = 2048

// packet pads little-endian words to FullPacket bytes.
func packet(words ...uint64) []byte {
	b := make([]byte, FullPacket)
	for i, w := range words {
		binary.LittleEndian.PutUint64(b[8*i:], w)
	}
	return b
}

func word(packet []byte, i int) uint64 { return binary.LittleEndian.Uint64(packet[8*i:]) }

// byteCount is word for a size. A peer's figure cannot overflow a sum.
func byteCount(packet []byte, i int) int64 { return int64(min(word(packet, i), 1<<60)) }

func (d demand) encode() []byte {
	return packet(d.slowest, uint64(d.size), 0, uint64(d.applied)) // the third word is reserved
}

func decodeDemand(b []byte) demand {
	return demand{slowest: word(b, 0), size: byteCount(b, 1), applied: Index(word(b, 3))}
}

func (h health) encode() []byte {
	return packet(uint64(h.lastContact), h.lastTerm, h.lastIndex, uint64(h.free), uint64(h.capacity), uint64(h.copies), uint64(oneIf(h.low)))
}

func decodeHealth(b []byte) health {
	return health{
		lastContact: time.Duration(word(b, 0)), lastTerm: word(b, 1), lastIndex: word(b, 2),
		diskUse: diskUse{free: byteCount(b, 3), capacity: byteCount(b, 4), copies: byteCount(b, 5)}, low: word(b, 6) != 0,
	}
}

// health returns this member's health. It avoids the disk, so that a brief stall does not
// look like a network failure.
func (g *Group) health() health {
	h := health{lastContact: g.lastContact(), lastTerm: g.LastTerm(), lastIndex: g.raft.LastIndex(), diskUse: *g.diskUse.Load(), low: g.space.Low()}
	if g.abstains.Load() || g.Stuck() != nil {
		h.lastContact = -1
	}
	return h
}

// LastTerm returns the term of the last entry in the log or a snapshot. Without the latter, a member
// that has just got a copy would not be promoted until the next write.
func (g *Group) LastTerm() uint64 {
	stats := g.raft.Stats()
	number := func(name string) uint64 {
		n, _ := strconv.ParseUint(stats[name], 10, 64) // Raft exposes only these strings, which always parse
		return n
	}
	if number("last_snapshot_index") > number("last_log_index") {
		return number("last_snapshot_term")
	}
	return number("last_log_term")
}

// maxProbers limits probe connections. Only the leader and its predecessors open them.
const maxProbers = 8

// serveHealth responds to probes until the connection closes or goes idle.
func (g *Group) serveHealth(c net.Conn) {
	var ask [FullPacket]byte
	caller, _ := peernet.PeerOf(c)
	for {
		// The leader probes every Health interval. After ten missed probes, assume that
		// it is gone.
		if err := c.SetDeadline(time.Now().Add(10*g.cfg.Timings.Health + time.Second)); err != nil {
			return
		}
		if _, err := io.ReadFull(c, ask[:]); err != nil {
			return
		}
		d := decodeDemand(ask[:])
		if leader, _ := g.Leader(); caller == leader {
			g.demand.Store(&d)
		}
		if g.Trusts(caller) { // a stuck member may not know who leads
			g.leaderApplied.Store(uint64(d.applied))
		}
		if g.watch.Stalled() >= g.cfg.Disk.StallMax {
			return // counts as unreachable, so that a standby replaces this member
		}
		if _, err := c.Write(g.health().encode()); err != nil {
			return
		}
	}
}
