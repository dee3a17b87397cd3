package raftgroup

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// heartbeatPacer holds a member's heartbeats back while it accepts other requests, which renew the
// contact on both sides just as well. Raft sends both kinds independently, even in an idle group.
// It is safe for concurrent use.
type heartbeatPacer struct {
	// silence is the longest time without a request. Raft's own pause is between half of it and all.
	silence time.Duration
	timers  sync.Map // of *time.Timer, by raft.ServerID
}

// wait blocks until a member's next heartbeat is due.
func (p *heartbeatPacer) wait(id raft.ServerID) {
	value, known := p.timers.LoadOrStore(id, time.NewTimer(p.silence))
	if known {
		timer := value.(*time.Timer)
		<-timer.C
		timer.Reset(p.silence)
	}
}

// accepted postpones a member's heartbeat, because it has accepted a request that was sent at the given time.
func (p *heartbeatPacer) accepted(id raft.ServerID, sent time.Time) {
	if timer, known := p.timers.Load(id); known {
		timer.(*time.Timer).Reset(p.silence - time.Since(sent))
	}
}

// forget drops a member that this node no longer leads.
func (p *heartbeatPacer) forget(id raft.ServerID) { p.timers.Delete(id) }
