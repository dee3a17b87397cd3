package typed

import (
	"context"
	"slices"
	"sync"
)

// keyLocks makes this node's writers of an item take turns. They would otherwise spend their
// attempts on each other. Correctness does not depend on it. The zero value is ready.
type keyLocks struct {
	mu    sync.Mutex
	locks map[string]*keyLock // guarded by mu
}

type keyLock struct {
	held  chan struct{} // holds a value while the lock is held; its waiters are served in order
	users int           // guarded by keyLocks.mu
}

// lock takes the locks of distinct keys, in an order that all callers share, unless ctx is done first.
func (l *keyLocks) lock(ctx context.Context, keys []string) (unlock func(), _ error) {
	keys = slices.Sorted(slices.Values(keys))
	var taken []*keyLock
	unlock = func() {
		for i, lock := range taken {
			<-lock.held
			l.leave(keys[i])
		}
	}
	for _, key := range keys {
		lock := l.enter(key)
		select {
		case lock.held <- struct{}{}:
			taken = append(taken, lock)
		case <-ctx.Done():
			l.leave(key)
			unlock()
			return nil, ctx.Err()
		}
	}
	return unlock, nil
}

func (l *keyLocks) enter(key string) *keyLock {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.locks == nil {
		l.locks = map[string]*keyLock{}
	}
	if l.locks[key] == nil {
		l.locks[key] = &keyLock{held: make(chan struct{}, 1)}
	}
	l.locks[key].users++
	return l.locks[key]
}

func (l *keyLocks) leave(key string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.locks[key].users--
	if l.locks[key].users == 0 {
		delete(l.locks, key)
	}
}
