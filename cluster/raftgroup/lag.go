package raftgroup

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"
)

// verifyWindows is how many windows each end may take to verify a copy, before that counts as a stall.
const verifyWindows = 6

// Lag describes a member that responds to the leader, but is far behind it.
type Lag struct {
	ID NodeID
	// Entries is how many it lacks.
	Entries uint64
	// Size is that of the copy that it is getting, or 0, and Sent the part that has left the leader. Both are bytes.
	Sent, Size int64
	// Error says why the last copy failed.
	Error string
	// Stalled means that it has not gained on the leader lately, so it may never catch up.
	Stalled bool
}

// lags follows the members that are behind this leader. It is safe for concurrent use.
type lags struct {
	// window is the time between two comparisons of a member's distance.
	window time.Duration

	mu      sync.Mutex
	members map[NodeID]*lag
}

type lag struct {
	Lag
	seenAt, gainedAt, sampledAt time.Time
	overdueAt                   time.Time // from when a copy that does not move is no gain
	sample                      uint64    // Entries at sampledAt
	// furthest is the largest part of an earlier copy that was sent. Repeating that is no gain.
	furthest float64
}

// forgetLocked drops the members that have not responded lately, and all after a change of leader.
func (l *lags) forgetLocked() {
	for id, m := range l.members {
		if m.Size == 0 && time.Since(m.seenAt) > l.window/2 {
			delete(l.members, id)
		}
	}
}

// update changes a member's record, which it creates if necessary.
func (l *lags) update(id NodeID, change func(m *lag, now time.Time)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.forgetLocked()
	now := time.Now()
	if l.members[id] == nil {
		l.members[id] = &lag{Lag: Lag{ID: id}, gainedAt: now}
	}
	m := l.members[id]
	m.seenAt = now
	if m.copyGains() {
		m.gainedAt = now
	}
	change(m, now)
}

// observe records the result of a probe.
func (l *lags) observe(id NodeID, entries uint64) {
	l.update(id, func(m *lag, now time.Time) {
		if entries < m.Entries || entries == 0 {
			m.Error = ""
		}
		m.Entries = entries
		if entries <= maxTrailing && m.Size == 0 && m.Error == "" {
			delete(l.members, id)
		}
		if now.Sub(m.sampledAt) < l.window {
			return
		}
		if entries < m.sample {
			m.gainedAt = now
		}
		m.sample = entries
		m.sampledAt = now
	})
}

func (l *lags) beginCopy(id NodeID, size int64) { l.advanceCopy(id, 0, max(size, 1)) }

func (l *lags) advanceCopy(id NodeID, sent, size int64) {
	l.update(id, func(m *lag, now time.Time) {
		m.overdueAt = now.Add(verifyWindows * l.window)
		m.Sent = sent
		m.Size = size
	})
}

func (l *lags) endCopy(id NodeID, err error) {
	l.update(id, func(m *lag, _ time.Time) {
		m.furthest = max(m.furthest, m.part())
		m.Lag = Lag{ID: id, Entries: m.Entries}
		if err != nil {
			m.Error = fmt.Sprintf("%.200s", err)
		}
	})
}

func (m *lag) part() float64 { return float64(m.Sent) / float64(max(m.Size, 1)) }

func (m *lag) copyGains() bool {
	first := m.furthest == 0 && m.Error == ""
	moves := m.Size > 0 && time.Now().Before(m.overdueAt)
	return moves && (first || m.part() > m.furthest)
}

// copying reports whether a member is getting a copy that makes progress.
func (l *lags) copying(id NodeID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	m := l.members[id]
	return m != nil && m.copyGains()
}

// list returns the members that are behind, by ID.
func (l *lags) list() (all []Lag) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.forgetLocked()
	for _, m := range l.members {
		m.Stalled = !m.copyGains() && time.Since(m.gainedAt) > l.window*3/2
		all = append(all, m.Lag)
	}
	slices.SortFunc(all, func(a, b Lag) int { return cmp.Compare(a.ID, b.ID) })
	return all
}
