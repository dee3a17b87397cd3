package wasm

import (
	"sync"
	"sync/atomic"

	"github.com/tetratelabs/wazero/experimental"
)

const (
	// hostMemory is the runtime's own memory use at a concurrency of 1.
	hostMemory = 24 << 20
	// callMemory is the overhead of each additional concurrent call. wazero uses 1.2
	// MiB per running Go module; the rest is headroom for the garbage collector.
	callMemory = 2 << 20
	// Memories up to maxPooledSize are zeroed and reused, which is cheaper than the TLB
	// shootdown caused by unmapping them.
	maxPooledSize = 512 << 10
	// maxPooled is the number of memories kept for reuse.
	maxPooled = 8
	// minMemory is the smallest budget. With a very low limit, modules still get to
	// try.
	minMemory = 1 << 20
)

// budget is the memory limit shared by all running modules.
type budget struct {
	limit uint64 // zero for no limit
	used  atomic.Uint64

	mu   sync.Mutex
	kept [][]byte // zeroed memories for reuse
}

// ownMemory returns the runtime's own memory use at the given concurrency.
func ownMemory(concurrency uint32) uint64 {
	return hostMemory + uint64(max(concurrency, 1)-1)*callMemory
}

// newBudget returns the budget left after subtracting own from limit. A limit of zero
// means unlimited.
func newBudget(limit, own uint64) *budget {
	switch {
	case limit == 0:
		return &budget{}
	case limit < own+minMemory:
		return &budget{limit: minMemory}
	}
	return &budget{limit: limit - own}
}

// take charges n bytes to the budget if they fit, and reports whether they did.
func (b *budget) take(n uint64) bool {
	if b.used.Add(n) <= b.limit || b.limit == 0 {
		return true
	}
	b.refund(n)
	return false
}

func (b *budget) refund(n uint64) { b.used.Add(-n) }

// reserve returns zeroed memory for a module that may grow to maxSize bytes.
func (b *budget) reserve(maxSize uint64) ([]byte, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if last := len(b.kept) - 1; last >= 0 && uint64(len(b.kept[last])) == maxSize {
		kept := b.kept[last]
		b.kept = b.kept[:last]
		return kept, nil
	}
	return reserve(maxSize)
}

// release pools or unmaps a memory. used is the size that the module grew it to.
func (b *budget) release(reserved []byte, used uint64) {
	b.refund(used)
	if used <= maxPooledSize && reserved != nil {
		clear(reserved[:used])
		b.mu.Lock()
		defer b.mu.Unlock()
		if len(b.kept) < maxPooled {
			b.kept = append(b.kept, reserved)
			return
		}
	}
	unreserve(reserved)
}

// allocator allocates a module's memory outside the Go heap, so pages are committed
// only when touched and large memories are freed immediately.
type allocator struct {
	budget   *budget
	memories []*memory
}

var _ experimental.MemoryAllocator = (*allocator)(nil)

// Allocate reserves address space for up to maxSize bytes.
func (a *allocator) Allocate(_, maxSize uint64) experimental.LinearMemory {
	if a.budget.limit > 0 {
		maxSize = min(maxSize, a.budget.limit)
	}
	m := &memory{budget: a.budget}
	// An error surfaces when the first Reallocate fails.
	m.reserved, _ = a.budget.reserve(maxSize)
	a.memories = append(a.memories, m)
	return m
}

// release frees all memories. The module must have exited.
func (a *allocator) release() {
	for _, m := range a.memories {
		a.budget.release(m.reserved, m.size)
	}
	a.memories = nil
}

// memory is the linear memory of one module.
type memory struct {
	budget   *budget
	reserved []byte
	size     uint64
}

// Reallocate grows the memory in place. It returns nil on failure.
func (m *memory) Reallocate(size uint64) []byte {
	if size > uint64(len(m.reserved)) || size > m.size && !m.budget.take(size-m.size) {
		return nil
	}
	m.size = max(m.size, size)
	return m.reserved[:size:size]
}

// Free does nothing: wazero calls it while the module is still on the stack.
func (m *memory) Free() {}
