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
}

func newAcks() *acks { return &acks{latest: map[NodeID]uint64{}, changed: make(chan struct{})} }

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
