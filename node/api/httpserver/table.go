package httpserver

import (
	"cmp"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/internal/budget"
)

const (
	// tlsMemory and http2Memory are what a stranger can make these protocols hold beyond
	// ConnMemory, before any handler runs.
	tlsMemory, http2Memory = 32 << 10, 160 << 10
	// maxUnsent limits what the kernel buffers for a stranger who does not read. By default that
	// is megabytes, which count towards the daemon's cgroup.
	maxUnsent = 32 << 10
	// victimSample is how many random connections are considered for eviction.
	victimSample = 64
	// minIdle protects a connection whose next request is probably on its way.
	minIdle = time.Second
	// minSideConns and maxSideConns bound the connections of a side port.
	minSideConns, maxSideConns = 64, 512
)

// connTable holds the open connections of a side port, or of all other listeners of a node.
type connTable struct {
	start     time.Time      // origin of the monotonic times in each conn
	overdraft atomic.Int64   // see Server.overloaded
	side      bool           // its memory does not grow with the budget
	public    *budget.Budget // pays for the connections in unknown; nil on side ports and internal ones

	mu      sync.Mutex
	perIP   map[netip.Addr]int // guarded by mu; no zero values
	conns   map[*conn]struct{} // guarded by mu
	unknown map[*conn]struct{} // guarded by mu; those of conns that have not authenticated
	memory  int64              // guarded by mu; the sum of the connections'
}

func newConnTable(public *budget.Budget) *connTable {
	return &connTable{
		start: time.Now(), public: public,
		perIP: map[netip.Addr]int{}, conns: map[*conn]struct{}{}, unknown: map[*conn]struct{}{},
	}
}

// grow adds memory to c, and c to the table if it is new. It closes other connections to make
// room, and reports false if there are none that it may close.
func (l *listener) grow(c *conn, memory int64) bool {
	for {
		victim, ok := l.tryGrow(c, memory)
		if ok {
			return true
		}
		l.metrics.refused.Inc()
		if victim == nil {
			return false
		}
		_ = victim.Close()
	}
}

// tryGrow returns a victim, which it has removed from the table, if there is no room.
func (l *listener) tryGrow(c *conn, memory int64) (victim *conn, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	fresh := c.memory == 0
	total := l.limits.total
	size := l.limits.budget.Limit()
	if l.side {
		size = int64(total) * ConnMemory
	}
	if fresh && c.admitted { // it was evicted
		return nil, false
	}
	noSlot := fresh && len(l.conns) >= total
	noMemory := size > 0 && l.memory+memory > max(size, int64(total)*ConnMemory)
	if total > 0 && (noSlot || noMemory) {
		return l.evictLocked(c, l.conns), false
	}
	if _, unknown := l.unknown[c]; (fresh || unknown) && !l.public.TakeConnection(memory) {
		return l.evictLocked(c, l.unknown), false
	}
	if fresh {
		l.unknown[c] = struct{}{}
		l.conns[c] = struct{}{}
		c.admitted = true
		l.perIP[c.ip]++
		l.metrics.connections.Inc()
	}
	c.memory = c.memory + memory
	l.memory = l.memory + memory
	return nil, true
}

// evictLocked removes one of the candidates in favor of c and returns it, or nil.
func (l *listener) evictLocked(c *conn, candidates map[*conn]struct{}) *conn {
	victim := l.victimLocked(c, candidates)
	if victim != nil {
		l.removeLocked(victim)
	}
	return victim
}

// strangers sums up the sampled connections of one kind that have never authenticated.
type strangers struct {
	memory int64
	worst  *conn
	score  int64 // of worst
}

// addLocked scores c by how long it has been quiet, times the connections of its address. The
// address alone would pick the new connections of a busy client, before they can show their token.
func (s *strangers) addLocked(c *conn, now int64) {
	s.memory += c.memory
	if score := (now - c.active.Load()) / int64(time.Microsecond) * int64(c.owner.perIP[c.ip]); s.worst == nil || score > s.score {
		s.worst = c
		s.score = score
	}
}

// victimLocked picks a connection to close in favor of c, or nil. Nothing tells yet whether c
// has a token, so strangers give way to it once they hold much of the table, however busy they
// are. Otherwise it picks an idle connection, and then one from an address that has far more
// than c's. A load balancer can therefore use all connections, but no address can keep the others out.
func (l *listener) victimLocked(c *conn, candidates map[*conn]struct{}) *conn {
	var waiting, served, stale strangers
	var idle, crowded *conn
	all := int64(0)
	seen := 0
	now := int64(time.Since(l.start))
	for old := range candidates {
		if old == c {
			continue
		}
		busy := old.requests.Load() > 0
		unused := !busy && now-old.active.Load() >= int64(minIdle)
		switch known := old.known.Load(); {
		case known && unused:
			idle = old
		case known:
		case busy:
			served.addLocked(old, now)
		case unused:
			stale.addLocked(old, now)
			fallthrough
		default:
			waiting.addLocked(old, now)
		}
		if l.perIP[old.ip] > 2*l.perIP[c.ip]+l.limits.total/16 && (crowded == nil || crowded.known.Load()) {
			crowded = old
		}
		all = all + old.memory
		seen = seen + 1
		if seen == victimSample {
			break
		}
	}
	switch {
	case waiting.memory > all/4:
		return waiting.worst
	case waiting.memory+served.memory > all/8*7:
		return cmp.Or(stale.worst, served.worst)
	case crowded != nil && !crowded.known.Load():
		return cmp.Or(stale.worst, crowded)
	}
	return cmp.Or(stale.worst, idle, crowded)
}

// Trust implements budget.Truster. It lifts the limits on strangers from the connection.
func (c *conn) Trust() {
	c.patient.Store(true)
	if c.known.Load() || c.known.Swap(true) {
		return
	}
	limitUnsent(c.Conn, 0)
	c.header.trust()
	c.owner.mu.Lock()
	defer c.owner.mu.Unlock()
	c.owner.refundLocked(c)
	if extra := c.memory - ConnMemory; extra > 0 {
		c.owner.memory = c.owner.memory - extra
		c.memory = ConnMemory
	}
}

// limitUnsent sets TCP_NOTSENT_LOWAT, where 0 means the system's default. It fails only if the
// connection is closed.
func limitUnsent(c net.Conn, bytes int) {
	if tcp, ok := c.(*net.TCPConn); ok {
		if raw, err := tcp.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, bytes) })
		}
	}
}

// connections returns the number of open connections.
func (l *listener) connections() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.conns)
}

// release frees the slot of a closed connection.
func (l *listener) release(c *conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.removeLocked(c)
}

func (l *listener) removeLocked(c *conn) {
	if c.memory == 0 {
		return
	}
	l.refundLocked(c)
	delete(l.conns, c)
	l.perIP[c.ip]--
	if l.perIP[c.ip] == 0 {
		delete(l.perIP, c.ip)
	}
	l.memory = l.memory - c.memory
	c.memory = 0
	l.metrics.connections.Dec()
}

// refundLocked stops charging c to the strangers' share.
func (l *listener) refundLocked(c *conn) {
	if _, ok := l.unknown[c]; ok {
		delete(l.unknown, c)
		l.public.GiveConnection(c.memory)
	}
}
