package frame

import (
	"math/bits"
	"sync"
)

const (
	minClass = 9  // 512 B: a typical head and a small body
	maxClass = 23 // 8 MiB: fits the default maximum body
)

// Pool recycles buffers in power-of-two size classes. The zero value is ready to use
// and is safe for concurrent use. Sessions should share one Pool, so that idle
// connections do not each hold buffers. The garbage collector frees unused buffers.
type Pool struct {
	classes [maxClass - minClass + 1]sync.Pool
	calls   sync.Pool
}

// Buffer is a pooled byte slice. Its owner must release it.
type Buffer struct {
	b    []byte
	pool *Pool
}

// Get returns a buffer of n bytes, which are not zeroed.
func (p *Pool) Get(n int) *Buffer {
	class := max(bits.Len(uint(max(n, 1)-1)), minClass)
	if class > maxClass {
		return &Buffer{b: make([]byte, n)}
	}
	if buf, ok := p.classes[class-minClass].Get().(*Buffer); ok {
		buf.b = buf.b[:n]
		return buf
	}
	return &Buffer{b: make([]byte, n, 1<<class), pool: p}
}

// empty returns an empty buffer with capacity for n bytes.
func (p *Pool) empty(n int) *Buffer {
	buf := p.Get(n)
	buf.b = buf.b[:0]
	return buf
}

// grow ensures capacity for n more bytes, moving to a larger buffer if needed.
func (p *Pool) grow(buf *Buffer, n int) *Buffer {
	if cap(buf.b)-len(buf.b) >= n {
		return buf
	}
	larger := p.empty(max(len(buf.b)+n, 2*cap(buf.b)))
	larger.b = append(larger.b, buf.b...)
	buf.Release()
	return larger
}

// Bytes returns the contents, which are valid until Release. b may be nil.
func (b *Buffer) Bytes() []byte {
	if b == nil {
		return nil
	}
	return b.b
}

// Release returns the buffer to its pool. Its bytes must not be used afterwards. b may
// be nil.
func (b *Buffer) Release() {
	if b == nil || b.pool == nil {
		return
	}
	class := bits.Len(uint(cap(b.b) - 1))
	if cap(b.b) != 1<<class || class > maxClass {
		return // An append changed the capacity, so it fits no class.
	}
	b.pool.classes[class-minClass].Put(b)
}
