package static

import (
	"bytes"
	"container/list"
	"context"
	"crypto/sha256"
	"io"
	"sync"
)

const (
	// maxCompressedBytes is the memory for compressed files, and maxDigestBytes that for the digests of packaged ones.
	maxCompressedBytes, maxDigestBytes = 64 << 20, 8 << 20
	// maxVerdictBytes is the memory for the verdicts on public files. It holds about 28,000.
	maxVerdictBytes = 8 << 20
	// entryBytes is about what an entry costs besides its key and its value.
	entryBytes = 256
)

// cache keeps bytes that are derived from immutable files. Its budget also covers the values that are being made or sent, so
// slow clients cannot make it exceed that. It is safe for concurrent use.
type cache struct {
	limit int64

	mu      sync.Mutex // guards these fields, and those of the entries
	entries map[string]*entry
	// idle has the entries without users, the longest unused first.
	idle             list.List
	bytes, idleBytes int64
}

type entry struct {
	key string
	// value is set before ready is closed. It stays nil after a failure.
	value []byte
	ready chan struct{}
	bytes int64
	users int
	place *list.Element // in cache.idle
}

// get returns the value for a key, which must cover all that the value depends on. If that is missing, fill writes it, in about
// room bytes at most. Concurrent callers share one fill. The value is nil if it has no room, if fill fails, or if ctx is done.
// The caller must call release in either case.
func (c *cache) get(ctx context.Context, key string, room int64, fill func(io.Writer) error) (value []byte, release func()) {
	e, isNew := c.acquire(key, room)
	if e == nil {
		return nil, func() {}
	}
	if isNew {
		c.fill(e, room, fill)
	}
	release = func() { c.release(e) }
	select {
	case <-e.ready:
		return e.value, release
	case <-ctx.Done():
		return nil, release
	}
}

// small is get for a value of a few bytes, which the caller makes itself if the cache has none. fill must write something.
func (c *cache) small(ctx context.Context, key string, room int64, fill func(io.Writer) error) ([]byte, error) {
	short := sha256.Sum256([]byte(key)) // a key may name a hundred parts of a package
	value, release := c.get(ctx, string(short[:]), room, fill)
	defer release()
	if value != nil {
		return value, nil
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	var own bytes.Buffer
	err := fill(&own)
	return own.Bytes(), err
}

func (c *cache) acquire(key string, room int64) (_ *entry, isNew bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.entries[key]; e != nil {
		if e.users == 0 {
			c.idle.Remove(e.place)
			c.idleBytes -= e.bytes
		}
		e.users++
		return e, false
	}
	cost := entryBytes + int64(len(key)) + room
	if c.bytes-c.idleBytes+cost > c.limit {
		return nil, false
	}
	for c.bytes+cost > c.limit {
		oldest := c.idle.Remove(c.idle.Front()).(*entry)
		delete(c.entries, oldest.key)
		c.bytes -= oldest.bytes
		c.idleBytes -= oldest.bytes
	}
	if c.entries == nil {
		c.entries = map[string]*entry{}
	}
	e := &entry{key: key, ready: make(chan struct{}), bytes: cost, users: 1}
	c.entries[key] = e
	c.bytes += cost
	return e, true
}

func (c *cache) fill(e *entry, room int64, fill func(io.Writer) error) {
	defer close(e.ready)
	var out bytes.Buffer
	var value []byte
	if fill(&out) == nil {
		value = bytes.Clone(out.Bytes()) // without the buffer's spare room
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	e.value = value
	e.bytes += int64(len(value)) - room
	c.bytes += int64(len(value)) - room
	if value == nil {
		delete(c.entries, e.key) // the next caller tries again
	}
}

func (c *cache) release(e *entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e.users--
	switch {
	case e.users > 0:
	case e.value == nil:
		c.bytes -= e.bytes
	default:
		e.place = c.idle.PushBack(e)
		c.idleBytes += e.bytes
	}
}
