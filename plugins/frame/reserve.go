//go:build !wasip1

package frame

import (
	"fmt"
	"math/bits"
)

// ReserveFunc reserves memory for a message of type t from the peer. It must not block
// or retain head. release is called exactly once.
type ReserveFunc func(t Type, head []byte, size int64) (release func(), err error)

const (
	// CallMemory is roughly the cost of serving a call, apart from its payload.
	CallMemory = 8 << 10
	// maxBacklog is how many unwritten bytes make [Session.Throttle] wait.
	maxBacklog = 256 << 10
	// maxUnreadRefusals is how many calls in a row may be refused while the peer reads
	// nothing. A correct peer has far fewer calls open.
	maxUnreadRefusals = 8192
)

// reserveLocked reserves memory under a key: an *Incoming, or the id of an outgoing call.
func (s *Session) reserveLocked(key any, t Type, head []byte, size uint64) error {
	if s.cfg.Reserve == nil {
		return nil
	}
	if size <= 1<<maxClass {
		size = 1 << bits.Len64(max(size, 1)-1) // as the pool rounds it
	}
	release, err := s.cfg.Reserve(t, head, int64(size)+2*int64(len(head))+CallMemory)
	if err == nil {
		s.reserved[key] = release
	}
	return err
}

// unreserve releases the memory reserved under a key, if any.
func (s *Session) unreserve(key any) {
	if s.cfg.Reserve == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if release := s.reserved[key]; release != nil {
		delete(s.reserved, key)
		release()
	}
}

// Throttle waits until the peer has read most of what was sent so far. A handler calls
// it after replying, so that its reservation covers a reply that the peer does not read.
func (s *Session) Throttle() {
	w := s.w
	w.mu.Lock()
	defer w.mu.Unlock()
	for end := w.accepted; w.flushing && w.flushed+maxBacklog < end; {
		w.idle.Wait()
	}
}

// refuse replies with REFUSED from the reading goroutine, which cannot wait for the peer.
func (s *Session) refuse(id uint64, r *Refusal) error {
	s.w.mu.Lock()
	backlog := s.w.accepted - s.w.flushed
	s.w.mu.Unlock()
	s.unreadRefusals++
	if backlog <= maxBacklog {
		s.unreadRefusals = 0
	}
	if s.unreadRefusals > maxUnreadRefusals {
		return fmt.Errorf("%w: the peer sends calls but does not read the replies", ErrProtocol)
	}
	_, err := s.w.Message(Header{Type: RefusedReply, ID: id}, nil, r.AppendTo(nil))
	return err
}
