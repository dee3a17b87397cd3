//go:build linux && (amd64 || arm64)

package sandbox

import (
	"hash/fnv"
	"sync"
)

// slots allocates small numbers to instances. A number determines the private directory
// and, if the daemon is root, the uid. It is reused only after its previous owner is
// fully cleaned up.
type slots struct {
	base, count, offset uint32

	mu   sync.Mutex
	free []uint32 // released slots
	next uint32   // lowest slot never used
}

// newSlots offsets the uids by a hash of the data directory, so that daemons on the
// same machine rarely collide.
func newSlots(cfg Config) *slots {
	h := fnv.New32a()
	_, _ = h.Write([]byte(cfg.DataDir))
	return &slots{base: cfg.UIDBase, count: cfg.UIDCount, offset: h.Sum32() % cfg.UIDCount}
}

func (s *slots) take() (uint32, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.free) > 0 {
		slot := s.free[0] // least recently released
		s.free = s.free[1:]
		return slot, nil
	}
	if s.next == s.count {
		return 0, ErrNoUID
	}
	s.next++
	return s.next - 1, nil
}

func (s *slots) release(slot uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.free = append(s.free, slot)
}

// uid returns the uid for a slot.
func (s *slots) uid(slot uint32) uint32 { return s.base + (s.offset+slot)%s.count }
