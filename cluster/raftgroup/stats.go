package raftgroup

import (
	"encoding/binary"
	"io"
	"net"
	"strconv"
	"time"

	"github.com/hashicorp/raft"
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

// health is a member's response to a probe. Both are padded to FullPacket.
type health struct {
	lastContact time.Duration
	lastTerm    uint64
	lastIndex   uint64
}

// FullPacket is a message size that exceeds an Ethernet frame, and so reveals a wrong MTU.
const FullPacket = 2048

// encode writes three little-endian words.
func (h health) encode() []byte {
	b := make([]byte, 0, FullPacket)
	b = binary.LittleEndian.AppendUint64(b, uint64(h.lastContact))
	b = binary.LittleEndian.AppendUint64(b, h.lastTerm)
	return binary.LittleEndian.AppendUint64(b, h.lastIndex)[:FullPacket]
}

// decodeHealth is the inverse of encode. b must hold FullPacket bytes.
func decodeHealth(b []byte) health {
	return health{
		lastContact: time.Duration(binary.LittleEndian.Uint64(b)),
		lastTerm:    binary.LittleEndian.Uint64(b[8:]),
		lastIndex:   binary.LittleEndian.Uint64(b[16:]),
	}
}

// health returns this member's health. It avoids the disk, so that a brief stall does not
// look like a network failure.
func (g *Group) health() health {
	if g.abstains.Load() {
		return health{lastContact: -1}
	}
	return health{lastContact: g.lastContact(), lastTerm: g.LastTerm(), lastIndex: g.raft.LastIndex()}
}

// LastTerm returns the term of the last entry in the log.
func (g *Group) LastTerm() uint64 {
	// Raft exposes it only as this string, which always parses.
	term, _ := strconv.ParseUint(g.raft.Stats()["last_log_term"], 10, 64)
	return term
}

// maxProbers limits probe connections. Only the leader and its predecessors open them.
const maxProbers = 8

// serveHealth responds to probes until the connection closes or goes idle.
func (g *Group) serveHealth(c net.Conn) {
	var ask [FullPacket]byte
	for {
		// The leader probes every Health interval. After ten missed probes, assume that
		// it is gone.
		if err := c.SetDeadline(time.Now().Add(10*g.cfg.Timings.Health + time.Second)); err != nil {
			return
		}
		if _, err := io.ReadFull(c, ask[:]); err != nil {
			return
		}
		if g.watch.Stalled() >= g.cfg.Disk.StallMax {
			return // counts as unreachable, so that a standby replaces this member
		}
		if _, err := c.Write(g.health().encode()); err != nil {
			return
		}
	}
}

// DiskFree returns the free bytes on the disk, as of the last second. It does not block.
func (g *Group) DiskFree() int64 { return g.space.Free() }

// NearWatermark reports whether less than twice DiskConfig.Low is free.
func (g *Group) NearWatermark() bool { return g.space.Free() < 2*g.cfg.Disk.Low }
