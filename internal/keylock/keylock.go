// Package keylock provides a fair lock for each of any number of keys.
package keylock

import (
	"context"
	"slices"
	"sync"
)

// Set holds the locks that are in use. It is safe for concurrent use, and its zero value is ready.
type Set struct {
	mu    sync.Mutex
	locks map[string]*keyLock // guarded by mu
}

type keyLock struct {
	held  chan struct{} // holds a value while the lock is held; its waiters are served in order
	users int           // guarded by Set.mu
}

// Lock waits for the locks of some keys, in an order that all callers share, unless ctx is done first.
func (l *Set) Lock(ctx context.Context, keys []string) (unlock func(), _ error) {
	keys = slices.Compact(slices.Sorted(slices.Values(keys)))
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

func (l *Set) enter(key string) *keyLock {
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

func (l *Set) leave(key string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.locks[key].users--
	if l.locks[key].users == 0 {
		delete(l.locks, key)
	}
}
