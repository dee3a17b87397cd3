package broker

import "sync"

// notifier wakes readers that are waiting for a stream's next record.
type notifier struct {
	mu    sync.Mutex
	rings map[string]chan struct{}
}

func newBells() *notifier { return &notifier{rings: make(map[string]chan struct{})} }

// wait returns a channel that the next notify closes. Call it before reading, or a
// concurrent append could be missed.
func (b *notifier) wait(stream string) <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.rings[stream] == nil {
		b.rings[stream] = make(chan struct{})
	}
	return b.rings[stream]
}

func (b *notifier) ring(stream string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if ring := b.rings[stream]; ring != nil {
		close(ring)
		delete(b.rings, stream)
	}
}

// notifyAll wakes all readers. It is used after items expire, when the affected streams
// are unknown.
func (b *notifier) ringAll() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, ring := range b.rings {
		close(ring)
	}
	clear(b.rings)
}
