package broker

import "sync"

// notifier wakes readers that are waiting for a stream's next record.
type notifier struct {
	mu      sync.Mutex
	waiters map[string]chan struct{}
}

func newNotifier() *notifier { return &notifier{waiters: make(map[string]chan struct{})} }

// wait returns a channel that the next notify closes. Call it before reading, or a
// concurrent append could be missed.
func (b *notifier) wait(stream string) <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.waiters[stream] == nil {
		b.waiters[stream] = make(chan struct{})
	}
	return b.waiters[stream]
}

func (b *notifier) notify(stream string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if ch := b.waiters[stream]; ch != nil {
		close(ch)
		delete(b.waiters, stream)
	}
}

// notifyAll wakes all readers. It is used after items expire, when the affected streams
// are unknown.
func (b *notifier) notifyAll() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, ch := range b.waiters {
		close(ch)
	}
	clear(b.waiters)
}
