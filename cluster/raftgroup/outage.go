package raftgroup

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// outageCheck is how often a call that waits for a member checks whether it still should.
const outageCheck = 50 * time.Millisecond

// AppendEntries implements raft.Transport. Unless the request is a heartbeat, it returns an error
// only once the member answers a heartbeat or a probe, or Raft has another use for the calling goroutine.
//
// Raft doubles its pause after each failure, up to ten seconds, and a heartbeat does not end that
// pause. A member that returns would look healthy for that long, yet get no entries. This way, an
// outage of any length counts as one failure. https://github.com/hashicorp/raft/pull/494 ended the long
// pauses only for heartbeats. See TestMemberCatchesUpAsSoonAsItReturns.
func (t *transport) AppendEntries(id raft.ServerID, target raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	heartbeat := req.PrevLogEntry == 0 && len(req.Entries) == 0
	if heartbeat && !confirmsRead(req) {
		t.pacer.wait(id)
	}
	if heartbeat && !t.leads(id, req.Term) {
		t.pacer.forget(id)
		// Raft sends them until a copy to this member has ended, which would keep it from voting.
		return raft.ErrLeadershipLost
	}
	request := t.acks.next()
	sent := time.Now()
	err := t.NetworkTransport.AppendEntries(id, target, req, resp)
	if err == nil && resp.Success {
		t.acks.record(NodeID(id), request)
	}
	switch {
	case heartbeat && err == nil:
		t.endWait(id)
	case !heartbeat && err != nil:
		t.awaitMember(id, req.Term)
	case !heartbeat && resp.Success:
		t.pacer.accepted(id, sent)
	}
	return err
}

func (t *transport) awaitMember(id raft.ServerID, term uint64) {
	answered, _ := t.unreachable.LoadOrStore(id, make(chan struct{}))
	defer t.endWait(id)
	// Raft refuses writes until this goroutine has taken a transfer's request, even if the transfer
	// has timed out. Nothing shows when that is, so the rest of such a term has Raft's own pauses.
	for t.transferTerm.Load() != term && t.leads(id, term) {
		select {
		case <-answered.(chan struct{}):
			return
		case <-time.After(outageCheck):
		}
	}
}

func (t *transport) endWait(id raft.ServerID) {
	if answered, ok := t.unreachable.LoadAndDelete(id); ok {
		close(answered.(chan struct{}))
	}
}

// leads reports whether this node is a member's leader in a term. It is false once Raft shuts down.
func (t *transport) leads(id raft.ServerID, term uint64) bool {
	r := t.raft.Load()
	if r == nil || (*r).State() != raft.Leader || (*r).CurrentTerm() != term {
		return false
	}
	return slices.ContainsFunc((*r).GetConfiguration().Configuration().Servers, func(s raft.Server) bool { return s.ID == id })
}
