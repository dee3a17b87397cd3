package plugins

import (
	"container/list"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// readAllowance is how long a server that keeps up may take to read a request.
	readAllowance = 10 * time.Millisecond
	// maxLookups is the number of unread requests after which the later ones are taken for unread too.
	maxLookups = 16
)

// unreadRequests lists the requests that a web server has not been seen to read, oldest first. A
// server cannot be pinged, but the kernel knows what lies in its sockets.
type unreadRequests struct {
	mu   sync.Mutex
	list list.List // guarded by mu; of *unreadRequest
}

type unreadRequest struct {
	began time.Time
	// conn is nil until the request has been written, so long after it began.
	conn    atomic.Pointer[serverConn]
	written atomic.Int64
	// size is its bytes. With an upload, or once the server has read a part, the socket holds a different number.
	size int
}

func (u *unreadRequests) add(r *unreadRequest) *list.Element {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.list.PushBack(r)
}

// remove is idempotent.
func (u *unreadRequests) remove(e *list.Element) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.list.Remove(e)
}

// count drops the requests that the server has read, and describes the rest.
func (u *unreadRequests) count(server Process) (requests int, longest time.Duration) {
	now, dialing := time.Now(), 0
	for _, e := range u.before(now.Add(-readAllowance)) {
		r := e.Value.(*unreadRequest)
		conn := r.conn.Load()
		age := now.Sub(r.began) - time.Duration(r.written.Load())
		switch {
		case conn == nil:
			dialing++
		case age < readAllowance:
		case requests < maxLookups && server.Unread(addrPort(conn.RemoteAddr()), addrPort(conn.LocalAddr())) != r.size:
			u.remove(e)
		default:
			requests, longest = requests+1, max(longest, age)
		}
	}
	// Connecting is the node's work, so it is no lag. But the server has yet to show that it keeps up.
	switch {
	case requests > 0:
		return requests + dialing, longest
	case dialing > maxDials:
		return 0, time.Nanosecond
	}
	return 0, 0
}

// before returns the requests that began before t.
func (u *unreadRequests) before(t time.Time) (old []*list.Element) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for e := u.list.Front(); e != nil && e.Value.(*unreadRequest).began.Before(t); e = e.Next() {
		old = append(old, e)
	}
	return old
}

// addrPort allows for nil, because the instance may send a socket that is not connected.
func addrPort(addr net.Addr) netip.AddrPort {
	tcp, _ := addr.(*net.TCPAddr)
	return tcp.AddrPort()
}
