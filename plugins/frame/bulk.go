//go:build !wasip1

package frame

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
)

// maxIdleConns limits the connections that a BulkPool keeps for later calls.
const maxIdleConns = 32

// BulkPoolConfig configures a BulkPool.
type BulkPoolConfig struct {
	// Open creates a session with Bulk set, on a new connection. Required.
	Open func(ctx context.Context) (*Session, error)
	// Max limits the number of connections. The default is 8. Each uses two descriptors
	// and two read buffers.
	Max int
}

// BulkPool is a pool of extra sessions to one peer for large bodies. Each carries one
// call at a time, so a large body is sent without copying and delays no other call. It
// is safe for concurrent use.
type BulkPool struct {
	cfg BulkPoolConfig
	wg  sync.WaitGroup

	mu      sync.Mutex
	idle    []*Session
	all     map[*Session]struct{}
	opening int
	closed  bool
}

// NewBulkPool returns an empty pool.
func NewBulkPool(cfg BulkPoolConfig) *BulkPool {
	if cfg.Max == 0 {
		cfg.Max = 8
	}
	return &BulkPool{cfg: cfg, all: make(map[*Session]struct{})}
}

// Get returns an idle or new session, or nil if Max are busy. The caller must return it
// with Put.
func (l *BulkPool) Get(ctx context.Context) (*Session, error) {
	l.mu.Lock()
	for n := len(l.idle); n > 0; n = len(l.idle) {
		s := l.idle[n-1]
		l.idle = l.idle[:n-1]
		if s.Err() == nil {
			l.mu.Unlock()
			return s, nil
		}
	}
	if l.closed {
		l.mu.Unlock()
		return nil, ErrClosed
	}
	if len(l.all)+l.opening >= l.cfg.Max {
		l.mu.Unlock()
		return nil, nil
	}
	l.opening++
	// Add under the lock, so that Close waits for the connection being opened.
	l.wg.Add(1)
	l.mu.Unlock()
	s, err := l.cfg.Open(ctx)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.opening--
	if err != nil {
		l.wg.Done()
		return nil, fmt.Errorf("open bulk connection: %w", err)
	}
	l.all[s] = struct{}{}
	go l.run(s)
	if l.closed {
		_ = s.Close()
		return nil, ErrClosed
	}
	return s, nil
}

// run reads a session until it closes. Its calls receive the error.
func (l *BulkPool) run(s *Session) {
	defer l.wg.Done()
	_ = s.Run()
	l.mu.Lock()
	delete(l.all, s)
	l.mu.Unlock()
}

// Put returns a session after its call, including any stream, has finished.
func (l *BulkPool) Put(s *Session) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.idle) == maxIdleConns {
		_ = s.Close()
	} else if !l.closed && s.Err() == nil {
		l.idle = append(l.idle, s)
	}
}

// Trim closes the idle sessions. Later calls open new ones.
func (l *BulkPool) Trim() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.idle {
		_ = s.Close()
	}
	l.idle = nil
}

// Drain sends DRAIN on all sessions and stops opening new ones. Running calls continue.
func (l *BulkPool) Drain() error {
	l.mu.Lock()
	l.closed = true
	l.idle = nil
	all := slices.Collect(maps.Keys(l.all))
	l.mu.Unlock()
	var errs []error
	for _, s := range all {
		if err := s.Send(Drain, nil, nil); err != nil && s.Err() == nil {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// Close closes all sessions and waits for them. It is idempotent.
func (l *BulkPool) Close() {
	l.mu.Lock()
	l.closed = true
	l.idle = nil
	for s := range l.all {
		_ = s.Close()
	}
	l.mu.Unlock()
	l.wg.Wait()
}
