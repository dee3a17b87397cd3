package raftgroup

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
)

// acks records the latest request of this leader that each member has accepted. It is safe for
// concurrent use.
type acks struct {
	sequence atomic.Uint64

	mu      sync.Mutex
	latest  map[NodeID]uint64 // guarded by mu
	changed chan struct{}     // guarded by mu
	// again has a key for each member that a sender serves, and says whether another request is due.
	again   map[NodeID]bool // guarded by mu
	closed  bool            // guarded by mu
	senders sync.WaitGroup
}

func newAcks() *acks {
	return &acks{latest: map[NodeID]uint64{}, changed: make(chan struct{}), again: map[NodeID]bool{}}
}

// request calls send in the background, after the previous call for that member has returned.
// Requests that wait together cause one call.
func (a *acks) request(id NodeID, send func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed {
		return
	}
	_, running := a.again[id]
	a.again[id] = true
	if running {
		return
	}
	a.senders.Go(func() {
		for a.takeRequest(id) {
			send()
		}
	})
}

// takeRequest reports whether a member's sender has more to do. If not, the sender must return.
func (a *acks) takeRequest(id NodeID) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed || !a.again[id] {
		delete(a.again, id)
		return false
	}
	a.again[id] = false
	return true
}

// close ignores further requests, and waits for the senders.
func (a *acks) close() {
	a.mu.Lock()
	a.closed = true
	a.mu.Unlock()
	a.senders.Wait()
}

// next numbers a request or a read that is about to begin.
func (a *acks) next() uint64 { return a.sequence.Add(1) }

func (a *acks) record(id NodeID, request uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.latest[id] = max(a.latest[id], request)
	close(a.changed)
	a.changed = make(chan struct{})
}

// majority reports whether most voters have accepted a request that began after a read. The leader
// needs none. changed is closed at the next record. It forgets the members that do not vote.
func (a *acks) majority(read uint64, leader NodeID, voters []NodeID) (ok bool, changed <-chan struct{}) {
	a.mu.Lock()
	defer a.mu.Unlock()
	maps.DeleteFunc(a.latest, func(id NodeID, _ uint64) bool { return !slices.Contains(voters, id) })
	count := 0
	for _, id := range voters {
		if id == leader || a.latest[id] > read {
			count++
		}
	}
	return 2*count > len(voters), a.changed
}
