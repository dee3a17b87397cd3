package plugins

import (
	"container/list"
	"net"
	"net/netip"
	"sync"
	"time"
)

const (
	// readAllowance is how long a server that keeps up may take to read a request.
	readAllowance = 5 * time.Millisecond
	// maxLookups is the number of unread requests after which the later ones are taken for unread too.
	maxLookups = 16
)

// sentRequests tracks which of its open requests a web server has read. A server cannot be pinged,
// but the kernel knows what lies in its sockets.
type sentRequests struct {
	mu   sync.Mutex
	open int // guarded by mu
	// These hold a sentRequest for each that was not yet seen to be read, oldest first. A server reads
	// each list in about that order, but may serve its connections long before it accepts new ones.
	onNew, onReused list.List // guarded by mu
}

type sentRequest struct {
	at   time.Time
	conn *serverConn
	// size is its bytes. With an upload, or once the server has read a part, the socket holds a different number.
	size int
}

// add records a request that has just been written. Pass the result to end exactly once.
func (s *sentRequests) add(conn *serverConn, size int) *list.Element {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open++
	unread := &s.onNew
	if conn.uses > 0 {
		unread = &s.onReused
	}
	return unread.PushBack(sentRequest{at: time.Now(), conn: conn, size: size})
}

func (s *sentRequests) end(e *list.Element) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open--
	s.onNew.Remove(e) // a list ignores the elements of another
	s.onReused.Remove(e)
}

// progress implements [Client.Progress].
func (s *sentRequests) progress(server Process) (read int, lag time.Duration) {
	lag = max(s.dropRead(server, &s.onNew), s.dropRead(server, &s.onReused))
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.open - s.onNew.Len() - s.onReused.Len(), lag
}

// dropRead removes the requests that the server has read, and returns the age of the oldest other one.
func (s *sentRequests) dropRead(server Process, unread *list.List) (lag time.Duration) {
	var seen []*list.Element
	now := time.Now()
	for i, e := range s.before(unread, now.Add(-readAllowance)) {
		if i-len(seen) == maxLookups {
			break
		}
		r := e.Value.(sentRequest)
		if server.Unread(addrPort(r.conn.RemoteAddr()), addrPort(r.conn.LocalAddr())) == r.size {
			lag = max(lag, now.Sub(r.at))
		} else {
			seen = append(seen, e)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range seen {
		unread.Remove(e)
	}
	return lag
}

// before returns the unread requests that were sent before t.
func (s *sentRequests) before(unread *list.List, t time.Time) (old []*list.Element) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for e := unread.Front(); e != nil && e.Value.(sentRequest).at.Before(t); e = e.Next() {
		old = append(old, e)
	}
	return old
}

// addrPort allows for nil, because the instance may send a socket that is not connected.
func addrPort(addr net.Addr) netip.AddrPort {
	tcp, _ := addr.(*net.TCPAddr)
	return tcp.AddrPort()
}
